import { setNewest, type Admission, type Announcement } from '@instar/core'
import type { Heads } from '@instar/signer'
import { ExchangeRunner, type ExchangeRunnerInit } from './exchange-runner.js'
import type { Details } from './messages.js'

export interface SyncInit extends Omit<ExchangeRunnerInit, 'onComplete' | 'details'> {
  /** The average time between exchanges with a random neighbour. Default 60 s. */
  readonly everyMs?: number
}

const everyDefaultMs = 60_000
/** The retry interval until the first sync succeeds. It is short, because a new peer cannot start its service until it has synced. */
const untilFirstMs = 2000
const askAgainMs = 10_000
const claimantsMax = 1000
const hurriedMs = 2000
const hurryForMs = 120_000

/**
 * Decides when to compare trust documents with a neighbour, and to fetch missing ones. These exchanges also carry announcements,
 * certificates and addresses (§5).
 */
export class Sync {
  readonly #init: SyncInit
  readonly #runner: ExchangeRunner
  readonly #askedAtMs = new Map<string, number>()
  /** The peers of the ticket that had not joined yet at the last sync with them. */
  readonly #notJoined = new Set<string>()
  readonly #listeners = new Set<(peer: string, isNewcomer: boolean) => void>()
  #details: (() => Details) | undefined
  #hasSynced = false
  #isStopped = false
  #hurriesUntilMs = 0
  #timer: NodeJS.Timeout | undefined

  constructor(init: SyncInit) {
    this.#init = init
    this.#runner = new ExchangeRunner({
      ...init,
      details: () => this.#details?.() ?? {},
      onComplete: (peer, isNewcomer) => this.#onComplete(peer, isNewcomer)
    })
  }

  /** Starts serving and scheduling sync exchanges. Call it before the overlay starts. */
  async start(): Promise<void> {
    await this.#runner.start()
    const { overlay } = this.#init
    overlay.on('neighbour', peer => this.#runner.pullSoon(peer))
    // If this peer's addresses have changed, sync with each neighbour to send it the new ones.
    overlay.on('moved', peer => {
      if (peer === overlay.peerId) for (const each of overlay.neighbours()) this.#runner.pullSoon(each)
    })
    this.#init.announcements.onHeard((statement, from, admission) => this.#onHeard(statement, from, admission))
    // Queue a follow-up for every admitted neighbour, so that one neighbour that withholds the certificate cannot hide the announcement.
    // Strangers get only a rate-limited sync, outside that queue.
    this.#init.announcements.onMissedGossip((_, from) => {
      if (this.#runner.isAdmitted(from)) this.#runner.noteMissedGossip(from)
      else this.#askAgain(from, `the certificate of ${from}`)
    })
    this.#plan()
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    clearTimeout(this.#timer)
    await this.#runner.stop()
  }

  /** See {@link ExchangeRunner.pullFrom}. */
  pullFrom(peer: string, purpose?: 'documents'): Promise<Heads> {
    return this.#runner.pullFrom(peer, purpose)
  }

  /** See {@link ExchangeRunner.pullOnClaim}. */
  pullOnClaim(peer: string): Promise<Heads> {
    return this.#runner.pullOnClaim(peer, 'documents')
  }

  /** See {@link ExchangeRunner.askForDetails}. */
  askForDetails(peer: string): Promise<Details> {
    return this.#runner.askForDetails(peer)
  }

  /** Sets the function that provides this peer's name and failure output when a support member or an author requests them. */
  offerDetails(details: () => Details): void {
    this.#details = details
  }

  /** Syncs every two seconds for the next two minutes, so that two running copies of this peer discover each other quickly (§13). */
  hurry(): void {
    if (this.#isStopped) return
    this.#hurriesUntilMs = this.#nowMs() + hurryForMs
    clearTimeout(this.#timer)
    this.#plan()
  }

  /** Adds a listener that runs after each completed sync. A new peer starts its service only after its first sync. */
  onSynced(listener: (peer: string, isNewcomer: boolean) => void): void {
    this.#listeners.add(listener)
  }

  #onHeard({ peer, newest, run }: Announcement, from: string, admission: Admission): void {
    const { trust, overlay } = this.#init
    // This peer of the ticket has now joined, so sync with it again. A new peer waits for such a sync before it joins (§14).
    if (this.#notJoined.delete(peer)) this.#runner.pullSoon(peer)
    // Sync if the announcement names a newer version than this peer knows (R3).
    // An honest neighbour relays false claims too, so limit the syncs for each peer that makes such a claim.
    if (newest > trust.newest().version) {
      if (from === peer) this.#runner.pullSoon(from, 'documents')
      else this.#askAgain(from, peer)
    }
    // The announcement's certificate is signed with keys that this peer does not know. The relaying neighbour may have the trust
    // documents that list these keys (§13).
    else if (admission.by === 'nothing' && admission.code === 'NeedsNewerTrust') this.#askAgain(from)
    if (run?.other !== undefined && overlay.neighbours().has(peer)) this.#runner.pullFromCopies(peer)
  }

  /** Fetches documents from a neighbour because of a claim that anyone can invent. Runs at most once in ten seconds for each claimant. */
  #askAgain(from: string, claimant = from): void {
    const nowMs = this.#nowMs()
    if (nowMs - (this.#askedAtMs.get(claimant) ?? -Infinity) < askAgainMs) return
    setNewest(this.#askedAtMs, claimant, nowMs, claimantsMax)
    this.#runner.pullSoon(from, 'documents')
  }

  #onComplete(peer: string, isNewcomer: boolean): void {
    if (isNewcomer) {
      // Sync again as soon as the peer has joined, which may have happened during this exchange.
      if (this.#init.announcements.heardOf(peer) === undefined) this.#notJoined.add(peer)
      else this.#runner.pullSoon(peer)
    }
    this.#hasSynced = true
    for (const listener of this.#listeners) listener(peer, isNewcomer)
  }

  #plan(): void {
    const { everyMs = everyDefaultMs, random = Math.random } = this.#init
    const averageMs = Math.min(
      everyMs,
      this.#hasSynced ? Infinity : untilFirstMs,
      this.#nowMs() < this.#hurriesUntilMs ? hurriedMs : Infinity
    )
    this.#timer = setTimeout(() => this.#syncRegularly(), averageMs * (0.75 + random() / 2))
  }

  #syncRegularly(): void {
    const runner = this.#runner
    const peer = runner.pickNeighbour()
    // Always sync with an admitted neighbour too, however many strangers are connected. Its response supplies any announcements that gossip
    // has missed.
    const admitted = runner.pickNeighbour(each => runner.isAdmitted(each))
    if (peer !== undefined) runner.pullSoon(peer)
    if (peer !== undefined && admitted !== undefined && !runner.isAdmitted(peer)) runner.pullSoon(admitted)
    this.#plan()
  }

  #nowMs(): number {
    return (this.#init.now ?? Date.now)()
  }
}
