import { InstarError, messageOf, shortenPeerId } from '@instar/formats'
import type { TrustHeads } from '@instar/signer/internal'
import type { Connection, Stream } from '@libp2p/interface'
import pLimit, { type LimitFunction } from 'p-limit'
import type { Logger } from 'pino'
import { signalWithTimeout } from '@instar/rpc'
import type { LivenessTracker } from '../liveness/liveness.js'
import { syncLimits } from '../overlay/limits.js'
import type { RejectionCounter } from '../overlay/rejection-counter.js'
import { SharedAddressTracker } from './shared-address-tracker.js'
import { FalseClaimBackoff } from './false-claim-backoff.js'
import {
  initiateSyncExchange,
  requestPeerDetails,
  serveSyncExchange,
  type AnnouncementFetchScope,
  type SyncExchangeInit,
  type SyncPullResult
} from './exchange.js'
import { SyncFollowUpScheduler } from './follow-up-scheduler.js'
import { PeerIsNewer, PeerLied, PeerStalled, SyncMessageStream } from './message-stream.js'
import { syncProtocol, type PeerSupportDetails } from './messages.js'
import { RosterExchange } from './roster-exchange.js'
import { InboundSyncLimiter } from './inbound-sync-limiter.js'

export interface SyncExchangeRunnerInit extends Omit<
  SyncExchangeInit,
  'pulledBytesMax' | 'onAhead' | 'onAccepted' | 'addresses' | 'rosters'
> {
  readonly liveness: Pick<LivenessTracker, 'handleDisagreement'>
  readonly limits?: Partial<typeof syncLimits>
  readonly refusals?: RejectionCounter
  readonly random?: () => number
  readonly log: Logger
  /** Runs if this release of Instar cannot read the messages of a member. */
  onUnreadable?(what: string): void
  /**
   * Runs when a sync with a peer has finished, and no documents are left to fetch from it. `isNewcomer` is true if that peer is listed in
   * this peer's ticket, and may not have joined the network yet.
   */
  onComplete(peer: string, isNewcomer: boolean): void
}

/** The timeout of a request for another peer's details. It is short, because an operator waits for the response. */
const detailsTimeoutMs = 4000

/**
 * What an exchange is meant to fetch: everything, or mainly trust documents. Each purpose has its own queue, so that an urgent document
 * such as a halt does not wait behind the transfer of a large roster.
 */
type Purpose = 'all' | 'documents'

interface PullInProgress {
  readonly done: Promise<TrustHeads>
  again: Promise<TrustHeads> | undefined
}

/** Runs sync exchanges in both directions, limits their number, and bans peers that misbehave in them. `SyncService` decides when to start one. */
export class SyncExchangeRunner {
  readonly #init: SyncExchangeRunnerInit
  readonly #pulling: Record<Purpose, Map<string, PullInProgress>> = { all: new Map(), documents: new Map() }
  /** The neighbours with which a sync has completed since they connected. */
  readonly #synced = new Set<string>()
  /**
   * Separate concurrency limits for exchanges with admitted neighbours, with other neighbours, and for documents only. With a shared limit,
   * strangers could stall exchanges and so delay the announcements of members. A peer that has just returned would then consider all other
   * peers silent, and upgrade too early.
   */
  readonly #slots: Record<'admitted' | 'others' | 'documents', LimitFunction>
  readonly #stopped = new AbortController()
  readonly #exchange: SyncExchangeInit
  readonly #limits: typeof syncLimits
  readonly #falseClaims: FalseClaimBackoff
  readonly #inboundLimiter: InboundSyncLimiter
  readonly #followUps: SyncFollowUpScheduler

  constructor(init: SyncExchangeRunnerInit) {
    this.#init = init
    this.#limits = { ...syncLimits, ...init.limits }
    const limits = this.#limits
    const { pullsMax } = limits
    this.#slots = { admitted: pLimit(pullsMax), others: pLimit(pullsMax), documents: pLimit(pullsMax) }
    this.#followUps = new SyncFollowUpScheduler({
      limits,
      rosterSize: () => init.announcements.rosterSize(),
      pull: peer => this.pullFrom(peer)
    })
    this.#exchange = {
      ...init,
      addresses: new SharedAddressTracker(),
      pulledBytesMax: this.#limits.pulledBytesMax,
      rosters: new RosterExchange({ ...init, limits, followUps: this.#followUps }),
      onAhead: peer => this.pullInBackground(peer, 'documents'),
      onAccepted: peer => this.pullInBackground(peer)
    }
    const now = init.now ?? Date.now
    this.#falseClaims = new FalseClaimBackoff(now)
    this.#inboundLimiter = new InboundSyncLimiter({ limits: this.#limits, refusals: init.refusals, now })
  }

  /** Begins to serve the sync requests of other peers. Call it before the overlay starts. */
  async start(): Promise<void> {
    const { overlay, trust } = this.#init
    await overlay.handle(syncProtocol, (stream, peer, connection) => this.#serveInbound(stream, peer, connection), {
      maxInboundStreams: this.#limits.servedPerPeerMax
    })
    overlay.on('disconnected', peer => {
      this.#exchange.addresses.forget(peer)
      this.#exchange.rosters.forget(peer)
      this.#followUps.forget(peer)
      this.#init.credentials?.forget(peer)
    })
    overlay.on('left', peer => this.#synced.delete(peer))
    // A peer that has sent a new document is no longer suspected of false claims.
    trust.onChange((_, from) => this.#falseClaims.clear(from))
    // In a private network, gossip reaches neither strangers nor lapsed members, so sync with them directly. A stranger may be a former
    // member that lost its admission when the admission keys changed, and it needs the new keys to rejoin. A lapsed member still needs to
    // receive halts.
    trust.onChange(({ role }) => {
      const isFor = (peer: string): boolean =>
        role === 'root' || role === 'targets' || (role === 'halt' && this.#init.credentials?.isLapsed(peer) === true)
      if (overlay.privacy.isPrivate())
        for (const peer of overlay.neighbours())
          if (!overlay.privacy.maySeeMembers(peer) && isFor(peer)) this.pullInBackground(peer)
    })
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    this.#followUps.stop()
    const { all, documents } = this.#pulling
    await Promise.allSettled([...all.values(), ...documents.values()].map(each => each.again ?? each.done))
  }

  /**
   * Fetches missing documents from a peer, and resolves with the versions and hashes of that peer's newest documents. If an exchange with
   * the peer is already running, queues a second exchange.
   *
   * If the exchange fails, the promise rejects, and this peer tries another neighbour. A peer that sent invalid data or was too slow is
   * banned.
   *
   * @param wanted - `documents` asks mainly for trust documents. In a large network, the exchange then fetches only the announcements that
   *   report failures
   */
  pullFrom(peer: string, wanted: Purpose = 'all'): Promise<TrustHeads> {
    const purpose = wanted === 'documents' && this.#maySkipRoster(peer) ? wanted : 'all'
    const now = this.#pulling[purpose].get(peer)
    if (now === undefined) return this.#begin(peer, purpose, new Set([peer]))
    // Queue a second exchange, because the other peer may have received new documents since the running exchange started.
    const again = () => this.pullFrom(peer, purpose)
    now.again ??= now.done.then(again, again)
    return now.again
  }

  /** Like `pullFrom`, for a peer that claims to have new documents. Rejects immediately if the peer has recently made false claims. */
  pullOnClaim(peer: string, purpose?: Purpose): Promise<TrustHeads> {
    if (!this.#falseClaims.has(peer)) return this.pullFrom(peer, purpose)
    this.#init.refusals?.count('sync', 'EmptyClaim', peer)
    const message = `Peer ${peer} recently claimed to have new documents but sent none, so the next sync with it is delayed.`
    return Promise.reject(new InstarError('Unreachable', message))
  }

  /** Like `pullOnClaim`, but does not wait, and only logs a failure. */
  pullInBackground(peer: string, purpose?: Purpose): void {
    this.pullOnClaim(peer, purpose).catch((thrown: unknown) => {
      this.#init.log.debug({ peer, cause: messageOf(thrown) }, 'an exchange failed')
    })
  }

  /** See {@link SyncFollowUpScheduler.noteMissedGossip}. */
  noteMissedGossip(peer: string): void {
    this.#followUps.noteMissedGossip(peer)
  }

  /**
   * Syncs over each open connection to a neighbour. If the neighbour's data directory was copied, two processes can run with the same peer
   * id, and these syncs let them discover each other (§13).
   */
  pullFromCopies(peer: string): void {
    const limit = signalWithTimeout(this.#stopped.signal, this.#limits.exchangeMs)
    const exchange = (stream: Stream) =>
      this.#runOnStream(stream, limit, frames => initiateSyncExchange(this.#exchange, frames, peer))
    this.#init.overlay
      .openStreams(peer, syncProtocol, { signal: limit })
      .then(streams => Promise.all(streams.map(exchange)))
      .catch((thrown: unknown) => this.#init.log.debug({ peer, cause: messageOf(thrown) }, 'an exchange failed'))
  }

  /**
   * Requests a peer's name and the output of its failures, and connects to the peer first if needed. Rejects if the peer does not respond
   * in time.
   */
  async requestDetails(peer: string): Promise<PeerSupportDetails> {
    const signal = signalWithTimeout(this.#stopped.signal, detailsTimeoutMs)
    const stream = await this.#init.overlay.openStream(peer, syncProtocol, { signal })
    return this.#runOnStream(stream, signal, frames => requestPeerDetails(this.#exchange, frames, peer))
  }

  /** Returns a random neighbour that meets the condition, and has not made false claims recently. */
  pickNeighbour(condition: (peer: string) => boolean = () => true): string | undefined {
    const { overlay, random = Math.random } = this.#init
    const peers = [...overlay.neighbours()].filter(each => !this.#falseClaims.has(each) && condition(each))
    return peers[Math.floor(random() * peers.length)]
  }

  #maySkipRoster(peer: string): boolean {
    const { announcements } = this.#init
    const isLarge = announcements.rosterSize() > this.#limits.smallRosterMax
    return isLarge && this.#synced.has(peer) && !announcements.isJoining() && this.isAdmitted(peer)
  }

  #begin(peer: string, purpose: Purpose, tried: Set<string>): Promise<TrustHeads> {
    const inSlot = this.#slots[purpose === 'documents' ? purpose : this.isAdmitted(peer) ? 'admitted' : 'others']
    const done = inSlot(() => this.#run(peer, purpose)).finally(() => this.#pulling[purpose].delete(peer))
    this.#pulling[purpose].set(peer, { done, again: undefined })
    done.catch(() => this.#retryWithAnotherNeighbour(tried))
    return done
  }

  #retryWithAnotherNeighbour(tried: Set<string>): void {
    if (this.#stopped.signal.aborted || tried.size > 3) return
    const next = this.pickNeighbour(each => !tried.has(each) && !this.#pulling.all.has(each))
    if (next === undefined) return
    this.#begin(next, 'all', tried.add(next)).catch((thrown: unknown) => {
      this.#init.log.debug({ peer: next, cause: messageOf(thrown) }, 'an exchange failed')
    })
  }

  async #run(peer: string, purpose: Purpose): Promise<TrustHeads> {
    const scope: AnnouncementFetchScope =
      purpose === 'documents' ? 'reports' : this.#followUps.isFarBehind(peer) ? 'nextPage' : 'page'
    const limit = signalWithTimeout(this.#stopped.signal, this.#limits.exchangeMs)
    let pulled: SyncPullResult
    try {
      limit.throwIfAborted()
      const stream = await this.#init.overlay.openStream(peer, syncProtocol, { signal: limit })
      pulled = await this.#runOnStream(stream, limit, frames =>
        initiateSyncExchange(this.#exchange, frames, peer, scope)
      )
    } catch (thrown) {
      this.#exchange.addresses.forget(peer)
      this.#handleFailure(peer, thrown)
      throw thrown
    }
    this.#handlePullResult(peer, pulled)
    return pulled.heads
  }

  /** Runs `talk` on a stream that this peer has opened. Then closes the stream, or aborts it if `talk` has failed. */
  async #runOnStream<T>(
    stream: Stream,
    signal: AbortSignal,
    talk: (frames: SyncMessageStream) => Promise<T>
  ): Promise<T> {
    const frames = new SyncMessageStream(stream, this.#limits.messageMs, signal)
    const result = await talk(frames).catch((thrown: unknown) => {
      stream.abort(thrown as Error)
      throw thrown
    })
    frames.close()
    return result
  }

  #handlePullResult(peer: string, pulled: SyncPullResult): void {
    if (pulled.outcome === 'nothing') {
      this.#falseClaims.add(peer)
      this.#init.refusals?.count('sync', 'NothingNew', peer, 'it claims to have new documents, but sent none')
    } else {
      this.#falseClaims.clear(peer)
    }
    // Fetch the remaining data in a new exchange, so that exchanges with other peers can run in between.
    if (pulled.outcome === 'more') this.pullInBackground(peer)
    else if (pulled.outcome === 'withheld') this.#synced.delete(peer)
    else {
      if (this.#init.overlay.neighbours().has(peer)) this.#synced.add(peer)
      this.#init.onComplete(peer, pulled.isNewcomer)
    }
  }

  async #serveInbound(stream: Stream, peer: string, connection: Connection): Promise<void> {
    const isDialled = connection.direction === 'outbound'
    const served = this.#inboundLimiter.begin(peer, isDialled, cause => stream.abort(cause), this.isAdmitted(peer))
    if (served === undefined) {
      stream.abort(new Error('busy'))
      return
    }
    const limit = signalWithTimeout(this.#stopped.signal, this.#limits.exchangeMs)
    try {
      const frames = new SyncMessageStream(stream, this.#limits.messageMs, limit, bytes => served.countSentBytes(bytes))
      await serveSyncExchange(this.#exchange, frames, peer)
      frames.close()
    } catch (thrown) {
      stream.abort(thrown as Error)
      this.#exchange.addresses.forget(peer)
      this.#exchange.rosters.forget(peer)
      // Ban the other peer only for invalid data, not for being slow. A slow peer does little harm in an inbound exchange, because it can
      // open only a few streams.
      if (thrown instanceof PeerLied || thrown instanceof PeerIsNewer) this.#handleFailure(peer, thrown)
    } finally {
      served.end()
    }
  }

  #handleFailure(peer: string, thrown: unknown): void {
    if (thrown instanceof InstarError && thrown.code !== 'Unreachable')
      this.#init.log.warn({ peer, cause: thrown.message }, 'could not store the documents of an exchange')
    const { overlay, refusals } = this.#init
    if (thrown instanceof PeerIsNewer && this.isAdmitted(peer))
      this.#init.onUnreadable?.(`the messages of ${shortenPeerId(peer)}`)
    if (thrown instanceof PeerLied) {
      refusals?.count('sync', 'Lied', peer, thrown.message)
      overlay.ban(peer, thrown.message)
    }
    if (thrown instanceof PeerStalled) {
      refusals?.count('sync', 'Stalled', peer, thrown.message)
      overlay.ban(peer, thrown.message, this.#limits.stalledMs)
    }
  }

  /**
   * Whether the peer is admitted. A peer that is listed in the ticket is treated as admitted too, because this peer cannot check
   * certificates while it is still new.
   */
  isAdmitted(peer: string): boolean {
    const { announcements } = this.#init
    return announcements.namedPeers.has(peer) || announcements.isAdmitted(peer)
  }
}
