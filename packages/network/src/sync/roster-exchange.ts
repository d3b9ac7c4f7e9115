import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Announcement } from '@instar/formats'
import { waitAtMost } from '@instar/rpc'
import type { LivenessTracker } from '../liveness/liveness.js'
import type { AnnouncementService } from '../overlay/announcements.js'
import type { syncLimits } from '../overlay/limits.js'
import {
  buildFailureReportsRequest,
  buildRosterCompareRequest,
  buildRosterCompareResponse,
  isResponsePossiblyTruncated,
  listRosterStamps
} from './compare-rosters.js'
import { computeRosterBucketCount, RosterDigests } from './digest.js'
import type { SyncFollowUpScheduler } from './follow-up-scheduler.js'
import { PeerLied } from './message-stream.js'
import type { RosterCompareRequest, RosterCompareResponse } from './messages.js'

interface RosterExchangeInit {
  readonly announcements: AnnouncementService
  readonly liveness: Pick<LivenessTracker, 'handleDisagreement'>
  readonly followUps: Pick<SyncFollowUpScheduler, 'notePage' | 'countGossip'>
  readonly limits: typeof syncLimits
}

type SendCompareRequest = (request: RosterCompareRequest) => Promise<RosterCompareResponse>

/**
 * How often the verification of a page of announcements yields to the event loop. The interval is short, because serving one call takes
 * several iterations of the loop.
 */
const yieldEveryMs = 4
/** Digests are cached only briefly, because a certificate can expire without a change to the roster. */
const digestCacheTtlMs = 10_000

/** Compares rosters during a sync exchange. It both sends and serves the requests. One instance handles all neighbours. */
export class RosterExchange {
  readonly #init: RosterExchangeInit
  #cached: { digests: RosterDigests; revision: number; own: Uint8Array | undefined; untilMs: number } | undefined
  #lastTurn: Promise<unknown> = Promise.resolve()
  /**
   * The failure reports (announcements of failed or inconclusive versions) already sent to each neighbour. They are tracked here because a
   * request lists no reports if the neighbour has too many.
   */
  readonly #sent = new Map<string, WeakSet<Announcement>>()

  constructor(init: RosterExchangeInit) {
    this.#init = init
    init.announcements.onReceived((_statement, _from, { by }) => {
      if (by !== 'nothing') init.followUps.countGossip(1)
    })
  }

  /** Returns the digests of the current roster. */
  digests(): RosterDigests {
    const { announcements } = this.#init
    const [revision, own, nowMs] = [announcements.revision(), announcements.ownEnvelope(), performance.now()]
    if (this.#cached?.revision !== revision || this.#cached.own !== own || nowMs >= this.#cached.untilMs)
      this.#cached = {
        digests: new RosterDigests(listRosterStamps(announcements)),
        revision,
        own,
        untilMs: nowMs + digestCacheTtlMs
      }
    return this.#cached.digests
  }

  /**
   * Returns the response to a neighbour's request to compare rosters. A neighbour that has not joined the network yet receives a random
   * sample of announcements (§14).
   */
  respond(peer: string, request: RosterCompareRequest, hasJoined: boolean): RosterCompareResponse {
    if (hasJoined && !this.#sent.has(peer)) this.#sent.set(peer, new WeakSet())
    return buildRosterCompareResponse(
      this.#init.announcements,
      request,
      peer,
      hasJoined ? this.#sent.get(peer) : undefined
    )
  }

  /** Clears the record of the failure reports sent to a neighbour. Call it when a response may have been lost, or the neighbour has disconnected. */
  forget(peer: string): void {
    this.#sent.delete(peer)
  }

  /** Compares this peer's roster with a neighbour's digest (the hashes of its roster), and fetches one page of the announcements that differ. */
  async pullPage(peer: string, digest: readonly string[], sendRequest: SendCompareRequest): Promise<void> {
    const { smallRosterMax, turnMs, turnWaitMs } = this.#init.limits
    if (digest.length <= computeRosterBucketCount(smallRosterMax)) return this.#compare(peer, digest, sendRequest)
    // Query one neighbour at a time. In parallel, all neighbours would send the same announcements.
    const [previous, turn] = [this.#lastTurn, Promise.withResolvers<undefined>()]
    this.#lastTurn = turn.promise
    await waitAtMost(turnWaitMs, previous)
    // If this neighbour responds slowly, let the query to the next neighbour start in parallel. The timer stops when the response arrives,
    // so the time for verifying the response does not count.
    const timer = setTimeout(turn.resolve, turnMs, undefined)
    try {
      await this.#compare(peer, digest, request => sendRequest(request).finally(() => clearTimeout(timer)))
    } finally {
      clearTimeout(timer)
      turn.resolve(undefined)
    }
  }

  /** Fetches only the failure reports that this peer lacks. */
  async pullReports(peer: string, sendRequest: SendCompareRequest): Promise<void> {
    const { announcements, silences } = await sendRequest(buildFailureReportsRequest(this.#init.announcements))
    await this.ingestAnnouncements(peer, announcements, silences)
  }

  /** Verifies and stores announcements from a neighbour. Returns the members whose announcements were new. @throws PeerLied */
  async ingestAnnouncements(
    peer: string,
    envelopes: readonly Uint8Array[],
    silences: readonly number[] = []
  ): Promise<string[]> {
    const { announcements, followUps } = this.#init
    const renewed: string[] = []
    let yieldedMs = performance.now()
    for (const [i, envelope] of envelopes.entries()) {
      if (performance.now() - yieldedMs >= yieldEveryMs) {
        await nextTurn()
        yieldedMs = performance.now()
      }
      const verdict = await announcements.receiveFromSync(peer, envelope, (silences[i] ?? 0) * 1000)
      if (verdict.verdict === 'reject') throw new PeerLied(`${verdict.code}: ${verdict.detail}`)
      if (verdict.verdict !== 'accept') continue
      renewed.push(verdict.value.peer)
      // This announcement came by sync, but the listener in the constructor has counted it as gossip. Undo that count.
      followUps.countGossip(-1)
    }
    return renewed
  }

  async #compare(peer: string, digest: readonly string[], sendRequest: SendCompareRequest): Promise<void> {
    const { announcements, followUps } = this.#init
    const comparison = buildRosterCompareRequest(announcements, digest)
    if (comparison === undefined) {
      followUps.notePage(peer, { members: [], gap: 0 })
      return
    }
    const { request, share } = comparison
    const page = await sendRequest(request)
    const renewed = await this.ingestAnnouncements(peer, page.announcements, page.silences)
    const members = [...renewed, ...this.#resolveLivenessDisputes(page)]
    const live = new Set(request.known.flatMap(([each, , , isLive]) => (isLive ? each : [])))
    // Estimate whether gossip will deliver the announcements that are still missing. Gossip during a roll-out comes from live members. So
    // if most updates in this page are about unknown or silent members, the rosters do not differ merely because gossip is still in flight.
    const mayBeGossip = 2 * members.filter(each => live.has(each)).length >= members.length
    const gap = mayBeGossip ? members.length / share : Infinity
    followUps.notePage(peer, { members, gap: share < 1 || isResponsePossiblyTruncated(page) ? gap : 0 })
  }

  /**
   * Reports to the liveness tracker the peers that the neighbour considers live, but this peer considers silent. Returns those of them that
   * this peer now considers live.
   */
  #resolveLivenessDisputes({ disputed }: RosterCompareResponse): string[] {
    if (disputed.length === 0) return []
    const { announcements, liveness } = this.#init
    const liveThere = disputed.flatMap(([each, , , isLive]) => (isLive ? each : []))
    const silentHere = liveThere.filter(each => !announcements.isLive(each) && announcements.isRelayable(each))
    liveness.handleDisagreement(liveThere)
    return silentHere.filter(each => announcements.isLive(each))
  }
}
