import { EventEmitter } from 'node:events'
import { messageOf, omitUndefined, shortenPeerId, unlessAborted } from '@instar/formats'
import {
  classifyAddressScope,
  Connector,
  gossipScoreOf,
  pingAndAwaitResponse,
  relayAddressOf,
  signalWithTimeout,
  sortByReachability,
  type AddressFailure
} from '@instar/rpc'
import type { Connection, Stream } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import type { KnownPeerAddresses } from '../store/store.js'
import { addressesPerPeerMax, PeerAddressBook, peerIdOfAddress } from './address-book.js'
import type { PeerConnectivity } from './connectivity.js'
import type { ConnectionLimiter } from './connection-limiter.js'
import { ConnectionMonitor } from './connection-monitor.js'
import { Gossip, type GossipTopic, type GossipTopicInit } from './gossip.js'
import { schedulePeerRecordDeletion, stopLibp2pNode, type Libp2pNode } from './libp2p-node.js'
import { banLimits } from './limits.js'
import { NeighbourManager } from './neighbour-manager.js'
import { createUnreachableError, toListenError } from './network-errors.js'
import { createOverlayParts, type OverlayInit, type OverlayParts } from './overlay-parts.js'
import { DirectConnectionUpgrader } from './direct-connections.js'
import type { LanDiscovery } from './lan-discovery.js'
import { PeerDialler } from './peer-dialler.js'
import { type MembershipPrivacy, openNetworkPrivacy } from './privacy.js'
import { ReachabilityManager, type ReachabilityStatus } from './reachability.js'
import type { BannedPeer } from './ban-list.js'

type StreamHandler = (stream: Stream, peer: string, connection: Connection) => void | Promise<void>

interface OverlayEvents {
  /** Another program has connected or disconnected. It can be a peer or a client. */
  connected: string
  disconnected: string
  /**
   * A connection has turned out to lead to a peer of this network, not to a client. Also emitted when gossip with an existing neighbour has
   * started again.
   */
  neighbour: string
  /** A neighbour has lost its last connection. */
  left: string
  /** The addresses of a neighbour, or of this peer, have changed. */
  moved: string
  /** A dial to a peer has failed, and the errors differ from those of the previous attempt. */
  unreachable: string
}

const openTimeoutMs = 15_000
const flushTimeoutMs = 1000
const maintainEveryMs = 2000
/** A ticket lists at most this many peers, and this many addresses for each. */
const ticketLimits = { peers: 4, addresses: 4 }
const failuresShownMax = 16
const saveEveryMs = 30_000
/**
 * The address book is saved immediately while it has at most this many peers. After an early crash, this peer would otherwise know no
 * address to dial.
 */
const immediateSavePeersMax = 4

/**
 * This peer's part of the libp2p overlay network: its connections to other peers, and the streams and gossip on them. All methods take and
 * return peer ids as strings.
 */
export class Overlay {
  /**
   * Decides which peers may receive data about members. Set it before `start`. It is not a constructor argument, because it depends on
   * parts that need the overlay.
   */
  privacy: MembershipPrivacy = openNetworkPrivacy
  readonly #init: OverlayInit
  readonly #node: Libp2pNode
  readonly #limiter: ConnectionLimiter
  readonly #neighbourIds: Set<string>
  readonly #now: () => number
  readonly peerId: string
  readonly dialler: PeerDialler
  /** For each connection to a peer of this network, the protocols that the peer supports. */
  readonly #protocols = new WeakMap<Connection, readonly string[]>()
  readonly #book: PeerAddressBook
  readonly #gossip: Gossip
  readonly #neighbours: NeighbourManager
  readonly #monitor: ConnectionMonitor
  readonly #events = new EventEmitter<Record<keyof OverlayEvents, [peer: string]>>().setMaxListeners(0)
  readonly #connector: Connector
  readonly #reachability: ReachabilityManager
  readonly #directUpgrader: DirectConnectionUpgrader
  #lan: LanDiscovery | undefined
  readonly #started = Promise.withResolvers<undefined>()
  #hasReadBook = false
  #timers: NodeJS.Timeout[] = []
  /** The time since which this peer has had no neighbours: either startup, or the last neighbour's disconnection. */
  #aloneSinceMs: number

  private constructor(init: OverlayInit, { node, limiter, neighbourIds, refusals, now }: OverlayParts) {
    this.#init = init
    this.#node = node
    this.#limiter = limiter
    this.#neighbourIds = neighbourIds
    this.#now = now
    this.peerId = node.peerId.toString()
    this.#aloneSinceMs = now()
    const random = init.random ?? Math.random
    const named = new Set(init.bootstrap.map(peerIdOfAddress))
    this.#book = new PeerAddressBook(
      this.peerId,
      now,
      random,
      peer => named.has(peer) || init.isAdmitted?.(peer) === true
    )
    this.#gossip = new Gossip({
      pubsub: node.services.pubsub,
      isStarted: () => node.status === 'started',
      refusals,
      onLiar: (peer, reason) => this.ban(peer, reason),
      now,
      log: init.log
    })
    this.#monitor = new ConnectionMonitor({
      ...omitUndefined({ limits: init.pings || undefined }),
      connections: () => node.getConnections(),
      isPreferred: peer => neighbourIds.has(peer) && init.isAdmitted?.(peer) !== false
    })
    this.#neighbours = new NeighbourManager({
      book: this.#book,
      bootstrap: init.bootstrap,
      isAdmitted: init.isAdmitted,
      log: init.log,
      now,
      random,
      connected: () => this.connected(),
      neighbours: () => this.#neighbourIds,
      hangUp: peer => (this.#reachability.holdsReservation(peer) ? undefined : this.#hangUp(peer)),
      isTurnedAway: () => this.#reachability.reservations.wasRefusedByFullRelay(),
      wantsRelay: () => this.#reachability.reservations.needsMoreRelays(),
      dial: ({ peer }) => this.dialler.dialKnown(peer)
    })
    this.#connector = new Connector(node)
    this.#reachability = new ReachabilityManager({
      ...init,
      node,
      refusals,
      now,
      isAdmitted: peer => this.#isAdmitted(peer),
      candidates: () => this.#relayCandidates(),
      onAddresses: () => this.#events.emit('moved', this.peerId)
    })
    this.dialler = this.#createDialler()
    this.#directUpgrader = new DirectConnectionUpgrader({
      node,
      connector: this.#connector,
      book: this.#book,
      log: init.log,
      neighbours: neighbourIds,
      onRepair: peer => this.#events.emit('neighbour', peer)
    })
  }

  static async open(init: OverlayInit): Promise<Overlay> {
    // These callbacks can refer to `overlay` before it exists, because the libp2p node calls them only after it has started.
    const parts = await createOverlayParts(init, {
      // In a private network, leave out relayed addresses. They reveal another member's id, and any stranger can request this list. Members
      // get all addresses in a sync.
      addresses: () => overlay.addresses().filter(each => !overlay.privacy.isPrivate() || !relayAddressOf(each)),
      getsGossip: peer => overlay.privacy.maySeeMembers(peer),
      holdsReservation: peer => overlay.#reachability.holdsReservation(peer),
      isOwnRelay: relay => overlay.#reachability.reservations.has(relay)
    })
    const overlay: Overlay = new Overlay(init, parts)
    return overlay
  }

  /** Returns the multiaddrs at which others can reach this peer, each with `/p2p/<peer id>`. Empty before the start. */
  addresses(): readonly string[] {
    return this.#reachability.addresses()
  }

  /** Returns the addresses for a ticket: those of this peer, and in an open network those of a few admitted neighbours, public ones first. */
  ticketAddresses(): readonly string[] {
    if (this.privacy.isPrivate()) return this.addresses().slice(0, ticketLimits.addresses)
    const members = this.admittedNeighbours()
    // Fall back to the bootstrap peers, because a peer prints a ticket at startup, before it has neighbours.
    const peers = members.length > 0 ? members : this.#init.bootstrap.flatMap(address => peerIdOfAddress(address) ?? [])
    const others = sortByReachability(peers.flatMap(peer => this.#book.listTrustedAddresses(peer))).filter(
      isNonLoopback
    )
    const byPeer = [...Map.groupBy([...this.addresses(), ...others], peerIdOfAddress).values()]
    return byPeer.slice(0, ticketLimits.peers).flatMap(addresses => addresses.slice(0, ticketLimits.addresses))
  }

  /** See {@link ReachabilityManager.status}. */
  reachabilityStatus(): ReachabilityStatus | undefined {
    return this.#reachability.status()
  }

  connected(): ReadonlySet<string> {
    // Avoid libp2p's `getPeers`, which would parse and format every peer id again.
    return new Set(this.#node.getConnections().map(({ remotePeer }) => remotePeer.toString()))
  }

  /** The score that gossipsub gives a neighbour. Rejected messages lower it. */
  gossipScore(peer: string): number {
    return gossipScoreOf(this.#node.services.pubsub, peer)
  }

  neighbours(): ReadonlySet<string> {
    return this.#neighbourIds
  }

  admittedNeighbours(): string[] {
    return [...this.#neighbourIds].filter(peer => this.#isAdmitted(peer))
  }

  /** Returns the connected peers of this network that support a protocol. */
  listNeighboursSupporting(protocol: string): string[] {
    const connections = this.#node
      .getConnections()
      .filter(each => each.status === 'open' && this.#protocols.get(each)?.includes(protocol))
    return [...new Set(connections.map(({ remotePeer }) => remotePeer.toString()))]
  }

  /** Returns the known addresses of another peer, which may be outdated. */
  addressesOf(peer: string): readonly string[] {
    return this.#book.addressesOf(peer)
  }

  connectivity(): PeerConnectivity {
    const aloneSinceMs = this.#neighbourIds.size === 0 ? this.#aloneSinceMs : undefined
    const failures = this.#book
      .listDialErrors()
      .slice(0, failuresShownMax)
      .flatMap(omitLoopbackFailures)
      .slice(0, failuresShownMax)
    return {
      connected: this.connected(),
      ...omitUndefined({ aloneSinceMs, failures: failures.length > 0 ? failures : undefined })
    }
  }

  /** Starts listening, and begins to dial other peers. @throws InstarError PortInUse */
  async start(): Promise<void> {
    this.#book.addUnconfirmed((await this.#init.store?.readKnownPeers()) ?? [], 'addresses')
    this.#hasReadBook = true
    this.#listen()
    await this.#node.register(this.#init.peerProtocol, {
      onConnect: peer => this.#addNeighbour(peer.toString()),
      onDisconnect: peer => this.#removeNeighbour(peer.toString())
    })
    try {
      await this.#node.start()
    } catch (thrown) {
      await this.stop()
      throw toListenError(this.#init.listen, thrown)
    }
    this.#started.resolve(undefined)
    await this.#reachability.start()
    if (this.#init.mdns === true) await this.#startLanDiscovery()
    this.#gossip.subscribe()
    this.#neighbours.start()
    if (this.#init.pings !== false) this.#monitor.start()
    this.#timers = [
      setInterval(() => void this.#saveAddressBook(), saveEveryMs),
      setInterval(() => this.#maintain(), maintainEveryMs)
    ]
    this.#init.log.info({ peer: this.peerId, addresses: this.addresses() }, 'listening')
  }

  /** Waits up to a second until the neighbours have received all that was sent. Closing a connection can discard unsent data. */
  async flush(): Promise<void> {
    const connections = this.#node.getConnections().filter(each => this.#neighbourIds.has(each.remotePeer.toString()))
    await Promise.all(connections.map(each => pingAndAwaitResponse(each, flushTimeoutMs)))
  }

  /** Disconnects from all peers. This takes at most a few seconds. */
  async stop(): Promise<void> {
    this.#neighbours.stop()
    this.#monitor.stop()
    for (const timer of this.#timers) clearInterval(timer)
    this.#lan?.stop()
    this.#lan = undefined
    await this.#reachability.stop()
    await this.#saveAddressBook()
    await stopLibp2pNode(this.#node, this.#init.log)
  }

  /** Connects to an address and returns the id of the peer there. @throws InstarError Unreachable */
  async connect(address: string, { signal }: { signal?: AbortSignal } = {}): Promise<string> {
    try {
      const connection = await this.#node.dial(multiaddr(address), { signal: signalWithTimeout(signal, openTimeoutMs) })
      return connection.remotePeer.toString()
    } catch (thrown) {
      throw createUnreachableError(address, thrown)
    }
  }

  /** Opens a stream to a peer. Connects to it first if needed. @throws InstarError Unreachable */
  async openStream(peer: string, protocol: string, { signal }: { signal?: AbortSignal } = {}): Promise<Stream> {
    const bounded = signalWithTimeout(signal, openTimeoutMs)
    try {
      // Wait for the overlay to start. The service can already make calls while the peer is still loading its roster.
      await unlessAborted(this.#started.promise, bounded)
      const connection = await unlessAborted(this.dialler.connect(peer), bounded)
      return await connection.newStream(protocol, { signal: bounded })
    } catch (thrown) {
      throw createUnreachableError(`peer ${shortenPeerId(peer)}`, thrown)
    }
  }

  /**
   * Opens a stream on every open connection to a peer id. Several processes can share that id if a peer's data directory was copied (§13).
   * @throws InstarError Unreachable
   */
  async openStreams(
    peer: string,
    protocol: string,
    { signal }: { signal?: AbortSignal } = {}
  ): Promise<readonly Stream[]> {
    try {
      const connections = this.#node.getConnections(peerIdFromString(peer)).filter(({ status }) => status === 'open')
      return await Promise.all(
        connections.map(each => each.newStream(protocol, { signal: signalWithTimeout(signal, openTimeoutMs) }))
      )
    } catch (thrown) {
      throw createUnreachableError(`peer ${shortenPeerId(peer)}`, thrown)
    }
  }

  /** Registers a protocol. Call it before the start. If the handler throws, the stream is reset. */
  async handle(
    protocol: string,
    handler: StreamHandler,
    options: { maxInboundStreams?: number; force?: true } = {}
  ): Promise<void> {
    await this.#node.handle(
      protocol,
      async (stream, connection) => handler(stream, connection.remotePeer.toString(), connection),
      options
    )
  }

  /** Registers one of the topics in `topics.ts`. Call it before the start. */
  topic(init: GossipTopicInit): GossipTopic {
    return this.#gossip.topic(init)
  }

  /** Stores addresses that the neighbour `from` has sent, which may include its own. This peer can dial them when it has few neighbours. */
  addKnownPeers(peers: readonly KnownPeerAddresses[], from?: string): void {
    const own = peers.find(({ peer }) => peer === from)
    if (own !== undefined && this.#neighbourIds.has(own.peer)) this.#recordReportedAddresses(own.peer, own.addresses)
    if (this.#book.addUnconfirmed(peers)) this.#neighbours.maintain()
  }

  /** Connects to a few more peers. Call it when the current neighbours lack something that this peer needs, such as a bundle. */
  dialMorePeers(): void {
    this.#neighbours.search()
  }

  /** Returns this peer's id and addresses as an entry for its neighbours' address books. */
  self(): KnownPeerAddresses {
    return {
      peer: this.peerId,
      addresses: this.addresses().slice(0, addressesPerPeerMax),
      lastSeenMs: Math.round(this.#now())
    }
  }

  /** Returns random peers whose addresses are confirmed, so that this peer can share them with others. */
  knownPeers(countMax: number): readonly KnownPeerAddresses[] {
    if (!this.privacy.isPrivate()) return this.#book.sample(countMax)
    // In a private network, share only admitted peers. Otherwise a stranger could connect to one member, have its address shared, and then
    // be dialled by all members.
    return this.#book
      .sample(Infinity)
      .filter(({ peer }) => this.#isAdmitted(peer))
      .slice(0, countMax)
  }

  /**
   * Closes the connections to a peer and refuses new ones, by default for ten minutes. Each further ban of the same peer lasts twice as
   * long.
   */
  ban(peer: string, reason: string, forMs: number = banLimits.liarMs): void {
    this.#init.log.warn({ peer, reason }, 'banned a peer for a protocol violation')
    this.#limiter.bans.add(peer, reason, forMs)
    this.#hangUp(peer)
  }

  #hangUp(peer: string): void {
    this.#node.hangUp(peerIdFromString(peer)).catch((thrown: unknown) => {
      this.#init.log.debug({ peer, cause: messageOf(thrown) }, 'could not close the connection')
    })
  }

  banned(): readonly BannedPeer[] {
    return this.#limiter.bans.all()
  }

  on(event: keyof OverlayEvents, listener: (peer: string) => void): () => void {
    this.#events.on(event, listener)
    return () => this.#events.off(event, listener)
  }

  #createDialler(): PeerDialler {
    const { reservations } = this.#reachability
    return new PeerDialler({
      self: this.peerId,
      connector: this.#connector,
      book: this.#book,
      reservations,
      isAdmitted: peer => this.#isAdmitted(peer),
      connections: () => this.#node.getConnections(),
      holdsReservation: peer => this.#reachability.holdsReservation(peer),
      outboundMax: this.#limiter.limits.outboundMax,
      onUnreachable: peer => this.#events.emit('unreachable', peer)
    })
  }

  #isAdmitted(peer: string): boolean {
    return this.#init.isAdmitted?.(peer) !== false
  }

  #relayCandidates(): Connection[] {
    return this.admittedNeighbours()
      .filter(peer => this.#book.addressesOf(peer).some(isNonLoopback))
      .flatMap(peer => this.#connector.findBestConnection(peer) ?? [])
      .filter(({ direct }) => direct)
  }

  #maintain(): void {
    this.#reachability.maintain()
    this.#directUpgrader.maintain()
  }

  async #startLanDiscovery(): Promise<void> {
    const { LanDiscovery } = await import('./lan-discovery.js')
    const onAddress = (address: string): void =>
      this.addKnownPeers([{ peer: peerIdOfAddress(address) ?? '', addresses: [address], lastSeenMs: this.#now() }])
    // In a private network, pass no addresses to LAN discovery. Without addresses, it neither sends nor listens.
    const addresses = () => (this.privacy.isPrivate() ? [] : this.addresses())
    this.#lan = new LanDiscovery({ ...this.#init, addresses, onAddress })
  }

  #recordReportedAddresses(peer: string, addresses: readonly string[]): void {
    if (!this.#book.setSelfReported(peer, addresses)) return
    if (this.#book.all().length <= immediateSavePeersMax) void this.#saveAddressBook()
    this.#events.emit('moved', peer)
  }

  #listen(): void {
    this.#node.addEventListener('connection:open', ({ detail }) => this.#limiter.handleOpened(detail))
    this.#node.addEventListener('peer:connect', ({ detail }) => this.#events.emit('connected', detail.toString()))
    this.#node.addEventListener('peer:disconnect', ({ detail }) => {
      this.#removeNeighbour(detail.toString())
      this.#events.emit('disconnected', detail.toString())
      schedulePeerRecordDeletion(this.#node, detail, this.#init.log)
      this.#neighbours.maintain()
    })
    this.#node.addEventListener('peer:identify', ({ detail }) => {
      // Other peers cannot dial a client, so do not store its addresses.
      if (!detail.protocols.includes(this.#init.peerProtocol)) return
      this.#protocols.set(detail.connection, detail.protocols)
      this.#recordReportedAddresses(detail.peerId.toString(), detail.listenAddrs.map(String))
    })
  }

  #addNeighbour(peer: string): void {
    if (this.#neighbourIds.has(peer)) return
    this.#neighbourIds.add(peer)
    this.#book.recordConnection(peer)
    this.#reachability.reservations.maintain()
    this.#events.emit('neighbour', peer)
  }

  #removeNeighbour(peer: string): void {
    if (!this.#neighbourIds.delete(peer)) return
    this.#book.recordDisconnect(peer)
    if (this.#neighbourIds.size === 0) this.#aloneSinceMs = this.#now()
    this.#events.emit('left', peer)
  }

  async #saveAddressBook(): Promise<void> {
    // If the overlay stops before it has read the address book, saving would overwrite the stored addresses with an empty list.
    if (!this.#hasReadBook) return
    try {
      await this.#init.store?.writeKnownPeers(this.#book.all())
    } catch (thrown) {
      // Ignore the error. Without stored addresses, the peer merely needs longer to find neighbours at its next start.
      this.#init.log.warn({ cause: messageOf(thrown) }, 'could not store the addresses of peers')
    }
  }
}

function isNonLoopback(address: string): boolean {
  return classifyAddressScope(address) !== 'loopback'
}

/**
 * Removes the dial errors for a peer's loopback addresses, if there are errors for other addresses. From another machine, a dial to a
 * loopback address always fails, so its error says nothing.
 */
function omitLoopbackFailures(errors: readonly AddressFailure[]): readonly AddressFailure[] {
  const remote = errors.filter(({ address }) => isNonLoopback(address))
  return remote.length > 0 ? remote : errors
}
