import { InstarError } from '@instar/formats'
import type { OutboxEntry } from './queued-call.js'

interface Removal {
  readonly calls: ReadonlySet<OutboxEntry>
  readonly resolve: (removed: Promise<readonly OutboxEntry[]>) => void
  readonly reject: (error: InstarError) => void
}

/**
 * Delays an operator's requests to remove queued calls until no delivery attempt is running. Removing a call during an attempt would be
 * unsafe: the call might still run, and a failed attempt would store the call again.
 */
export class OutboxRemovalRequests {
  readonly #pending: Removal[] = []
  #requested = new AbortController()

  /**
   * A signal that aborts when a removal is requested, and stays aborted while the removal is pending. The send queue uses it to end its
   * retry delay early.
   */
  get signal(): AbortSignal {
    return this.#requested.signal
  }

  /**
   * Requests the removal of calls. Resolves with the calls that were still queued, and are now removed.
   * @throws InstarError Stopped
   */
  request(calls: ReadonlySet<OutboxEntry>): Promise<readonly OutboxEntry[]> {
    this.#requested.abort()
    return new Promise((resolve, reject) => this.#pending.push({ calls, resolve, reject }))
  }

  /** Carries out all pending removal requests, by calling `remove` with the calls of each request. */
  perform(remove: (calls: ReadonlySet<OutboxEntry>) => Promise<readonly OutboxEntry[]>): void {
    for (const { calls, resolve } of this.#take()) resolve(remove(calls))
  }

  cancel(): void {
    for (const { reject } of this.#take()) reject(createOutboxStoppedError())
  }

  #take(): readonly Removal[] {
    if (this.#pending.length > 0) this.#requested = new AbortController()
    return this.#pending.splice(0)
  }
}

export function createOutboxStoppedError(): InstarError {
  return new InstarError('Stopped', 'The host has stopped before it stored all changes: try again.')
}
