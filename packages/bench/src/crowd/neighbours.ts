// A few emulated members have real connections to the real peer. On behalf of all members, these neighbours serve the real peer's syncs and
// roll calls. Three neighbours send each announcement, as a gossip mesh does. A fourth only listens, and so sees which announcements the
// peer has accepted.

import { isNewerAnnouncement } from '@instar/core'
import { invariant, type Announcement } from '@instar/formats'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { Connection, Stream } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import type { CrowdSyncHelloMessage, GossipNode, InstarInternalModules, LengthPrefixedStream } from './build-modules.js'
import type { EmulatedMember, PublishedAnnouncement } from './crowd.js'

export interface EmulatedNeighboursInit {
  readonly modules: InstarInternalModules
  readonly members: readonly EmulatedMember[]
  /** The first announcement of each member. */
  readonly published: readonly PublishedAnnouncement[]
  readonly realPeer: Announcement
  readonly address: string
}

interface Neighbour {
  readonly index: number
  readonly peer: string
  readonly node: GossipNode
  connection?: Connection
  rollCall?: { readonly stream: LengthPrefixedStream; readonly answeredAtMs: number } | undefined
}

const neighbourCount = 8
const senderCount = 3
const rollCallProtocol = '/instar/roll-call/1'
const rollCallMs = 20_000
const redialEveryMs = 2000
/** On average, a peer serves one sync in each minute. */
const syncEveryMs = 60_000
const timeoutMs = 120_000

/** The few emulated members that have real connections to the real peer. */
export class EmulatedNeighbours {
  /** The announcements of the real peer, in order. */
  readonly heard: Announcement[]
  /** Counters of messages, syncs and redials. `relayed` is the highest sequence number of a sent message that the real peer has forwarded. */
  readonly counts = { sent: 0, relayed: 0, syncs: 0, emptySyncs: 0, redials: 0 }
  readonly #init: EmulatedNeighboursInit
  readonly #topic: string
  readonly #neighbours: Neighbour[] = []
  readonly #roster = new Map<string, PublishedAnnouncement>()
  /** The sequence number of each sent message that the real peer has not forwarded yet. */
  readonly #unrelayed = new Map<string, number>()
  #timers: NodeJS.Timeout[] = []
  #realEnvelope: Uint8Array | undefined
  #realHello: CrowdSyncHelloMessage | undefined
  #digests: Record<'whole' | 'buckets', string[]> | undefined

  constructor(init: EmulatedNeighboursInit) {
    this.#init = init
    this.#topic = init.modules.announcementTopicName(init.realPeer.network)
    this.heard = [init.realPeer]
    for (const each of init.published) this.#record(each)
  }

  /** The newest announcement of the real peer. */
  get real(): Announcement {
    return this.heard.at(-1) as Announcement
  }

  get unrelayedCount(): number {
    return this.#unrelayed.size
  }

  /** Whether the listening neighbour has the real peer in its gossip mesh, and so receives its messages. */
  get isListening(): boolean {
    return this.#neighbours[senderCount]?.node.services.pubsub.getMeshPeers(this.#topic).length === 1
  }

  async connect(): Promise<void> {
    for (const member of this.#init.members.slice(0, neighbourCount)) await this.#startNeighbour(member)
    // A starting or overloaded peer may refuse a dial or a sync. The timers below retry both.
    const dial = () => this.#dial().catch(() => undefined)
    await dial()
    this.#timers = [
      setInterval(() => void dial(), redialEveryMs),
      setInterval(() => void this.exchangeHellos().catch(() => undefined), syncEveryMs)
    ]
  }

  async disconnect(): Promise<void> {
    this.#timers.forEach(clearInterval)
    await Promise.all(this.#neighbours.splice(0).map(async ({ node }) => node.stop()))
  }

  /** Gossips an announcement to the real peer, and also offers it in all later syncs. */
  send(published: PublishedAnnouncement): void {
    this.#record(published)
    this.#unrelayed.set(toMessageKey(published.message), ++this.counts.sent)
    const senders = this.#neighbours.slice(0, senderCount)
    // Rotate the order of the senders, so that each is the first equally often.
    this.#gossip([...senders.splice(this.counts.sent % senderCount), ...senders], published.message)
  }

  /** Gossips an announcement of a member that the real peer does not know, which makes the real peer start a sync. */
  async triggerSync(): Promise<void> {
    const { modules, published } = this.#init
    const key = await generateKeyPair('Ed25519')
    const statement = { ...(published[0] as PublishedAnnouncement).statement, peer: key.publicKey.toString() }
    const envelope = await modules.sealAnnouncement(statement, key)
    this.#gossip(this.#neighbours.slice(0, 1), modules.shortenEnvelope(envelope, envelope))
  }

  /** Begins a sync with the real peer, and returns the hello message with which that peer responds. */
  async exchangeHellos(): Promise<CrowdSyncHelloMessage> {
    const { modules } = this.#init
    const neighbour = this.#neighbours.findLast(({ connection }) => connection?.status === 'open')
    if (neighbour?.connection === undefined) throw new Error('the peer has closed all connections')
    const stream = await neighbour.connection.newStream(modules.syncProtocol)
    const frames = new modules.SyncMessageStream(stream, timeoutMs, AbortSignal.timeout(timeoutMs))
    try {
      await frames.send(this.#createHello(neighbour, this.#computeDigests().whole))
      return this.#receiveHello(await frames.receive())
    } finally {
      frames.close()
    }
  }

  async #startNeighbour({ identity, peer }: EmulatedMember): Promise<void> {
    const { modules } = this.#init
    const options = { listen: [], topics: [this.#topic], sameMachine: true, connectionGater: {}, links: true }
    const node = await modules.createNode({ ...options, identity })
    const neighbour = { index: this.#neighbours.length, peer, node }
    this.#neighbours.push(neighbour)
    const { pubsub } = node.services
    pubsub.handleIHave = () => []
    pubsub.handleReceivedMessage = (_, { data }) => {
      if (neighbour.index === senderCount) this.#receiveGossip(data)
      return Promise.resolve()
    }
    await node.handle(modules.syncProtocol, stream => this.#serveSync(neighbour, stream))
    await node.handle(rollCallProtocol, (stream, connection) => this.#serveRollCalls(neighbour, stream, connection))
    await node.start()
    if (neighbour.index <= senderCount) pubsub.subscribe(this.#topic)
  }

  async #dial(): Promise<void> {
    for (const neighbour of this.#neighbours.filter(({ connection }) => connection?.status !== 'open')) {
      if (neighbour.connection !== undefined) this.counts.redials++
      neighbour.rollCall = undefined
      const signal = AbortSignal.timeout(timeoutMs)
      neighbour.connection = await neighbour.node.dial(multiaddr(this.#init.address), { signal })
    }
  }

  #record(published: PublishedAnnouncement): void {
    const entry = { ...published, silentMs: 0, receivedAtMs: Date.now(), admission: { by: 'certificate' } }
    this.#roster.set(published.statement.peer, entry)
    this.#digests = undefined
  }

  #gossip(senders: readonly Neighbour[], data: Uint8Array): void {
    const topic = this.#topic
    for (const { node } of senders)
      node.services.pubsub.sendRpc(this.real.peer, { subscriptions: [], messages: [{ topic, data }] })
  }

  #receiveGossip(plain: Uint8Array): void {
    const { modules } = this.#init
    const tag = toMessageKey(plain)
    this.counts.relayed = Math.max(this.counts.relayed, this.#unrelayed.get(tag) ?? 0)
    if (!this.#unrelayed.delete(tag) && modules.claimedSignerOf(plain) === this.real.peer)
      this.#recordRealAnnouncement(modules.completeEnvelope(plain, () => this.#realEnvelope))
  }

  #recordRealAnnouncement(envelope: Uint8Array | undefined): void {
    const statement = envelope && this.#init.modules.readStoredAnnouncement(envelope)
    if (statement?.peer !== this.real.peer) return
    this.#realEnvelope = envelope
    if (!isNewerAnnouncement(statement, this.real)) return
    this.heard.push(statement)
    this.#digests = undefined
  }

  #computeDigests(): Record<'whole' | 'buckets', string[]> {
    if (this.#digests !== undefined) return this.#digests
    const { modules } = this.#init
    const stamps = [...this.#roster.values(), { statement: this.real, silentMs: 0 }].map(each =>
      modules.toRosterStamp(each)
    )
    const buckets = modules.computeRosterDigest(stamps, modules.computeRosterBucketCount(stamps.length))
    return (this.#digests = { whole: modules.computeRosterDigest(stamps, 1), buckets })
  }

  #receiveHello(message: object | undefined): CrowdSyncHelloMessage {
    if (message === undefined) throw new Error('the peer has ended a sync without a hello')
    this.#realHello = message as CrowdSyncHelloMessage
    this.#recordRealAnnouncement(this.#realHello.announcements[0])
    return this.#realHello
  }

  /**
   * Builds the hello message with which a neighbour begins a sync. Emulated members have no trust documents, so they claim to have the same
   * newest documents as the real peer.
   */
  #createHello({ peer }: Neighbour, digest: readonly string[]): object {
    invariant(this.#realHello !== undefined, 'the real peer syncs first')
    const announcements = [this.#roster.get(peer)?.envelope]
    return { ...this.#realHello, clockMs: Date.now(), peers: [], known: [], certificates: [], digest, announcements }
  }

  async #serveSync(neighbour: Neighbour, stream: Stream): Promise<void> {
    const { modules } = this.#init
    const frames = new modules.SyncMessageStream(stream, timeoutMs, AbortSignal.timeout(timeoutMs))
    const [hash] = this.#receiveHello(await frames.receive()).digest
    const differs = hash !== this.#computeDigests().whole[0]
    await frames.send(this.#createHello(neighbour, differs ? this.#computeDigests().buckets : []))
    let sentCount = 0
    for (let request = await frames.receive(); request?.type === 'compare'; request = await frames.receive()) {
      const response = modules.buildRosterCompareResponse(
        { passedOn: () => [...this.#roster.values()] },
        request,
        this.real.peer
      )
      sentCount += response.announcements.length
      await frames.send(response)
    }
    this.counts.syncs++
    if (sentCount === 0) this.counts.emptySyncs++
    frames.close()
  }

  /**
   * Responds to the real peer's roll calls. As in a real network, each member's name crosses each connection once. So half of the
   * neighbours send all names to the real peer, and the other half receive the names from it.
   */
  async #serveRollCalls(neighbour: Neighbour, inbound: Stream, connection: Connection): Promise<void> {
    const { modules } = this.#init
    const frames = modules.lpStream(inbound)
    // The loop ends when the stream closes, because `read` then throws.
    for (;;) {
      const asks = modules.decodeRollCall((await frames.read()).subarray()).value?.asks === true
      if (!asks || Date.now() - (neighbour.rollCall?.answeredAtMs ?? 0) < rollCallMs) continue
      const stream = neighbour.rollCall?.stream ?? modules.lpStream(await connection.newStream(rollCallProtocol))
      neighbour.rollCall = { stream, answeredAtMs: Date.now() }
      const peers = neighbour.index % 2 === 0 ? [...this.#roster.keys()] : [neighbour.peer]
      const present = peers.map(peer => peer.slice(-modules.shortNameLength))
      await stream.write(modules.encodeRollCall({ asks: true, present, ageMs: 0 }))
    }
  }
}

/** Returns a key that identifies a gossip message: its last bytes, which belong to the signature. */
function toMessageKey(message: Uint8Array): string {
  return Buffer.from(message.subarray(-12)).toString('latin1')
}
