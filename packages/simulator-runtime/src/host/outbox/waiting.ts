import type { HostRuntimeLimits } from '../host-types.js'
import type { ByteKey } from '../state/layer.js'
import type { StoredSend } from './send.js'

/** A call in the outbox, with the results of its attempts so far. Only `send` is stored on disk. */
export interface Waiting {
  readonly key: ByteKey
  send: StoredSend
  readonly bytes: number
  /** True once the command that made this call is stored. The call must not be sent until then. */
  committed: boolean
  attempts: number
  /** How many times the call has needed a new sequence number. */
  renumbered: number
  maybeRan: boolean
  /** True if the receiver has already failed once while handling this call. After a second failure, the call is not retried. */
  hasFailed: boolean
  /** True if the receiver may have started this call, under any sequence number. */
  wasTried?: true
  /** True while the sender waits for the receiver's answer to this call. */
  isUnderWay?: boolean
  /** The error code of the last attempt. */
  lastError?: string
}

/** Returns a call that this process has not tried yet. If the call has a number, an earlier process may have sent it. */
export function createWaiting(key: ByteKey, send: StoredSend, bytes: number, committed: boolean): Waiting {
  return { key, send, bytes, committed, attempts: 0, renumbered: 0, maybeRan: send.session !== '', hasFailed: false }
}

/**
 * Each start of a host gives its queued calls another day, because the peer may have been switched off. But calls must also expire at a
 * peer that restarts every day. So a call that is older than a week gets only another hour.
 */
const afterRestart = { fullUntilAgeMs: 7 * 86_400_000, laterMs: 3_600_000 }

/**
 * Whether a call is too old, and this process has retried it enough. Age alone is not enough, because the system clock can jump, and the
 * peer may have been switched off.
 */
export function hasExpired(
  { attempts, ageMs, uptimeMs }: { readonly attempts: number; readonly ageMs: number; readonly uptimeMs: number },
  { outboxAgeMsMax, outboxAttemptsMin }: HostRuntimeLimits
): boolean {
  const retryMs = ageMs > afterRestart.fullUntilAgeMs ? afterRestart.laterMs : outboxAgeMsMax
  return attempts >= outboxAttemptsMin && uptimeMs > retryMs && ageMs > outboxAgeMsMax
}
