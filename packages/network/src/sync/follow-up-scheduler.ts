// One sync exchange fetches one page of announcements. Follow-up exchanges run if announcements are still missing after a page (a gap), or
// if this peer has missed gossip. They run one at a time, round-robin over the neighbours (§13).
//
// During a roll-out, two rosters always differ by the gossip in flight. Fetching those announcements by sync would cost several times more
// than waiting for the gossip. So no follow-up runs while the gap is smaller than the number of announcements gossiped in the last few
// seconds.

import { TokenBuckets } from '@instar/formats'
import { waitAtMost } from '@instar/rpc'
import type { syncLimits } from '../overlay/limits.js'

interface SyncFollowUpSchedulerInit {
  readonly limits: typeof syncLimits
  readonly rosterSize: () => number
  /** Runs one sync exchange with a peer. If the exchange compares the rosters, it reports the result through `notePage`. */
  readonly pull: (peer: string) => Promise<unknown>
}

/** The result of one roster comparison with a neighbour. */
interface PageResult {
  /** The admitted members about which the comparison delivered newer information. */
  readonly members: readonly string[]
  /**
   * An estimate of how many announcements this peer lacked before the comparison. It is 0 if the comparison has delivered them all. It is
   * `Infinity` if some are still missing, and gossip will not deliver them.
   */
  readonly gap: number
}

/** The running totals over all exchanges of an unfinished sync with one neighbour. */
interface SyncProgress {
  readonly members: Set<string>
  readonly exchanges: number
  readonly gap: number
}

/**
 * The count of recently gossiped announcements decays exponentially, with this time constant. For comparison, gossip needs about a second
 * to spread.
 */
const gossipDecayMs = 4000
const repairMsPerMember = 0.2
const recheckMs = 100
/** The maximum time for which the next follow-up exchange waits for a slow one to finish. */
const slowExchangeWaitMs = 2000
/**
 * The fraction of a neighbour's rate limit for sync exchanges that follow-up exchanges may use. The rest is reserved for fetching trust
 * documents.
 */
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
    // peer can sign any number of announcements about itself.
    const hasEarned = members.size > Math.max(countBefore, exchanges * this.#init.limits.membersPerExchange)
    if (page.gap === 0 || !hasEarned) return
    this.#unfinished.set(peer, { members, exchanges: exchanges + 1, gap: page.gap })
    this.#schedule(0)
  }

  /**
   * Schedules a sync exchange with a neighbour whose gossip this peer has missed. Further calls before that exchange starts do not schedule
   * another one.
   */
  noteMissedGossip(peer: string): void {
    this.#missed.add(peer)
    this.#schedule(0)
  }

  /** Whether the last roster comparison with a neighbour showed that this peer still lacks announcements that gossip will not deliver. */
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
    // If the exchange did not compare the rosters, stop the follow-ups with this neighbour. If the exchange has failed, the exchange runner
    // tries another neighbour.
    if (this.#unfinished.get(peer) === before) this.#unfinished.delete(peer)
  }
}
