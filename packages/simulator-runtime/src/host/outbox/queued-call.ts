import { createHash } from 'node:crypto'
import { defined } from '@instar/core'
import type { Waiting } from './waiting.js'

/** A call in the outbox, as an operator sees it. The arguments are left out, because they may be private. */
export interface QueuedCall {
  /** Identifies the call, also across restarts. */
  readonly id: string
  readonly peer: string
  readonly className: string
  readonly version: number
  readonly method: string
  /** When the call was queued, in milliseconds since 1970. */
  readonly queuedMs: number
  /** How often this host process has tried to send the call. */
  readonly attempts: number
  /** The error code of the last attempt of this host process. */
  readonly lastError?: string
  /** False if the receiver has certainly not run the call. */
  readonly mayHaveRun: boolean
}

/** Asks for the oldest queued calls, optionally only those to one receiver. */
export interface QueuedCallQuery {
  readonly countMax: number
  readonly peer?: string | undefined
}

/** Selects queued calls by their ids, or all calls to one receiver. */
export type QueuedCallSelection = { readonly ids: readonly string[] } | { readonly peer: string }

/** What an operator can do with the outbox. */
export interface OutboxControl {
  /** Returns the oldest calls, optionally only those to one receiver. */
  list(query: QueuedCallQuery): readonly QueuedCall[]
  /**
   * Removes calls for good, and returns them. First waits for attempts that are under way, each of which takes at most `outboxAttemptMs`.
   * If such an attempt delivers its call, the call is not returned.
   *
   * @throws InstarError Stopped if the host stops meanwhile. Some of the calls may be removed already.
   */
  clear(selection: QueuedCallSelection): Promise<readonly QueuedCall[]>
}

/** The key alone is no id, because a new host process reuses the keys of delivered calls. */
export function idOf({ key, send }: Waiting): string {
  return createHash('sha256').update(`${key} ${send.at}`).digest('hex').slice(0, 12)
}

export function toQueuedCall(waiting: Waiting): QueuedCall {
  const { send, attempts, lastError, maybeRan, isUnderWay = false } = waiting
  const mayHaveRun = maybeRan || isUnderWay
  const { peer, className, version, method, at: queuedMs } = send
  return {
    id: idOf(waiting),
    peer,
    className,
    version,
    method,
    queuedMs,
    attempts,
    mayHaveRun,
    ...defined({ lastError })
  }
}
