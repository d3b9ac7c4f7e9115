import type { PeerAdmission } from '@instar/core'
import { setAndEvictOldest, type Announcement } from '@instar/formats'
import type { TrustHeads } from '@instar/signer/internal'
import { SyncExchangeRunner, type SyncExchangeRunnerInit } from './exchange-runner.js'
import type { PeerSupportDetails } from './messages.js'

export interface SyncServiceInit extends Omit<SyncExchangeRunnerInit, 'onComplete' | 'details'> {
  /** The average time between exchanges with a random neighbour. Default 60 s. */
  readonly everyMs?: number
}

const syncIntervalDefaultMs = 60_000
/** The retry interval until the first sync succeeds. It is short, because a new peer cannot start its service until it has synced. */
const firstSyncRetryMs = 2000
const claimThrottleMs = 10_000
const claimantsMax = 1000
const fastSyncIntervalMs = 2000
const fastSyncDurationMs = 120_000

/**
 * Decides when to compare trust documents with a neighbour, and to fetch missing ones. These exchanges also carry announcements,
 * certificates and addresses (§5).
 */
export class SyncService {
  readonly #init: SyncServiceInit
  readonly #runner: SyncExchangeRunner
  readonly #lastClaimPullAtMs = new Map<string, number>()
  /** The peers listed in this peer's ticket that had not yet joined the network when this peer last synced with them. */
  readonly #notJoined = new Set<string>()
  readonly #listeners = new Set<(peer: string, isNewcomer: boolean) => void>()
  #details: (() => PeerSupportDetails) | undefined
  #hasSynced = false
  #isStopped = false
  #fastSyncUntilMs = 0
  #timer: NodeJS.Timeout | undefined

  constructor(init: SyncServiceInit) {
    this.#init = init
    this.#runner = new SyncExchangeRunner({
      ...init,
      details: () => this.#details?.() ?? {},
      onComplete: (peer, isNewcomer) => this.#onComplete(peer, isNewcomer)
    })
  }

  /** Starts serving and scheduling sync exchanges. Call it before the overlay starts. */
  async start(): Promise<void> {
    await this.#runner.start()
    const { overlay } = this.#init
    overlay.on('neighbour', peer => this.#runner.pullInBackground(peer))
    // If this peer's addresses have changed, sync with each neighbour to send it the new ones.
    overlay.on('moved', peer => {
      if (peer === overlay.peerId) for (const each of overlay.neighbours()) this.#runner.pullInBackground(each)
    })
    this.#init.announcements.onReceived((statement, from, admission) => this.#onHeard(statement, from, admission))
    // A gossiped announcement was dropped, for example because its certificate is unknown. Queue a follow-up sync with every admitted
    // neighbour that relayed it, so that a single neighbour cannot hide the announcement by withholding the certificate. For a stranger,
    // start a rate-limited sync instead, which does not use that queue.
    this.#init.announcements.onMissedGossip((_, from) => {
      if (this.#runner.isAdmitted(from)) this.#runner.noteMissedGossip(from)
      else this.#pullThrottled(from, `the certificate of ${from}`)
    })
    this.#scheduleNextSync()
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    clearTimeout(this.#timer)
    await this.#runner.stop()
  }

  /** See {@link SyncExchangeRunner.pullFrom}. */
  pullFrom(peer: string, purpose?: 'documents'): Promise<TrustHeads> {
    return this.#runner.pullFrom(peer, purpose)
  }

  /** See {@link SyncExchangeRunner.pullOnClaim}. */
  pullOnClaim(peer: string): Promise<TrustHeads> {
    return this.#runner.pullOnClaim(peer, 'documents')
  }

  /** See {@link SyncExchangeRunner.requestDetails}. */
  requestDetails(peer: string): Promise<PeerSupportDetails> {
    return this.#runner.requestDetails(peer)
  }

  /**
   * Sets the function that provides this peer's name and the output of its failures. Only authors and support members can request these
   * details.
   */
  setDetailsProvider(details: () => PeerSupportDetails): void {
    this.#details = details
  }

  /** Syncs every two seconds for the next two minutes, so that two running copies of this peer discover each other quickly (§13). */
  startFastSync(): void {
    if (this.#isStopped) return
    this.#fastSyncUntilMs = this.#nowMs() + fastSyncDurationMs
    clearTimeout(this.#timer)
    this.#scheduleNextSync()
  }

  /** Adds a listener that runs after each completed sync. A new peer starts its service only after its first sync. */
  onSynced(listener: (peer: string, isNewcomer: boolean) => void): void {
    this.#listeners.add(listener)
  }

  #onHeard({ peer, newest, run }: Announcement, from: string, admission: PeerAdmission): void {
    const { trust, overlay } = this.#init
    // If the announcing peer is listed in the ticket and has only now joined the network, sync with it again. A new peer waits for such a
    // sync before it joins too (§14).
    if (this.#notJoined.delete(peer)) this.#runner.pullInBackground(peer)
    // Sync if the announcement names a newer version than this peer knows (R3).
    // The claim may be false even if the neighbour that relayed it is honest. So rate-limit these syncs per claiming peer, not per
    // neighbour.
    if (newest > trust.newest().version) {
      if (from === peer) this.#runner.pullInBackground(from, 'documents')
      else this.#pullThrottled(from, peer)
    }
    // The announcement's certificate is signed with keys that this peer does not know. The relaying neighbour may have the trust
    // documents that list these keys (§13).
    else if (admission.by === 'nothing' && admission.code === 'NeedsNewerTrust') this.#pullThrottled(from)
    if (run?.other !== undefined && overlay.neighbours().has(peer)) this.#runner.pullFromCopies(peer)
  }

  /**
   * Fetches trust documents from a neighbour after an unverified claim that newer ones exist. Anyone can invent such a claim, so this runs
   * at most once in ten seconds for each claimant.
   */
  #pullThrottled(from: string, claimant = from): void {
    const nowMs = this.#nowMs()
    if (nowMs - (this.#lastClaimPullAtMs.get(claimant) ?? -Infinity) < claimThrottleMs) return
    setAndEvictOldest(this.#lastClaimPullAtMs, claimant, nowMs, claimantsMax)
    this.#runner.pullInBackground(from, 'documents')
  }

  #onComplete(peer: string, isNewcomer: boolean): void {
    if (isNewcomer) {
      // Sync again as soon as the other peer has joined the network. If its announcement is already here, it has joined during this
      // exchange, so sync now.
      if (this.#init.announcements.findAnnouncement(peer) === undefined) this.#notJoined.add(peer)
      else this.#runner.pullInBackground(peer)
    }
    this.#hasSynced = true
    for (const listener of this.#listeners) listener(peer, isNewcomer)
  }

  #scheduleNextSync(): void {
    const { everyMs = syncIntervalDefaultMs, random = Math.random } = this.#init
    const averageMs = Math.min(
      everyMs,
      this.#hasSynced ? Infinity : firstSyncRetryMs,
      this.#nowMs() < this.#fastSyncUntilMs ? fastSyncIntervalMs : Infinity
    )
    this.#timer = setTimeout(() => this.#syncRegularly(), averageMs * (0.75 + random() / 2))
  }

  #syncRegularly(): void {
    const runner = this.#runner
    const peer = runner.pickNeighbour()
    // Always sync with an admitted neighbour too, however many strangers are connected. Its response supplies any announcements that gossip
    // has missed.
    const admitted = runner.pickNeighbour(each => runner.isAdmitted(each))
    if (peer !== undefined) runner.pullInBackground(peer)
    if (peer !== undefined && admitted !== undefined && !runner.isAdmitted(peer)) runner.pullInBackground(admitted)
    this.#scheduleNextSync()
  }

  #nowMs(): number {
    return (this.#init.now ?? Date.now)()
  }
}
