import { computeBackoffMs, setAndEvictOldest } from '@instar/formats'
import { banLimits } from './limits.js'

export interface BannedPeer {
  readonly peer: string
  readonly reason: string
  readonly sinceMs: number
  readonly untilMs: number
}

const banGrowthFactorMax = 16

interface Ban extends BannedPeer {
  /** The number of times that the peer has been banned in close succession. */
  readonly count: number
}

/**
 * The peers whose connections are temporarily refused, with reasons. Each repeated ban of a peer lasts twice as long. Unlike a bad
 * gossipsub score, a ban survives a reconnect. If the list is full, the oldest ban is dropped.
 */
export class BanList {
  readonly #now: () => number
  readonly #bans = new Map<string, Ban>()

  constructor(now: () => number) {
    this.#now = now
  }

  add(peer: string, reason: string, forMs: number): BannedPeer {
    const { peersMax, longestMs } = banLimits
    const nowMs = this.#now()
    const before = this.#bans.get(peer)
    const count = before === undefined || before.untilMs + longestMs < nowMs ? 1 : before.count + 1
    const untilMs =
      nowMs +
      computeBackoffMs({ retryMinMs: forMs, retryMaxMs: Math.min(longestMs, forMs * banGrowthFactorMax) }, count)
    const ban = { peer, reason, sinceMs: nowMs, untilMs: Math.max(untilMs, before?.untilMs ?? 0), count }
    setAndEvictOldest(this.#bans, peer, ban, peersMax)
    return ban
  }

  has(peer: string): boolean {
    return (this.#bans.get(peer)?.untilMs ?? 0) > this.#now()
  }

  all(): readonly BannedPeer[] {
    const nowMs = this.#now()
    return [...this.#bans.values()]
      .filter(({ untilMs }) => untilMs > nowMs)
      .map(({ peer, reason, sinceMs, untilMs }) => ({ peer, reason, sinceMs, untilMs }))
      .reverse()
  }
}
