import { STATUS_CODES } from 'node:http'
import { CallError, type CallErrorCode } from '@instar/core'

/** A complete HTTP response. `headers` alternates names and values. */
export interface Answer {
  readonly status: number
  readonly headers: readonly string[]
  readonly body: Uint8Array
}

const refusalStatus = {
  Unauthorized: 401,
  Forbidden: 403,
  MethodNotAllowed: 405,
  TooLarge: 413,
  NotJson: 415,
  KeyReused: 422
}

/** An HTTP-specific error with which the listener rejects a request. The request has not run. */
export class Refusal extends Error {
  constructor(
    readonly code: keyof typeof refusalStatus,
    message: string,
    readonly headers: readonly string[] = []
  ) {
    super(message)
  }
}

const callStatus: Record<CallErrorCode, number> = {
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
export function toProblem(error: Refusal | CallError): Answer {
  const { code, message: detail } = error
  if (!(error instanceof CallError))
    return problem(refusalStatus[error.code], error.headers, { code, detail, executed: 'no' })
  const { executed, retryAfterMs, served, newest, by, reason, http } = error.detail
  const fields = { code, detail, executed, served, newest, by, reason }
  const status = http?.status ?? callStatus[error.code]
  // Send neither 503 nor Retry-After if the request may have run, because many clients would retry it automatically.
  if (executed === 'unknown') return problem(status === 503 || status === 422 ? 502 : status, [], fields)
  return problem(status, retryAfterMs === undefined ? [] : ['retry-after', `${Math.ceil(retryAfterMs / 1000)}`], fields)
}

function problem(status: number, headers: readonly string[], fields: object): Answer {
  return {
    status,
    headers: ['content-type', 'application/problem+json', 'cache-control', 'no-store', ...headers],
    body: Buffer.from(`${JSON.stringify({ title: STATUS_CODES[status], status, ...fields })}\n`)
  }
}
