import { createHash } from 'node:crypto'
import { omitUndefined } from '@instar/formats'
import type { HostRuntimeLimits } from '../host-types.js'
import type { ByteKey } from '../state/write-layer.js'
import type { StoredOutboxCall } from './outbox-call.js'

/** A call in the outbox, with the results of its attempts so far. Only `send` is stored on disk. */
export interface OutboxEntry {
  readonly key: ByteKey
  send: StoredOutboxCall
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
  /** True while the sender waits for the receiver's response to this call. */
  isUnderWay?: boolean
  /**
   * True if the call's outcome has yet to be reported to the health statistics of the version that queued it (§15). Calls that an earlier
   * host process has queued are never reported, because that process may have run different code.
   */
  countsForHealth?: boolean
  /** The error code of the last attempt. */
  lastError?: string
  /** The message of the last error, truncated. */
  reason?: string
  /** True once the receiver has responded with `Disallowed`. */
  wasDisallowed?: true
}

/** Creates the entry for a call that this process has not tried yet. If the call has a sequence number, an earlier process may have sent it. */
export function createOutboxEntry(
  key: ByteKey,
  send: StoredOutboxCall,
  bytes: number,
  committed: boolean
): OutboxEntry {
  return { key, send, bytes, committed, attempts: 0, renumbered: 0, maybeRan: send.session !== '', hasFailed: false }
}

/**
 * The grace period after a host starts. Queued calls do not expire during this period, because the peer may have been switched off and
 * unable to send them. The period normally lasts one day. For a call that is older than a week, the period is only one hour, so that calls
 * also expire at a peer that restarts every day.
 */
const graceAfterRestart = { fullUntilAgeMs: 7 * 86_400_000, laterMs: 3_600_000 }

/**
 * Whether a queued call has expired. The call must be old enough, and this process must have retried it often enough and for long enough.
 * Age alone does not suffice, because the system clock can jump, and the peer may have been switched off.
 */
export function hasQueuedCallExpired(
  { attempts, ageMs, uptimeMs }: { readonly attempts: number; readonly ageMs: number; readonly uptimeMs: number },
  { outboxAgeMsMax, outboxAttemptsMin }: HostRuntimeLimits
): boolean {
  const retryMs = ageMs > graceAfterRestart.fullUntilAgeMs ? graceAfterRestart.laterMs : outboxAgeMsMax
  return attempts >= outboxAttemptsMin && uptimeMs > retryMs && ageMs > outboxAgeMsMax
}

/** A call in the outbox, as an operator sees it. The arguments are left out, because they may be private. */
export interface QueuedCall extends Pick<StoredOutboxCall, 'peer' | 'className' | 'version' | 'method'> {
  /** Identifies the call, also across restarts. */
  readonly id: string
  /** When the call was queued, in milliseconds since 1970. */
  readonly queuedMs: number
  /** How often this host process has tried to send the call. */
  readonly attempts: number
  /** The error code of the last attempt that this host process has made. */
  readonly lastError?: string
  /** False if the receiver has certainly not run the call. */
  readonly mayHaveRun: boolean
}

/** A query for the oldest queued calls, optionally only those to one receiver. */
export interface QueuedCallListOptions {
  readonly countMax: number
  readonly peer?: string | undefined
}

/** Selects queued calls by their ids, or all calls to one receiver. */
export type QueuedCallSelection = { readonly ids: readonly string[] } | { readonly peer: string }

/** The operator's operations on the outbox: listing and removing queued calls. */
export interface OutboxControl {
  /** Returns the oldest calls, optionally only those to one receiver. */
  list(query: QueuedCallListOptions): readonly QueuedCall[]
  /**
   * Moves calls to the dead-letter queue, and returns them. First waits for attempts that are under way, each of which takes at most `outboxAttemptMs`.
   * If such an attempt delivers its call, the call is not returned.
   *
   * @throws InstarError Stopped if the host stops meanwhile. Some of the calls may be removed already.
   */
  clear(selection: QueuedCallSelection): Promise<readonly QueuedCall[]>
}

/**
 * Derives the id of a queued call from its key and the time at which it was queued. The key alone is not unique, because a new host process
 * reuses the keys of delivered calls.
 */
export function computeQueuedCallId({
  key,
  send
}: {
  readonly key: ByteKey
  readonly send: Pick<StoredOutboxCall, 'at'>
}): string {
  return createHash('sha256').update(`${key} ${send.at}`).digest('hex').slice(0, 12)
}

export function toQueuedCall(waiting: OutboxEntry): QueuedCall {
  const { send, attempts, lastError, maybeRan, isUnderWay = false } = waiting
  const mayHaveRun = maybeRan || isUnderWay || send.mayHaveRun === true
  const { peer, className, version, method, at: queuedMs } = send
  return {
    id: computeQueuedCallId(waiting),
    peer,
    className,
    version,
    method,
    queuedMs,
    attempts,
    mayHaveRun,
    ...omitUndefined({ lastError })
  }
}
