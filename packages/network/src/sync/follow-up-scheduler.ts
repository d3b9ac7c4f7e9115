// One sync exchange fetches one page of announcements. Follow-up exchanges run if announcements are still missing after a page (a gap), or
// if this peer has missed gossip. They run one at a time, round-robin over the neighbours (§13).
//
// During a roll-out, two rosters always differ by the gossip in flight. A sync would fetch those announcements at several times the cost.
// So no follow-up runs while the gap is smaller than the number of announcements gossiped in the last few seconds.

import { TokenBuckets } from '@instar/core'
import { waitAtMost } from '@instar/rpc'
import type { syncLimits } from '../overlay/limits.js'

interface SyncFollowUpSchedulerInit {
  readonly limits: typeof syncLimits
  readonly rosterSize: () => number
  /** Runs one exchange, which calls `notePage` if it compares the rosters. */
  readonly pull: (peer: string) => Promise<unknown>
}

/** The result of one roster comparison with a neighbour. */
interface PageResult {
  /** The admitted members for which the comparison delivered an update. */
  readonly members: readonly string[]
  /**
   * An estimate of how many announcements this peer lacked. It is 0 if none is still missing, and `Infinity` if gossip will not deliver the
   * missing ones.
   */
  readonly gap: number
}

/** The totals of an unfinished sync with one neighbour. */
interface SyncProgress {
  readonly members: Set<string>
  readonly exchanges: number
  readonly gap: number
}

/** The time constant with which the count of recent gossip decays. Gossip is in flight for about a second. */
const gossipDecayMs = 4000
const repairMsPerMember = 0.2
const recheckMs = 100
/** A slow exchange delays the next one by at most this time. */
const slowExchangeWaitMs = 2000
/** The fraction of a neighbour's rate limit that follow-up exchanges may use. The rest remains for fetching documents. */
const rateShare = 0.75

/** Schedules further sync exchanges with a neighbour while announcements are still missing. */
export class SyncFollowUpScheduler {
  readonly #init: SyncFollowUpSchedulerInit
  readonly #unfinished = new Map<string, SyncProgress>()
  readonly #missed = new Set<string>()
  readonly #running = new Set<string>()
  readonly #rates: TokenBuckets
  #gossip = { count: 0, atMs: 0 }
  #repairsFromMs = 0
  #isBusy = false
  #isStopped = false
  #timer: NodeJS.Timeout | undefined

  constructor(init: SyncFollowUpSchedulerInit) {
    this.#init = init
    this.#rates = new TokenBuckets({
      perSecond: (rateShare * init.limits.servedPerMinute) / 60,
      atOnce: rateShare * init.limits.servedAtOnce,
      now: () => performance.now()
    })
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#timer)
  }

  /** Adds to the count of new announcements that were recently received by gossip. */
  countGossip(count: number): void {
    this.#gossip = { count: this.#recentGossip() + count, atMs: performance.now() }
  }

  /**
   * Records the result of a roster comparison, and schedules a follow-up exchange if a gap remains and the neighbour has delivered enough
   * updates.
   */
  notePage(peer: string, page: PageResult): void {
    const { members = new Set<string>(), exchanges = 0 } = this.#unfinished.get(peer) ?? {}
    this.#unfinished.delete(peer)
    const countBefore = members.size
    for (const member of page.members) members.add(member)
    // Continue only while the neighbour delivers updates for enough distinct members. Count members, not announcements, because a malicious
    // peer can sign any number of its own.
    const hasEarned = members.size > Math.max(countBefore, exchanges * this.#init.limits.membersPerExchange)
    if (page.gap === 0 || !hasEarned) return
    this.#unfinished.set(peer, { members, exchanges: exchanges + 1, gap: page.gap })
    this.#schedule(0)
  }

  /** Requests an exchange with a neighbour whose gossip this peer has missed. All requests made before the exchange starts are merged into it. */
  noteMissedGossip(peer: string): void {
    this.#missed.add(peer)
    this.#schedule(0)
  }

  /** Whether the last comparison with a neighbour has left a gap that gossip will not close. */
  isFarBehind(peer: string): boolean {
    return this.#unfinished.get(peer)?.gap === Infinity
  }

  /** Cancels the follow-ups for a neighbour. Call it when the neighbour has disconnected. */
  forget(peer: string): void {
    this.#unfinished.delete(peer)
    this.#missed.delete(peer)
  }

  #recentGossip(): number {
    return this.#gossip.count * Math.exp((this.#gossip.atMs - performance.now()) / gossipDecayMs)
  }

  #schedule(delayMs: number): void {
    if (this.#isBusy || this.#isStopped || this.#unfinished.size + this.#missed.size === 0) return
    this.#isBusy = true
    this.#timer = setTimeout(() => void this.#runNext(), delayMs)
  }

  async #runNext(): Promise<void> {
    const gossipCount = this.#recentGossip()
    const missed = performance.now() >= this.#repairsFromMs ? this.#missed : []
    const ahead = [...this.#unfinished].flatMap(([peer, { gap }]) => (gap > gossipCount ? peer : []))
    const peer = [...missed, ...ahead].find(each => !this.#running.has(each) && this.#rates.take(each))
    if (peer !== undefined) await waitAtMost(slowExchangeWaitMs, this.#run(peer))
    this.#isBusy = false
    this.#schedule(peer === undefined ? recheckMs : 0)
  }

  async #run(peer: string): Promise<void> {
    const { limits, rosterSize, pull } = this.#init
    const pauseMs = Math.min(limits.repairMaxMs, limits.repairMinMs + repairMsPerMember * rosterSize())
    if (this.#missed.delete(peer)) this.#repairsFromMs = performance.now() + pauseMs
    const before = this.#unfinished.get(peer)
    this.#running.add(peer)
    await Promise.allSettled([pull(peer)])
    this.#running.delete(peer)
    // End the sync with this neighbour if the exchange did not compare the rosters. After a failure, the exchange runner tries another neighbour.
    if (this.#unfinished.get(peer) === before) this.#unfinished.delete(peer)
  }
}
