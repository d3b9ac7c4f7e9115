import { STATUS_CODES } from 'node:http'
import { CallError, type CallErrorCode } from '@instar/formats'

/** A complete HTTP response. `headers` alternates names and values. */
export interface BufferedResponse {
  readonly status: number
  readonly headers: readonly string[]
  readonly body: Uint8Array
}

const statusByRejectionCode = {
  Unauthorized: 401,
  Forbidden: 403,
  MethodNotAllowed: 405,
  TooLarge: 413,
  NotJson: 415,
  KeyReused: 422
}

/** An HTTP-specific error with which the listener rejects a request. The request has not run, but after `KeyReused` an earlier request with its key may have. */
export class HttpRejection extends Error {
  constructor(
    readonly code: keyof typeof statusByRejectionCode,
    message: string,
    readonly headers: readonly string[] = []
  ) {
    super(message)
  }
}

const statusByCallErrorCode: Record<CallErrorCode, number> = {
  InvalidInput: 400,
  NotAdmitted: 403,
  UnknownVersion: 404,
  UnknownClass: 404,
  UnknownMethod: 404,
  SessionLost: 409,
  AnswerTooOld: 409,
  Diverged: 409,
  Retired: 410,
  Superseded: 410,
  Failed: 422,
  MethodBanned: 429,
  OutOfContract: 500,
  OutgoingCallInCommand: 500,
  Disallowed: 501,
  Unreachable: 502,
  NotYet: 503,
  Upgrading: 503,
  Busy: 503,
  Copied: 503,
  DeadlineExceeded: 504,
  TooManyHops: 508
}

/** Converts an error into `application/problem+json` (RFC 9457). */
export function toProblemResponse(error: HttpRejection | CallError): BufferedResponse {
  const { code, message: detail } = error
  if (!(error instanceof CallError)) {
    const executed = code === 'KeyReused' ? 'unknown' : 'no'
    return buildProblemResponse(statusByRejectionCode[error.code], error.headers, { code, detail, executed })
  }
  const { executed, retryAfterMs, served, newest, by, reason, http, location } = error.detail
  const fields = { code, detail, executed, served, newest, by, reason, location }
  // A browser would hide a response with the status of a redirect from the page.
  const status = (location === undefined ? http?.status : undefined) ?? statusByCallErrorCode[error.code]
  // Send neither 503 nor Retry-After if the request may have run, because many clients would retry it automatically.
  if (executed === 'unknown') return buildProblemResponse(status === 503 || status === 422 ? 502 : status, [], fields)
  return buildProblemResponse(
    status,
    retryAfterMs === undefined ? [] : ['retry-after', `${Math.ceil(retryAfterMs / 1000)}`],
    fields
  )
}

function buildProblemResponse(status: number, headers: readonly string[], fields: object): BufferedResponse {
  return {
    status,
    headers: ['content-type', 'application/problem+json', 'cache-control', 'no-store', ...headers],
    body: Buffer.from(`${JSON.stringify({ title: STATUS_CODES[status], status, ...fields })}\n`)
  }
}
