import { InstarError, messageOf } from '@instar/core'
import type { Heads } from '@instar/signer'
import type { Connection, Stream } from '@libp2p/interface'
import type { Logger } from 'pino'
import { syncLimits } from '../overlay/limits.js'
import type { Refusals } from '../overlay/refusals.js'
import { FalseClaimBackoff } from './false-claim-backoff.js'
import { pull, serve, type ExchangeInit, type Pulled } from './exchange.js'
import { Frames, PeerLied, PeerStalled } from './frames.js'
import { syncProtocol } from './messages.js'
import { Serving } from './serving.js'

export interface SyncInit extends Omit<ExchangeInit, 'pulledBytesMax' | 'onAhead'> {
  /** The average time between exchanges with a random neighbour. Default 60 s. */
  readonly everyMs?: number
  /** How long a peer is allowed to take for one message. A slower peer is banned for a short time. Default 10 s. */
  readonly messageTimeoutMs?: number
  readonly limits?: Partial<typeof syncLimits>
  readonly refusals?: Refusals
  readonly random?: () => number
  readonly log: Logger
}

const everyDefaultMs = 60_000
/** The retry interval until the first sync succeeds. It is short, because a new peer cannot start its service until it has synced. */
const untilFirstMs = 2000
const askAgainMs = 10_000
const hurriedMs = 2000
const hurryForMs = 120_000

/** The number of running exchanges, and the exchanges that wait for a slot. */
interface Slots {
  active: number
  readonly queue: Array<() => void>
}

interface Pulling {
  readonly done: Promise<Heads>
  again: Promise<Heads> | undefined
}

/**
 * Compares trust documents with neighbours, and fetches missing ones. These exchanges also carry announcements, certificates and addresses
 * (§5).
 */
export class Sync {
  readonly #init: SyncInit
  readonly #pulling = new Map<string, Pulling>()
  /**
   * Trusted neighbours have their own slots. Otherwise strangers could delay their announcements by stalling. A returning peer would then
   * take all other peers for silent, and upgrade before its turn.
   */
  readonly #slots: Record<'trusted' | 'others', Slots> = {
    trusted: { active: 0, queue: [] },
    others: { active: 0, queue: [] }
  }
  readonly #askedAtMs = new Map<string, number>()
  /** The peers of the ticket that had not joined yet at the last sync with them. */
  readonly #notJoined = new Set<string>()
  readonly #listeners = new Set<(peer: string, isNewcomer: boolean) => void>()
  readonly #stopped = new AbortController()
  readonly #exchange: ExchangeInit
  readonly #random: () => number
  readonly #messageTimeoutMs: number
  readonly #limits: typeof syncLimits
  readonly #doubts: FalseClaimBackoff
  readonly #serving: Serving
  #synced = false
  #hurriesUntilMs = 0
  #timer: NodeJS.Timeout | undefined

  constructor(init: SyncInit) {
    this.#init = init
    this.#random = init.random ?? Math.random
    this.#limits = { ...syncLimits, ...init.limits }
    this.#messageTimeoutMs = init.messageTimeoutMs ?? this.#limits.messageMs
    this.#exchange = { ...init, pulledBytesMax: this.#limits.pulledBytesMax, onAhead: peer => this.#pullSoon(peer) }
    const now = init.now ?? Date.now
    this.#doubts = new FalseClaimBackoff(now)
    this.#serving = new Serving({ limits: this.#limits, refusals: init.refusals, now })
  }

  /** Call it before the overlay starts. */
  async start(): Promise<void> {
    const { overlay, announcements, trust } = this.#init
    await overlay.handle(syncProtocol, (stream, peer, connection) => this.#answer(stream, peer, connection), {
      maxInboundStreams: this.#limits.servedPerPeerMax
    })
    // A peer that has sent a new document is no longer suspected of false claims.
    trust.onChange((_, from) => this.#doubts.clear(from))
    overlay.on('neighbour', peer => this.#pullSoon(peer))
    announcements.onHeard((statement, from, admission) => {
      // A newcomer waits for a sync with a peer of its ticket that has joined (§14).
      if (this.#notJoined.delete(statement.peer)) this.#pullSoon(statement.peer)
      // Sync if the announcement names a newer version than this peer knows (R3).
      // An honest neighbour relays false claims too, so limit the syncs for each peer that makes such a claim.
      if (statement.newest > trust.newest().version) {
        if (from === statement.peer) this.#pullSoon(from)
        else this.#askAgain(from, statement.peer)
      }
      // The announcement's certificate is signed with keys that this peer does not know. The relaying neighbour may have the trust
      // documents that list these keys (§13).
      else if (admission.by === 'nothing' && admission.code === 'NeedsNewerTrust') this.#askAgain(from)
      if (statement.run?.other !== undefined && overlay.neighbours().has(statement.peer))
        this.#exchangeWithCopies(statement.peer)
    })
    this.#plan()
  }

  async stop(): Promise<void> {
    clearTimeout(this.#timer)
    this.#stopped.abort()
    for (const { queue } of Object.values(this.#slots)) for (const proceed of queue.splice(0)) proceed()
    await Promise.allSettled([...this.#pulling.values()].map(each => each.again ?? each.done))
  }

  /**
   * Fetches missing documents from a peer, and resolves with the versions and hashes of that peer's newest documents. If an exchange with
   * the peer is already running, queues a second exchange.
   *
   * If the exchange fails, the promise rejects, and this peer tries another neighbour. A peer that sent invalid data or was too slow is
   * banned.
   */
  pullFrom(peer: string): Promise<Heads> {
    const now = this.#pulling.get(peer)
    if (now === undefined) return this.#begin(peer, new Set([peer]))
    // Queue a second exchange, because the other peer may have received new documents since the running exchange started.
    const again = () => this.pullFrom(peer)
    now.again ??= now.done.then(again, again)
    return now.again
  }

  /** Like `pullFrom`, for a peer that claims to have new documents. Rejects immediately if the peer has recently made false claims. */
  pullOnClaim(peer: string): Promise<Heads> {
    if (!this.#doubts.has(peer)) return this.pullFrom(peer)
    this.#init.refusals?.count('sync', 'EmptyClaim', peer)
    const message = `Peer ${peer} recently claimed to have new documents but sent none, so it is asked again later.`
    return Promise.reject(new InstarError('Unreachable', message))
  }

  /** Syncs every two seconds for the next two minutes, so that two running copies of this peer discover each other quickly (§13). */
  hurry(): void {
    if (this.#stopped.signal.aborted) return
    this.#hurriesUntilMs = this.#nowMs() + hurryForMs
    clearTimeout(this.#timer)
    this.#plan()
  }

  /** Adds a listener that runs after each completed sync. A new peer starts its service only after its first sync. */
  onSynced(listener: (peer: string, isNewcomer: boolean) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  #pullSoon(peer: string): void {
    this.pullOnClaim(peer).catch((thrown: unknown) => {
      this.#init.log.debug({ peer, cause: messageOf(thrown) }, 'an exchange failed')
    })
  }

  /** Syncs over each open connection to a neighbour, so that two running copies of that neighbour discover each other (§13). */
  #exchangeWithCopies(peer: string): void {
    const limit = AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(this.#limits.exchangeMs)])
    const exchange = async (stream: Stream): Promise<void> => {
      const frames = new Frames(stream, this.#messageTimeoutMs, limit)
      await pull(this.#exchange, frames, peer).catch((thrown: unknown) => {
        stream.abort(thrown as Error)
        throw thrown
      })
      frames.close()
    }
    this.#init.overlay
      .openStreams(peer, syncProtocol, { signal: limit })
      .then(streams => Promise.all(streams.map(exchange)))
      .catch((thrown: unknown) => this.#init.log.debug({ peer, cause: messageOf(thrown) }, 'an exchange failed'))
  }

  /** Fetches documents from a neighbour because of a claim that anyone can invent. Runs at most once in ten seconds for each claimant. */
  #askAgain(from: string, claimant = from): void {
    const nowMs = this.#nowMs()
    if (nowMs - (this.#askedAtMs.get(claimant) ?? -Infinity) < askAgainMs) return
    if (this.#askedAtMs.size >= 1000) this.#askedAtMs.clear()
    this.#askedAtMs.set(claimant, nowMs)
    this.#pullSoon(from)
  }

  #begin(peer: string, tried: Set<string>): Promise<Heads> {
    const done = this.#run(peer).finally(() => this.#pulling.delete(peer))
    this.#pulling.set(peer, { done, again: undefined })
    done.catch(() => this.#askAnother(tried))
    return done
  }

  #askAnother(tried: Set<string>): void {
    if (this.#stopped.signal.aborted || tried.size > 3) return
    const others = [...this.#init.overlay.neighbours()].filter(
      each => !tried.has(each) && !this.#pulling.has(each) && !this.#doubts.has(each)
    )
    const next = this.#pick(others)
    if (next === undefined) return
    this.#begin(next, tried.add(next)).catch((thrown: unknown) => {
      this.#init.log.debug({ peer: next, cause: messageOf(thrown) }, 'an exchange failed')
    })
  }

  async #run(peer: string): Promise<Heads> {
    const slots = await this.#takeSlot(peer)
    const limit = AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(this.#limits.exchangeMs)])
    let stream: Stream | undefined
    let pulled: Pulled
    try {
      limit.throwIfAborted()
      stream = await this.#init.overlay.openStream(peer, syncProtocol, { signal: limit })
      const frames = new Frames(stream, this.#messageTimeoutMs, limit)
      pulled = await pull(this.#exchange, frames, peer)
      frames.close()
    } catch (thrown) {
      stream?.abort(thrown as Error)
      this.#judge(peer, thrown)
      throw thrown
    } finally {
      slots.active--
      slots.queue.shift()?.()
    }
    this.#learnFrom(peer, pulled)
    return pulled.heads
  }

  #learnFrom(peer: string, { outcome, isNewcomer }: Pulled): void {
    if (outcome === 'nothing') {
      this.#doubts.add(peer)
      this.#init.refusals?.count('sync', 'NothingNew', peer, 'it claims to have new documents, but sent none')
    } else {
      this.#doubts.clear(peer)
    }
    // Fetch the rest in a new exchange, so that exchanges with other peers can run in between.
    if (outcome === 'more') return this.#pullSoon(peer)
    if (isNewcomer) {
      // Sync again as soon as the peer has joined, which may have happened during this exchange.
      if (this.#init.announcements.heardOf(peer) === undefined) this.#notJoined.add(peer)
      else this.#pullSoon(peer)
    }
    this.#synced = true
    for (const listener of this.#listeners) listener(peer, isNewcomer)
  }

  async #answer(stream: Stream, peer: string, connection: Connection): Promise<void> {
    const isDialled = connection.direction === 'outbound'
    const served = this.#serving.begin(peer, isDialled, cause => stream.abort(cause), this.#isTrusted(peer))
    if (served === undefined) {
      stream.abort(new Error('busy'))
      return
    }
    const limit = AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(this.#limits.exchangeMs)])
    try {
      const frames = new Frames(stream, this.#messageTimeoutMs, limit, bytes => served.sent(bytes))
      await serve(this.#exchange, frames, peer)
      frames.close()
    } catch (thrown) {
      stream.abort(thrown as Error)
      // Ban only for invalid data. A slow peer does little harm here, because it can open only a few streams.
      if (thrown instanceof PeerLied) this.#judge(peer, thrown)
    } finally {
      served.end()
    }
  }

  #judge(peer: string, thrown: unknown): void {
    if (thrown instanceof InstarError && thrown.code !== 'Unreachable')
      this.#init.log.warn({ peer, cause: thrown.message }, 'could not store the documents of an exchange')
    const { overlay, refusals } = this.#init
    if (thrown instanceof PeerLied) {
      refusals?.count('sync', 'Lied', peer, thrown.message)
      overlay.ban(peer, thrown.message)
    }
    if (thrown instanceof PeerStalled) {
      refusals?.count('sync', 'Stalled', peer, thrown.message)
      overlay.ban(peer, thrown.message, this.#limits.stalledMs)
    }
  }

  async #takeSlot(peer: string): Promise<Slots> {
    const slots = this.#slots[this.#isTrusted(peer) ? 'trusted' : 'others']
    if (slots.active >= this.#limits.pullsMax) await new Promise<void>(resolve => slots.queue.push(resolve))
    slots.active++
    return slots
  }

  #isTrusted(peer: string): boolean {
    const { announcements } = this.#init
    return announcements.namedPeers.has(peer) || announcements.isVouched(peer)
  }

  #plan(): void {
    const everyMs = Math.min(
      this.#init.everyMs ?? everyDefaultMs,
      this.#synced ? Infinity : untilFirstMs,
      this.#nowMs() < this.#hurriesUntilMs ? hurriedMs : Infinity
    )
    this.#timer = setTimeout(
      () => {
        const neighbours = [...this.#init.overlay.neighbours()].filter(each => !this.#doubts.has(each))
        const peer = this.#pick(neighbours)
        // However many strangers connect, ask a trusted neighbour too. Its answer repairs any gap in the gossip.
        const trusted = this.#pick(neighbours.filter(each => this.#isTrusted(each)))
        if (peer !== undefined) this.#pullSoon(peer)
        if (peer !== undefined && trusted !== undefined && !this.#isTrusted(peer)) this.#pullSoon(trusted)
        this.#plan()
      },
      everyMs * (0.75 + this.#random() / 2)
    )
  }

  #nowMs(): number {
    return (this.#init.now ?? Date.now)()
  }

  #pick(peers: readonly string[]): string | undefined {
    return peers[Math.floor(this.#random() * peers.length)]
  }
}
