import type { CallFigures, FailedCall } from '@instar/core'

const spanMs = 10 * 60_000
const callsMin = 1000

/** Counts recent calls to one version. The window covers the last ten minutes or the last thousand calls, whichever is longer. */
export class CallWindow {
  /** The last call that failed. */
  lastError: FailedCall | undefined
  /** The number of all successful calls, including those that are no longer recent. */
  answered = 0
  // The window consists of two buckets. The older bucket is dropped as a whole, so no per-call data is stored.
  #current = { calls: 0, errors: 0 }
  #previous = { calls: 0, errors: 0 }
  #sinceMs: number

  constructor(nowMs: number) {
    this.#sinceMs = nowMs
  }

  countSuccess(): void {
    this.#current.calls++
    this.answered++
  }

  countError({ caller, method, revision }: FailedCall): void {
    this.#current.calls++
    this.#current.errors++
    this.lastError = { caller, method, revision }
  }

  figures(): CallFigures {
    return { calls: this.#previous.calls + this.#current.calls, errors: this.#previous.errors + this.#current.errors }
  }

  /** Discards the counts of calls that have left the window. Call it every few seconds. */
  rotate(nowMs: number): void {
    if (nowMs - this.#sinceMs < spanMs || this.#current.calls < callsMin) return
    this.#previous = this.#current
    this.#current = { calls: 0, errors: 0 }
    this.#sinceMs = nowMs
  }
}
