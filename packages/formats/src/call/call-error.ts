import { messageOf } from '../errors.js'

/** The reasons why a call can fail. Their docstrings become docs/reference/errors.md. */
export const callErrorCodes = [
  /**
   * A simulation object refuses the call, because it could not return a correct result (R8). `reason` explains this.
   * @fix Call a peer that runs this version, or wait for the upgrade.
   */
  'Disallowed',
  /** The peer does not serve this version yet (R3). `served` is the range that it serves. @fix Wait, or call another peer. */
  'NotYet',
  /**
   * The peer is replacing or restarting its host process, or the simulation object that serves an older version has failed. @fix Wait. If
   * it lasts, see `instar status`.
   */
  'Upgrading',
  /** The peer no longer serves the version (R3). @fix Use a newer version of the contract. */
  'Retired',
  /** A later version with another contract has replaced this one (§4). @fix Use the version that `by` names. */
  'Superseded',
  /**
   * The version does not exist in this network, or two different upgrades have this number because of a fork (R3, R20). @fix Compare
   * `instar network show` at both ends.
   */
  'UnknownVersion',
  /** The peer runs another class. @fix Choose another peer or class. */
  'UnknownClass',
  /** The contract of this version has no such method. @fix Correct the method or the version. */
  'UnknownMethod',
  /** The arguments do not fit the contract. @fix Correct the arguments. */
  'InvalidInput',
  /** The method's result or error violates its contract, or the method has crashed or blocked the host. @fix Report it to the author. */
  'OutOfContract',
  /**
   * The object refused the call with an error that is meant for the caller, or has redirected the caller to `location`. @fix Look up
   * `reason` in the contract.
   */
  'Failed',
  /**
   * A command awaited a call to another peer. That is not allowed, so the command's changes were discarded (§9). @fix Use `ctx.after`, or
   * make the method a flow.
   */
  'OutgoingCallInCommand',
  /** The caller has no valid certificate or token, or the call is outside the token's scope. @fix Ask for a token from `instar service token create`. */
  'NotAdmitted',
  /** The peer has evicted the session, and did not run this attempt (§12). @fix Use a query to see whether an earlier attempt has run. */
  'SessionLost',
  /**
   * The request has run, but the peer cannot return its result. Either the result was too large to store, the request was interrupted, or a
   * rollback has undone the request (§12).
   * @fix Use a query to find out the result.
   */
  'AnswerTooOld',
  /** The deadline passed before a response arrived. @fix Check `executed`, and use a longer deadline. */
  'DeadlineExceeded',
  /** A queue of the peer is full. @fix Make fewer concurrent calls, or call another peer. */
  'Busy',
  /** The connection to the peer failed. @fix Check that the peer runs and can be reached. */
  'Unreachable',
  /** The call passed through too many peers, probably in a loop. @fix Remove the cycle that the message shows. */
  'TooManyHops',
  /**
   * The version history has forked: two different upgrades have the same number. Either the peer and the caller are on different branches,
   * or the peer is on a rejected branch (§6).
   * @fix Call another peer. The operator runs `instar peer reset`.
   */
  'Diverged',
  /** Two copies of this peer are running, and this copy refuses commands. @fix Call another peer. The operator stops one copy. */
  'Copied',
  /** This caller's last call to the method crashed the host process. @fix Wait for `retryAfterMs`. `instar why` at the peer has the cause. */
  'MethodBanned'
] as const

/** The code of a failed call. docs/reference/errors.md explains what to do about each code. */
export type CallErrorCode = (typeof callErrorCodes)[number]

/** Details of a failed call. Which fields are present depends on the error code. */
export interface CallErrorDetail {
  /** A message for people. It names the class, the version and the method if they are known. */
  readonly message: string
  /**
   * `no`: the call was not executed. `unknown`: it was possibly executed, so a retry must use the same request id. `yes`: the command or
   * flow has run up to its redirect.
   */
  readonly executed: 'no' | 'unknown' | 'yes'
  /** The URL with which `ctx.redirect` has ended the method. */
  readonly location?: string
  /**
   * True if the peer is returning the stored error of an earlier attempt. `executed` then says whether any attempt of the request may have
   * run, not just this attempt (§12).
   */
  readonly isStored?: true
  /** True if a watched query has failed after reading data that was written since the last switch. Only a host sends this field, to its peer. */
  readonly hasReadNewData?: true
  readonly retryAfterMs?: number
  readonly served?: readonly [low: number, high: number]
  /** The newest version whose descriptor the peer trusts. A caller on an older version can fetch that descriptor and upgrade (§14). */
  readonly newest?: number
  /** The later version that has superseded the version that the call used. */
  readonly by?: number
  readonly reason?: string
  /**
   * The HTTP error response, if an HTTP route refused the call. The status is 502 if the program closed the connection without responding.
   */
  readonly http?: HttpErrorResponse
}

/** An HTTP response whose status is not 2xx. */
export interface HttpErrorResponse {
  readonly status: number
  /** The headers as a flat list, in which each name is followed by its value. */
  readonly headers: readonly string[]
  /** The body of the response. Absent if the body was too large. */
  readonly body?: string
}

/** Whether a value from another process is an {@link HttpErrorResponse}. */
export function isHttpErrorResponse(value: unknown): value is HttpErrorResponse {
  const { status, headers, body = '' } = (value ?? {}) as Record<string, unknown>
  const isErrorStatus = typeof status === 'number' && Number.isInteger(status) && status >= 300 && status < 600
  const hasPairs = Array.isArray(headers) && headers.length % 2 === 0 && headers.every(each => typeof each === 'string')
  return isErrorStatus && hasPairs && typeof body === 'string'
}

/** A failed call. Both ends of the connection use this type. */
export class CallError extends Error {
  override readonly name = 'CallError'
  readonly code: CallErrorCode
  readonly detail: CallErrorDetail

  constructor(code: CallErrorCode, detail: Omit<CallErrorDetail, 'executed'> & Partial<CallErrorDetail>) {
    super(detail.message)
    this.code = code
    this.detail = Object.freeze({ executed: 'no' as const, ...detail })
  }
}

/** Whether a retry of the same request can succeed. The retry must use the same session and the same sequence number. */
export function isRetryable(code: CallErrorCode): boolean {
  return ['NotYet', 'Upgrading', 'Busy', 'Unreachable', 'Copied'].includes(code)
}

/**
 * Whether an error comes from the code that serves the version, so that the call might succeed after an upgrade or a rollback. `Failed`
 * does not count, because the contract declares that error.
 */
export function isImplementationError(code: CallErrorCode): boolean {
  return ['Disallowed', 'InvalidInput', 'OutOfContract', 'OutgoingCallInCommand', 'UnknownMethod'].includes(code)
}

/**
 * Whether different code may soon serve the calls of one contract version, because the peer may upgrade or roll back (§9).
 * @param running the contract version of the running object. A newer contract is served by a future simulation object, which the upgrade
 *   will replace
 * @param isChanging whether the running object may itself be replaced, as during a trial
 */
export function isRevisionServedByTemporaryCode(revision: number, running: number, isChanging: boolean): boolean {
  return isChanging || revision > running
}

/**
 * Adds `retryAfterMs` to an error if the call may succeed after this peer upgrades or rolls back. If the call comes from another peer's
 * queue, that peer then retries the call instead of giving up (§9).
 */
export function addRetryHintIfImplementationError(error: CallError): CallError {
  const { code, detail } = error
  return isImplementationError(code) ? new CallError(code, { ...detail, retryAfterMs: 1000 }) : error
}

const known: ReadonlySet<string> = new Set(callErrorCodes)

/** Whether a string is an error code that this release of Instar knows. */
export function isCallErrorCode(text: string): text is CallErrorCode {
  return known.has(text)
}

/**
 * Returns a `CallError` unchanged. Converts any other error into the `CallError` `Failed`, whose message begins with `prefix`. The
 * converted error states that the call may or may not have run.
 */
export function toCallError(thrown: unknown, prefix = ''): CallError {
  if (thrown instanceof CallError) return thrown
  return new CallError('Failed', { message: `${prefix}${messageOf(thrown)}`, executed: 'unknown' })
}

/** The incoming call during which the code failed. `caller` is used only in error messages, and never affects the health evaluation. */
export interface FailedCall {
  readonly caller: string
  readonly method: string
  /** The revision of the called contract. */
  readonly revision: number
}
