import { messageOf } from '../errors.js'

/**
 * The reasons why a call can fail. Callers receive these codes. Each code shows whether the call was executed, and whether a retry can
 * help.
 */
export const callErrorCodes = [
  /** A simulation object refuses the call, because it could not give a correct answer (R8). Not executed. `reason` explains this. */
  'Disallowed',
  /** The peer does not serve this new version yet (R3). Not executed. Retry after `retryAfterMs`. */
  'NotYet',
  /** The peer is switching versions, or its host process is restarting. `executed` shows whether the call may have run. */
  'Upgrading',
  /** The peer no longer serves the version (R3). Not executed. */
  'Retired',
  /** A later version has replaced this one (§4). Not executed. */
  'Superseded',
  /** The version does not exist in this network, or it is forked (R3, R20). Not executed. */
  'UnknownVersion',
  /** The peer runs another class. Not executed. */
  'UnknownClass',
  /** The contract of this version has no such method. Not executed. */
  'UnknownMethod',
  /** The arguments do not fit the contract. Not executed. */
  'InvalidInput',
  /** The result of the object does not fit its contract. Changes by a command were discarded. */
  'OutOfContract',
  /** The object threw an error that is meant for the caller. Changes by a command were discarded. */
  'Failed',
  /** A command waited for a call to another peer, which is not allowed (§9). The command's changes were discarded. */
  'OutgoingCallInCommand',
  /** The caller is not admitted to this network. */
  'NotAdmitted',
  /** The request continues a session that the peer does not know. The outcomes of the session's earlier requests are unknown (§12). */
  'SessionLost',
  /** The request was executed long ago. Its answer was not kept, because it was too large or too old (§12). */
  'AnswerTooOld',
  /** The deadline passed before an answer arrived. `executed` shows whether the call may have run. */
  'DeadlineExceeded',
  /** The queue of the peer is full. Not executed. Retry after `retryAfterMs`. */
  'Busy',
  /** The connection to the peer failed. `executed` shows whether the call may have run. */
  'Unreachable',
  /** The call was forwarded too many times, probably in a loop. The last peer did not execute it. */
  'TooManyHops',
  /**
   * The version is forked: the peer follows a different history than the caller, or a history that the root key holders have rejected (§6).
   * Not executed.
   */
  'Diverged',
  /** The peer's host process has crashed too often, and only the operator can restart it. Not executed. Try another peer. */
  'HostDown',
  /** Two copies of this peer are running, and this copy refuses commands until the operator chooses one. Not executed. Try another peer. */
  'Copied',
  /** The caller is banned from this method for `retryAfterMs`, because its last call to the method crashed the host. Not executed. */
  'MethodBanned'
] as const

/** The code of a failed call. docs/errors.md explains what to do about each code. */
export type CallErrorCode = (typeof callErrorCodes)[number]

/** Details of a failed call. Which fields exist depends on the code. */
export interface CallErrorDetail {
  /** A message for people. It names the class, the version and the method if they are known. */
  readonly message: string
  /** `no`: the call was not executed. `unknown`: it was possibly executed, so a retry must use the same request id. */
  readonly executed: 'no' | 'unknown'
  /**
   * True if the peer is returning the stored error of an earlier attempt. `executed` then covers all attempts of the request, not just this
   * one (§12).
   */
  readonly isStored?: true
  readonly retryAfterMs?: number
  readonly served?: readonly [low: number, high: number]
  /** The newest version whose descriptor the peer trusts. A caller on an older version can fetch that descriptor and upgrade (§14). */
  readonly newest?: number
  /** The later version that replaces the one in the call. */
  readonly by?: number
  readonly reason?: string
  /**
   * The HTTP error response, if an HTTP route refused the call. The status is 502 if the program closed the connection without responding.
   */
  readonly http?: HttpAnswer
}

/** An HTTP answer whose status is not 2xx. */
export interface HttpAnswer {
  readonly status: number
  /** The headers as a flat list, in which each name is followed by its value. */
  readonly headers: readonly string[]
  /** Absent if the body was too large. */
  readonly body?: string
}

/** Whether a value from another process is an {@link HttpAnswer}. */
export function isHttpAnswer(value: unknown): value is HttpAnswer {
  const { status, headers, body = '' } = (value ?? {}) as Record<string, unknown>
  const isRefusal = typeof status === 'number' && Number.isInteger(status) && status >= 300 && status < 600
  const hasPairs = Array.isArray(headers) && headers.length % 2 === 0 && headers.every(each => typeof each === 'string')
  return isRefusal && hasPairs && typeof body === 'string'
}

/** A failed call. Both ends of the connection use this type. */
export class CallError extends Error {
  override readonly name = 'CallError'
  readonly code: CallErrorCode
  readonly detail: CallErrorDetail

  constructor(code: CallErrorCode, detail: Omit<CallErrorDetail, 'executed'> & { executed?: 'no' | 'unknown' }) {
    super(detail.message)
    this.code = code
    this.detail = Object.freeze({ executed: 'no' as const, ...detail })
  }
}

/** Whether a retry of the same request can succeed. The retry must use the same session and the same sequence number. */
export function isRetryable(code: CallErrorCode): boolean {
  return ['NotYet', 'Upgrading', 'Busy', 'Unreachable', 'HostDown', 'Copied'].includes(code)
}

/** Whether other code at the same peer might answer the call. `Failed` does not count, because it is an answer that the contract declares. */
export function dependsOnCode(code: CallErrorCode): boolean {
  return ['Disallowed', 'InvalidInput', 'OutOfContract', 'OutgoingCallInCommand', 'UnknownMethod'].includes(code)
}

const known: ReadonlySet<string> = new Set(callErrorCodes)

/** Whether a text is an error code that this release knows. */
export function isCallErrorCode(text: string): text is CallErrorCode {
  return known.has(text)
}

/** Turns any other error into the CallError `Failed`, whose message begins with `prefix`. It is unknown whether such a call has run. */
export function toCallError(thrown: unknown, prefix = ''): CallError {
  if (thrown instanceof CallError) return thrown
  return new CallError('Failed', { message: `${prefix}${messageOf(thrown)}`, executed: 'unknown' })
}
