import { defined, messageOf } from '@instar/core'
import { gossipScoreOf } from '@instar/rpc'
import type { Connection, Stream } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import type { KnownPeer } from '../store/store.js'
import { AddressBook, peerOf } from './address-book.js'
import type { Contacts } from './contacts.js'
import type { ConnectionLimiter } from './connection-limiter.js'
import { ConnectionMonitor } from './connection-monitor.js'
import { Gossip, type Topic, type TopicInit } from './gossip.js'
import { forgetPeerLater, stopNode, type Node } from './libp2p-node.js'
import { banLimits } from './limits.js'
import { Neighbours } from './neighbours.js'
import { toListenError, unreachable } from './network-errors.js'
import { createOverlayParts, type OverlayInit, type OverlayParts } from './overlay-parts.js'
import type { BannedPeer } from './ban-list.js'

type StreamHandler = (stream: Stream, peer: string, connection: Connection) => void | Promise<void>

interface OverlayEvents {
  /** Another program has connected or disconnected. It can be a peer or a client. */
  connected: string
  disconnected: string
  /** A connected program has turned out to be a peer of this network. */
  neighbour: string
}

const dialTimeoutMs = 10_000
const saveEveryMs = 30_000

/** The connections of this peer to others, with streams and gossip. Peer ids are strings. */
export class Overlay {
  readonly #init: OverlayInit
  readonly #node: Node
  readonly #limiter: ConnectionLimiter
  readonly #neighbourIds: Set<string>
  readonly #now: () => number
  readonly peerId: string
  readonly #book: AddressBook
  readonly #gossip: Gossip
  readonly #dialler: Neighbours
  readonly #monitor: ConnectionMonitor
  readonly #listeners = new Map<keyof OverlayEvents, Set<(peer: string) => void>>()
  #saveTimer: NodeJS.Timeout | undefined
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
    const named = new Set(init.bootstrap.map(peerOf))
    this.#book = new AddressBook(this.peerId, now, random, peer => named.has(peer) || init.isAdmitted?.(peer) === true)
    this.#gossip = new Gossip({
      pubsub: node.services.pubsub,
      isStarted: () => node.status === 'started',
      refusals,
      onLiar: (peer, reason) => this.ban(peer, reason),
      now,
      log: init.log
    })
    this.#monitor = new ConnectionMonitor({
      ...defined({ limits: init.pings || undefined }),
      connections: () => node.getConnections(),
      isPreferred: peer => neighbourIds.has(peer) && init.isAdmitted?.(peer) !== false
    })
    this.#dialler = new Neighbours({
      book: this.#book,
      bootstrap: init.bootstrap,
      isAdmitted: init.isAdmitted,
      log: init.log,
      now,
      random,
      connected: () => this.connected(),
      neighbours: () => this.#neighbourIds,
      hangUp: peer => this.#hangUp(peer),
      dial: async ({ addresses }) => {
        await node.dial(addresses.map(multiaddr), { signal: AbortSignal.timeout(dialTimeoutMs) })
      }
    })
  }

  static async open(init: OverlayInit): Promise<Overlay> {
    return new Overlay(init, await createOverlayParts(init))
  }

  /** Returns the multiaddrs at which others can reach this peer, each with `/p2p/<peer id>`. Empty before the start. */
  addresses(): readonly string[] {
    return this.#node.getMultiaddrs().map(String)
  }

  connected(): ReadonlySet<string> {
    return new Set(this.#node.getPeers().map(String))
  }

  /** The score that gossipsub gives a neighbour. Rejected messages lower it. */
  gossipScore(peer: string): number {
    return gossipScoreOf(this.#node.services.pubsub, peer)
  }

  neighbours(): ReadonlySet<string> {
    return this.#neighbourIds
  }

  contacts(): Contacts {
    const lost = new Map(this.#book.lost())
    for (const { peer } of this.banned()) lost.delete(peer)
    const aloneSinceMs = this.#neighbourIds.size === 0 ? this.#aloneSinceMs : undefined
    return { connected: this.connected(), lost, ...defined({ aloneSinceMs }) }
  }

  /** @throws InstarError PortInUse */
  async start(): Promise<void> {
    this.#book.hear((await this.#init.store?.readKnownPeers()) ?? [])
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
    this.#gossip.subscribe()
    this.#dialler.start()
    if (this.#init.pings !== false) this.#monitor.start()
    this.#saveTimer = setInterval(() => void this.#save(), saveEveryMs)
    this.#init.log.info({ peer: this.peerId, addresses: this.addresses() }, 'listening')
  }

  /** Disconnects from all peers. This takes at most a few seconds. */
  async stop(): Promise<void> {
    this.#dialler.stop()
    this.#monitor.stop()
    clearInterval(this.#saveTimer)
    await this.#save()
    await stopNode(this.#node, this.#init.log)
  }

  /** Connects to an address and returns the id of the peer there. @throws InstarError Unreachable */
  async connect(address: string, { signal }: { signal?: AbortSignal } = {}): Promise<string> {
    try {
      const connection = await this.#node.dial(multiaddr(address), { signal: boundedBy(signal) })
      return connection.remotePeer.toString()
    } catch (thrown) {
      throw unreachable(address, thrown)
    }
  }

  /** Opens a stream to a peer. Connects to it first if needed. @throws InstarError Unreachable */
  async openStream(peer: string, protocol: string, { signal }: { signal?: AbortSignal } = {}): Promise<Stream> {
    const bounded = boundedBy(signal)
    try {
      const id = peerIdFromString(peer)
      const addresses = this.#book.addressesOf(peer)
      if (this.#node.getConnections(id).length === 0 && addresses.length > 0)
        await this.#node.dial(addresses.map(multiaddr), { signal: bounded })
      return await this.#node.dialProtocol(id, protocol, { signal: bounded })
    } catch (thrown) {
      throw unreachable(`peer ${peer}`, thrown)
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
      return await Promise.all(connections.map(each => each.newStream(protocol, { signal: boundedBy(signal) })))
    } catch (thrown) {
      throw unreachable(`peer ${peer}`, thrown)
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
  topic(init: TopicInit): Topic {
    return this.#gossip.topic(init)
  }

  /** Stores addresses that other peers have sent. This peer can dial them when it has few neighbours. */
  learn(peers: readonly KnownPeer[]): void {
    if (this.#book.hear(peers)) this.#dialler.maintain()
  }

  /** Connects to a few more peers. Call it when the current neighbours lack something that this peer needs, such as a bundle. */
  search(): void {
    this.#dialler.search()
  }

  /** Returns random peers whose addresses are confirmed, so that this peer can tell others about them. */
  knownPeers(countMax: number): readonly KnownPeer[] {
    return this.#book.sample(countMax)
  }

  /**
   * Closes the connections to a peer and refuses new ones, by default for ten minutes. Each further ban of the same peer lasts twice as
   * long.
   */
  ban(peer: string, reason: string, forMs: number = banLimits.liarMs): void {
    this.#init.log.warn({ peer, reason }, 'banned a peer that broke a rule')
    this.#limiter.ban(peer, reason, forMs)
    this.#hangUp(peer)
  }

  #hangUp(peer: string): void {
    this.#node.hangUp(peerIdFromString(peer)).catch((thrown: unknown) => {
      this.#init.log.debug({ peer, cause: messageOf(thrown) }, 'could not close the connection')
    })
  }

  banned(): readonly BannedPeer[] {
    return this.#limiter.banned()
  }

  on(event: keyof OverlayEvents, listener: (peer: string) => void): () => void {
    const all = this.#listeners.get(event) ?? new Set()
    this.#listeners.set(event, all.add(listener))
    return () => all.delete(listener)
  }

  #listen(): void {
    this.#node.addEventListener('connection:open', ({ detail }) => this.#limiter.opened(detail))
    this.#node.addEventListener('peer:connect', ({ detail }) => this.#emit('connected', detail.toString()))
    this.#node.addEventListener('peer:disconnect', ({ detail }) => {
      this.#removeNeighbour(detail.toString())
      this.#emit('disconnected', detail.toString())
      forgetPeerLater(this.#node, detail, this.#init.log)
      this.#dialler.maintain()
    })
    this.#node.addEventListener('peer:identify', ({ detail }) => {
      // Other peers cannot dial a client, so do not store its addresses.
      if (!detail.protocols.includes(this.#init.peerProtocol)) return
      this.#book.meet(detail.peerId.toString(), detail.listenAddrs.map(String))
    })
  }

  #addNeighbour(peer: string): void {
    if (this.#neighbourIds.has(peer)) return
    this.#neighbourIds.add(peer)
    this.#book.reached(peer)
    this.#emit('neighbour', peer)
  }

  #removeNeighbour(peer: string): void {
    if (!this.#neighbourIds.delete(peer)) return
    this.#book.left(peer)
    if (this.#neighbourIds.size === 0) this.#aloneSinceMs = this.#now()
  }

  #emit(event: keyof OverlayEvents, peer: string): void {
    for (const listener of this.#listeners.get(event) ?? []) listener(peer)
  }

  async #save(): Promise<void> {
    try {
      await this.#init.store?.writeKnownPeers(this.#book.all())
    } catch (thrown) {
      // Ignore the error. Without stored addresses, the peer merely needs longer to find neighbours at its next start.
      this.#init.log.warn({ cause: messageOf(thrown) }, 'could not store the addresses of peers')
    }
  }
}

function boundedBy(signal: AbortSignal | undefined): AbortSignal {
  const timeout = AbortSignal.timeout(dialTimeoutMs)
  return signal === undefined ? timeout : AbortSignal.any([signal, timeout])
}
