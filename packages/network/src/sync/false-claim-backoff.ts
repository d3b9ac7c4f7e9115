import { computeBackoffMs, setAndEvictOldest } from '@instar/formats'
import { syncLimits } from '../overlay/limits.js'

interface BackoffState {
  readonly times: number
  readonly untilMs: number
}

/**
 * Tracks peers that claimed to have new documents but sent none. Such a peer's claims are ignored for a backoff period that doubles each
 * time, so false claims cannot trigger constant syncs. Delivering a new document resets the backoff.
 */
export class FalseClaimBackoff {
  readonly #now: () => number
  readonly #backoffs = new Map<string, BackoffState>()

  constructor(now: () => number) {
    this.#now = now
  }

  add(peer: string): void {
    const times = (this.#backoffs.get(peer)?.times ?? 0) + 1
    const waitMs = computeBackoffMs(
      { retryMinMs: syncLimits.doubtFirstMs, retryMaxMs: syncLimits.doubtLongestMs },
      times
    )
    setAndEvictOldest(this.#backoffs, peer, { times, untilMs: this.#now() + waitMs }, peersMax)
  }

  clear(peer: string): void {
    this.#backoffs.delete(peer)
  }

  has(peer: string): boolean {
    return (this.#backoffs.get(peer)?.untilMs ?? 0) > this.#now()
  }
}

const peersMax = 1000
