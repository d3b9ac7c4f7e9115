import { messageOf, TokenBuckets } from '@instar/formats'
import { classifyAddressScope } from '@instar/rpc'
import type { Logger } from 'pino'
import type { KnownPeerAddresses } from '../store/store.js'
import { peerIdOfAddress, type PeerAddressBook } from './address-book.js'

const neighboursWanted = 8
/** A peer that lacks a relay dials members with a public address until it has this many neighbours. */
const neighboursForRelayMax = 32
/** If all relays among its neighbours are full, a peer dials a few other possible relays at this interval. */
const relaySearchMs = 15_000
const concurrentDialsMax = 4
const maintainMs = 2000
/** How often a peer dials a random known peer even when it has enough neighbours. These dials reconnect a partitioned network. */
const exploreMs = 60_000
/** The maximum number of extra connections that `search` may open. */
const searchConnectionsMax = 12
/** The rate limit for dialling peers whose last dial has failed. Without it, a stranger's invented addresses keep this peer busy forever. */
const redialRate = { perSecond: 0.5, atOnce: 64 }

export interface NeighbourManagerInit {
  readonly book: PeerAddressBook
  readonly bootstrap: readonly string[]
  readonly log: Logger
  readonly now: () => number
  readonly random: () => number
  /** Whether a peer is admitted. Default: all peers are admitted. */
  readonly isAdmitted?: ((peer: string) => boolean) | undefined
  /** Whether this peer has too few relays. Default: false. */
  wantsRelay?(): boolean
  /** Whether this peer has no relay reservation, because the relays that it has tried are full. Default: false. */
  isTurnedAway?(): boolean
  connected(): ReadonlySet<string>
  neighbours(): ReadonlySet<string>
  dial(peer: KnownPeerAddresses): Promise<unknown>
  hangUp(peer: string): void
}

/** Keeps a peer connected. When neighbours are scarce, dials the bootstrap addresses and known peers, backing off after failures. */
export class NeighbourManager {
  readonly #init: NeighbourManagerInit
  readonly #bootstrapPeers: ReadonlySet<string>
  readonly #redials: TokenBuckets
  #timer: NodeJS.Timeout | undefined
  #running = false
  #exploreAtMs = 0
  readonly #dialling = new Set<string>()
  /** The peers that {@link search} has dialled, oldest first. */
  readonly #searched: string[] = []
  #searchAtMs = 0
  #relaySearchAtMs = 0

  constructor(init: NeighbourManagerInit) {
    this.#init = init
    const bootstrap = init.bootstrap.flatMap(address => {
      const peer = peerIdOfAddress(address)
      return peer === undefined ? [] : [{ peer, addresses: [address], lastSeenMs: init.now() }]
    })
    init.book.addUnconfirmed(bootstrap.toReversed(), 'configured')
    this.#bootstrapPeers = new Set(bootstrap.map(({ peer }) => peer))
    this.#redials = new TokenBuckets({ ...redialRate, now: init.now })
  }

  start(): void {
    this.#running = true
    this.#exploreAtMs = this.#init.now() + exploreMs
    this.maintain()
  }

  stop(): void {
    this.#running = false
    clearTimeout(this.#timer)
  }

  /** Dials more peers if needed. Runs periodically, and whenever a neighbour leaves or a new peer is discovered. */
  maintain(): void {
    if (!this.#running) return
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.maintain(), maintainMs * (0.75 + this.#init.random() / 2))
    this.#maybeSearchRelay()
    const wanted = neighboursWanted - this.#init.neighbours().size - this.#dialling.size
    // First dial a neighbour that has disconnected, to find out whether it is still running.
    const left = this.#init.book.findPeerToRedial()
    const isExploring = wanted <= 0 && this.#isTimeToExplore(left !== undefined)
    // Prevent an eclipse attack, in which strangers isolate this peer by being its only neighbours. While no neighbour is an admitted
    // member, keep dialling admitted peers and bootstrap peers.
    const { isAdmitted = () => true } = this.#init
    const isCutOff = ![...this.#init.neighbours()].some(isAdmitted)
    const seeksRelay = this.#init.wantsRelay?.() === true && this.#init.neighbours().size < neighboursForRelayMax
    const count = Math.min(
      Math.max(wanted, isExploring || isCutOff || seeksRelay ? 1 : 0),
      concurrentDialsMax - this.#dialling.size
    )
    if (count <= 0) return
    const busy = new Set([...this.#init.connected(), ...this.#dialling])
    const candidates = this.#init.book.listDialCandidates(busy)
    const first = candidates.filter(({ peer }) => peer === left?.peer)
    // Limit the cost of each round by checking only a sample of the candidates. In a network without publicly reachable peers, this search
    // for a relay repeats forever.
    const relays = candidates.slice(0, seeksRelay ? 100 : 0).filter(({ peer }) => this.#mayBeRelay(peer))
    const members = [...relays.slice(0, 2), ...candidates.filter(({ peer }) => isCutOff && this.#isMember(peer))]
    const chosen: KnownPeerAddresses[] = []
    for (const known of new Set([...members, ...(wanted > 0 || isExploring ? [...first, ...candidates] : [])]))
      if (chosen.length < count && this.#takeDialToken(known.peer)) chosen.push(known)
    for (const known of chosen) void this.#dial(known)
  }

  /**
   * Dials a few random peers even if this peer has enough neighbours. To limit the number of these extra connections, it closes the oldest
   * ones that earlier searches opened.
   */
  search(isWanted = (_peer: string): boolean => true): void {
    if (!this.#running || this.#init.now() < this.#searchAtMs) return
    this.#searchAtMs = this.#init.now() + maintainMs
    const busy = new Set([...this.#init.connected(), ...this.#dialling])
    const candidates = this.#init.book.listDialCandidates(busy).filter(({ peer }) => isWanted(peer))
    for (const known of candidates.slice(0, concurrentDialsMax - this.#dialling.size)) {
      if (!this.#searched.includes(known.peer)) this.#searched.push(known.peer)
      void this.#dial(known)
    }
    for (const peer of this.#searched.splice(0, this.#searched.length - searchConnectionsMax)) this.#init.hangUp(peer)
  }

  #maybeSearchRelay(): void {
    const nowMs = this.#init.now()
    const isStuck = this.#init.neighbours().size >= neighboursForRelayMax && this.#init.isTurnedAway?.() === true
    if (!isStuck || nowMs < this.#relaySearchAtMs) return
    this.#relaySearchAtMs = nowMs + relaySearchMs
    this.search(peer => this.#mayBeRelay(peer))
  }

  #mayBeRelay(peer: string): boolean {
    return (
      this.#isMember(peer) && this.#init.book.addressesOf(peer).some(each => classifyAddressScope(each) === 'public')
    )
  }

  #isMember(peer: string): boolean {
    return this.#bootstrapPeers.has(peer) || this.#init.isAdmitted?.(peer) !== false
  }

  /**
   * Counts a dial against the rate limit for redials, and returns whether the limit allows the dial. The limit applies only to peers whose
   * dials have failed, and never to bootstrap peers.
   */
  #takeDialToken(peer: string): boolean {
    const { book } = this.#init
    if (!book.hasFailed(peer) || this.#bootstrapPeers.has(peer)) return true
    // Use one rate limit for peers that were connected before, and another for all other peers. An attacker who spreads invented addresses
    // then cannot prevent redials of real peers.
    return this.#redials.take(book.hasEverConnected(peer) ? 'met' : 'unconfirmed')
  }

  async #dial(peer: KnownPeerAddresses): Promise<void> {
    this.#dialling.add(peer.peer)
    try {
      await this.#init.dial(peer)
      this.#init.book.recordConnection(peer.peer)
    } catch (thrown) {
      this.#init.book.recordDialFailure(peer.peer)
      this.#init.log.debug({ peer: peer.peer, cause: messageOf(thrown) }, 'could not connect')
    } finally {
      this.#dialling.delete(peer.peer)
    }
    this.maintain()
  }

  #isTimeToExplore(isOneUnsure: boolean): boolean {
    const hasMany = this.#init.neighbours().size >= 2 * neighboursWanted
    if (this.#init.now() < this.#exploreAtMs || (hasMany && !isOneUnsure)) return false
    this.#exploreAtMs = this.#init.now() + exploreMs
    return true
  }
}
