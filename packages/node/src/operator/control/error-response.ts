import { CallError, InstarError, messageOf, type CallErrorCode, type ErrorCode } from '@instar/formats'

export interface ControlErrorResponse {
  readonly status: number
  readonly body: { readonly error: { readonly code: string; readonly message: string; readonly detail: object } }
}

/** The HTTP status for each error code. All other codes are failures of the peer itself and get 500. */
const statusByInstarError: Partial<Record<ErrorCode, number>> = {
  BadConfig: 400,
  BadInput: 400,
  BadTicket: 400,
  KeyNotAuthorized: 403,
  NotTrusted: 403,
  BundleUnavailable: 404,
  KeyNotFound: 404,
  UnknownVersion: 404,
  OtherRelease: 409,
  ProposalConflict: 409,
  ProposalOutdated: 409,
  WrongNetwork: 409,
  BundleInvalid: 422,
  BundleLoadFailed: 422,
  Unreachable: 502,
  PeerNotRunning: 503,
  Stopped: 503,
  Timeout: 504,
  DiskFull: 507
}

const statusByCallError: Record<CallErrorCode, number> = {
  InvalidInput: 400,
  OutgoingCallInCommand: 400,
  NotAdmitted: 403,
  UnknownClass: 404,
  UnknownMethod: 404,
  UnknownVersion: 404,
  AnswerTooOld: 409,
  SessionLost: 409,
  Retired: 410,
  Superseded: 410,
  Diverged: 410,
  Disallowed: 422,
  Failed: 422,
  MethodBanned: 429,
  OutOfContract: 502,
  Unreachable: 502,
  Busy: 503,
  Copied: 503,
  NotYet: 503,
  Upgrading: 503,
  DeadlineExceeded: 504,
  TooManyHops: 508
}

/** Converts any thrown error into an HTTP response. Stack traces are left out, because they belong only in the log. */
export function toControlErrorResponse(thrown: unknown): ControlErrorResponse {
  if (thrown instanceof InstarError) {
    return createControlErrorResponse(
      statusByInstarError[thrown.code] ?? 500,
      thrown.code,
      thrown.message,
      thrown.detail
    )
  }
  if (thrown instanceof CallError)
    return createControlErrorResponse(statusByCallError[thrown.code], thrown.code, thrown.message, thrown.detail)
  const status = findFastifyRejectionStatus(thrown)
  if (status !== undefined) return createControlErrorResponse(status, 'BadInput', withFullStop(messageOf(thrown)))
  return createControlErrorResponse(500, 'Internal', `The peer failed unexpectedly: ${messageOf(thrown)}`)
}

export function createControlErrorResponse(
  status: number,
  code: string,
  message: string,
  detail: object = {}
): ControlErrorResponse {
  return { status, body: { error: { code, message, detail } } }
}

/** Returns the HTTP status if fastify itself refused the request, for example because of invalid JSON. */
function findFastifyRejectionStatus(thrown: unknown): number | undefined {
  if (typeof thrown !== 'object' || thrown === null || !('statusCode' in thrown)) return undefined
  const status = thrown.statusCode
  return typeof status === 'number' && status >= 400 && status < 500 ? status : undefined
}

function withFullStop(text: string): string {
  return text.endsWith('.') ? text : `${text}.`
}
