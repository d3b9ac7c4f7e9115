// All code that relies on the internals of libp2p and its modules: it reads private fields, overwrites methods, or uses inner components.
// Most functions do nothing if their private field is missing, so a peer keeps running with an unexpected version. private-fields.test.ts
// fails in that case.

import { Socket } from 'node:net'
import { invariant } from '@instar/formats'
import { circuitRelayTransport, type CircuitRelayTransportComponents } from '@libp2p/circuit-relay-v2'
import {
  serviceDependencies,
  type Connection,
  type ConnectionEncrypter,
  type MessageStream,
  type PeerId,
  type Stream,
  type StreamHandler,
  type StreamMuxer,
  type StreamMuxerFactory,
  type Transport
} from '@libp2p/interface'

type Wrap<T> = (original: T) => T
type Components = CircuitRelayTransportComponents

/** Replaces the `send` of a connection. The layer above, Noise or Yamux, writes all its bytes through that method. */
export function wrapSend(connection: MessageStream, wrap: Wrap<MessageStream['send']>): MessageStream {
  connection.send = wrap(connection.send.bind(connection))
  return connection
}

/**
 * Wraps the handshakes of an encrypter. `before` wraps each raw connection before its handshake, and `after` wraps the resulting encrypted
 * connection.
 */
export function wrapHandshakes(
  encrypter: ConnectionEncrypter,
  before: Wrap<MessageStream>,
  after: Wrap<MessageStream>
): ConnectionEncrypter {
  for (const direction of ['secureInbound', 'secureOutbound'] as const) {
    const secure = encrypter[direction].bind(encrypter)
    encrypter[direction] = async (connection, options) => {
      const secured = await secure(before(connection), options)
      return { ...secured, connection: after(secured.connection) }
    }
  }
  return encrypter
}

/** Replaces the function with which a factory creates the muxer of each connection. */
export function wrapMuxers(
  factory: StreamMuxerFactory,
  wrap: Wrap<StreamMuxerFactory['createStreamMuxer']>
): StreamMuxerFactory {
  factory.createStreamMuxer = wrap(factory.createStreamMuxer.bind(factory))
  return factory
}

/** Returns a copy of libp2p's components whose registrar wraps each stream handler that a module registers. */
export function wrapStreamHandlers<T extends Pick<Components, 'registrar'>>(
  components: T,
  wrap: Wrap<StreamHandler>
): T {
  const registrar = Object.create(components.registrar) as Components['registrar']
  registrar.handle = (protocol, handler, options) => components.registrar.handle(protocol, wrap(handler), options)
  return Object.create(components, { registrar: { value: registrar } }) as T
}

/** Creates libp2p's circuit relay transport, without relay discovery and without automatic relay reservations. */
export function createPassiveRelayTransport(components: Components): Transport {
  // Disable `listen`. The transport does not know this peer's relay reservations, so it would otherwise make a reservation of its own when
  // the first relayed connection arrives.
  const transportManager = { value: { listen: () => Promise.resolve() } }
  const discoveryFilter = { has: () => true, add: () => undefined, remove: () => undefined }
  const transport = circuitRelayTransport({ discoveryFilter })(
    Object.create(components, { transportManager }) as Components
  )
  // Drop the dependency on the service `identify`, which only relay discovery needs.
  return Object.defineProperty(transport, serviceDependencies, { value: [] })
}

/** A libp2p service that lists the addresses on which the node listens, including those that libp2p has not confirmed. */
export function createListenAddressService({ transportManager }: Pick<Components, 'transportManager'>): {
  addresses(): string[]
} {
  return { addresses: () => transportManager.getAddrs().map(String) }
}

/** Returns the socket of a TCP connection. A relayed connection has none. */
export function socketOf(connection: MessageStream): Socket | undefined {
  const { socket } = connection as { readonly socket?: unknown }
  return socket instanceof Socket ? socket : undefined
}

/** Calls the listener whenever bytes arrive on a connection, even if they complete no message. Returns a function that removes the listener. */
export function onReceivedBytes(
  connection: Connection & { readonly maConn?: MessageStream },
  listener: (event: { readonly data: { readonly byteLength: number } }) => void
): () => void {
  connection.maConn?.addEventListener('message', listener)
  return () => connection.maConn?.removeEventListener('message', listener)
}

interface Yamux {
  readonly activePing?: unknown
  ping?(): Promise<unknown>
}

/**
 * Sends a Yamux ping frame, and resolves when the pong arrives. Returns undefined while an earlier ping has no pong yet. There is no
 * timeout, because Yamux closes the connection if it receives the pong for a cancelled ping.
 */
export function maybeSendYamuxPing({ muxer }: Connection & { readonly muxer?: Yamux }): Promise<unknown> | undefined {
  return muxer?.activePing === undefined ? muxer?.ping?.() : undefined
}

type Decode = (pieces: Uint8Array | Iterable<Uint8Array>) => Generator<Uint8Array>

interface NoiseDecoder {
  readonly buffer?: { readonly byteLength: number; subarray(): Uint8Array }
  decode?: Decode
}

/** Replaces the function with which a Noise connection splits received bytes into packets. */
export function replacePacketDecoder(secured: MessageStream, decode: Decode): void {
  const { decoder } = secured as { readonly decoder?: NoiseDecoder }
  if (decoder?.decode === undefined || decoder.buffer === undefined) return
  const { buffer } = decoder
  let begun = false
  decoder.decode = function* (pieces) {
    // The start of a packet may have arrived together with the handshake. The original decoder has then buffered those bytes.
    if (!begun && buffer.byteLength > 0) yield* decode(buffer.subarray())
    begun = true
    yield* decode(pieces)
  }
}

interface YamuxStream extends Stream {
  onData?: (data: { readonly byteLength: number }) => void
  maxStreamWindowSize?: number
}

/** Creates a filter for each stream that the other end opens. The stream buffers received bytes only if its filter returns true. */
export function filterInboundData(
  muxer: StreamMuxer & { onRemoteStream?: (stream: YamuxStream) => void },
  createFilter: (stream: Stream) => (bytes: number) => boolean
): void {
  const open = muxer.onRemoteStream?.bind(muxer)
  muxer.onRemoteStream = stream => {
    const take = stream.onData?.bind(stream)
    const accepts = createFilter(stream)
    stream.onData = data => {
      if (accepts(data.byteLength)) take?.(data)
    }
    open?.(stream)
  }
}

/** Limits the flow-control window of one stream: the bytes that the other end can still send after the stream has paused. */
export function limitStreamWindow(stream: YamuxStream, bytesMax: number): void {
  if (stream.maxStreamWindowSize !== undefined)
    stream.maxStreamWindowSize = Math.min(stream.maxStreamWindowSize, bytesMax)
}

interface Gossipsub {
  readonly seenCache?: { readonly entries?: Map<string, unknown> }
  readonly score?: { readonly deliveryRecords?: { ensureRecord: () => unknown } }
  getScore?(peer: string): number
  emitGossip?: (peers: unknown) => void
  /** The IHAVE offers of message ids that gossipsub will attach to its next frame, by neighbour. */
  readonly gossip?: Map<string, unknown>
  sendRpc?: (peer: string, frame: GossipFrame) => boolean
  handleReceivedRpc?: (peer: PeerId, frame: GossipFrame) => Promise<void>
  pipePeerReadStream?: (peer: PeerId, input: GossipInboundStream) => Promise<void>
  readonly protocols?: string[]
  readonly streamsOutbound?: ReadonlyMap<string, GossipOutboundStream>
  readonly allowedTopics?: ReadonlySet<string>
  acceptFrom?(peer: string): boolean
}

/** One frame of the gossipsub protocol, which calls it an RPC. */
export interface GossipFrame {
  readonly subscriptions: readonly unknown[]
  readonly messages: ReadonlyArray<{ readonly topic: string; readonly data?: Uint8Array }>
  readonly control?: Partial<Record<'graft' | 'prune' | 'iwant', readonly unknown[]>> & {
    readonly ihave?: ReadonlyArray<{ readonly messageIDs: readonly Uint8Array[] }>
  }
}

/** The stream on which gossipsub sends its frames to one neighbour. */
export interface GossipOutboundStream {
  readonly rawStream: Pick<Stream, 'writableNeedsDrain' | 'writeStatus'>
  push: (frame: Uint8Array) => void
}

interface GossipInboundStream {
  readonly rawStream: Stream
  source: AsyncIterable<{ subarray(): Uint8Array }>
}

/** Hooks between gossipsub and its libp2p streams, which can encode, delay or filter its frames. */
export interface GossipLayer {
  /** The id of the libp2p protocol that replaces gossipsub's standard protocols. Each frame passes through the encoder and the decoder. */
  readonly protocol: string
  createEncoder(): (frame: Uint8Array) => Uint8Array
  /** Creates the decoder for one inbound stream. If the decoder throws, that stream is reset. */
  createDecoder(): (bytes: Uint8Array) => Uint8Array
  /**
   * Creates the `FrameLink` for one neighbour. It is called once for each outbound stream. The link sends all frames to that neighbour,
   * and is notified of all frames from that neighbour.
   */
  createLink(stream: GossipOutboundStream['rawStream'], send: (frame: GossipFrame) => boolean): FrameLink
  /** Returns the id of a message, in the same form as the result of gossipsub's `msgIdToStrFn`. */
  identify(message: GossipFrame['messages'][number]): string
}

interface FrameLink {
  send(frame: GossipFrame): boolean
  noteReceived(frame: GossipFrame): void
}

/** Installs a layer between gossipsub and its streams. Call it before gossipsub starts. Throws if a private field of gossipsub is missing. */
export function addGossipLayer(pubsub: object, layer: GossipLayer): void {
  const gossipsub: Gossipsub = pubsub
  const { protocols, streamsOutbound, allowedTopics } = gossipsub
  const send = gossipsub.sendRpc?.bind(pubsub)
  const handle = gossipsub.handleReceivedRpc?.bind(pubsub)
  const read = gossipsub.pipePeerReadStream?.bind(pubsub)
  invariant(!!(protocols && streamsOutbound && send && handle && read), 'gossipsub has the fields that a layer needs')
  protocols.splice(0, protocols.length, layer.protocol)
  const links = new WeakMap<GossipOutboundStream, FrameLink>()
  const findLink = (peer: string): FrameLink | undefined => {
    const output = streamsOutbound.get(peer)
    if (output === undefined || links.has(output)) return output && links.get(output)
    const [push, encode] = [output.push.bind(output), layer.createEncoder()]
    output.push = frame => push(encode(frame))
    const link = layer.createLink(output.rawStream, frame => streamsOutbound.get(peer) === output && send(peer, frame))
    links.set(output, link)
    return link
  }
  gossipsub.sendRpc = (peer, frame) => findLink(peer)?.send(frame) ?? false
  gossipsub.handleReceivedRpc = async (peer, received) => {
    // Gossipsub drops messages from unaccepted senders, empty messages and messages on unknown topics, without lowering the sender's score.
    // Drop these messages here already, so that they cost no hashing.
    if (gossipsub.acceptFrom?.(peer.toString()) === false) return
    const allowed = received.messages.filter(each => !!each.data?.length && allowedTopics?.has(each.topic) !== false)
    const frame = { ...received, messages: allowed }
    findLink(peer.toString())?.noteReceived(frame)
    // Most received messages are duplicates. Drop them here, because gossipsub would detect them only after several asynchronous steps.
    const messages = frame.messages.filter(each => gossipsub.seenCache?.entries?.has(layer.identify(each)) !== true)
    return handle(peer, { ...frame, messages })
  }
  gossipsub.pipePeerReadStream = (peer, input) => {
    input.source = decodeFrames({ ...input }, layer.createDecoder())
    return read(peer, input)
  }
}

async function* decodeFrames({ source, rawStream }: GossipInboundStream, decode: Wrap<Uint8Array>) {
  try {
    for await (const bytes of source) yield decode(bytes.subarray())
  } catch (thrown) {
    rawStream.abort(thrown as Error)
    throw thrown
  }
}

/**
 * Removes a message from gossipsub's cache of seen messages, so that gossipsub validates the next duplicate again. `id` is the message id
 * as gossipsub's `msgIdToStrFn` returns it.
 */
export function evictSeenGossipMessage(pubsub: object, id: string): void {
  const { seenCache }: Gossipsub = pubsub
  seenCache?.entries?.delete(id)
}

/**
 * Stops gossipsub from recording which peers have sent each message. Such a record takes 500 bytes, and is kept for two minutes. Without
 * the records, a message affects only the score of the peer that delivered it first.
 */
export function disableGossipDeliveryRecords(pubsub: object): void {
  const records = (pubsub as Gossipsub).score?.deliveryRecords
  if (records !== undefined) records.ensureRecord = () => ({ status: 0, peers: new Set() })
}

/** Returns the gossipsub peer score of a neighbour. */
export function gossipScoreOf(pubsub: object, peer: string): number {
  return (pubsub as Gossipsub).getScore?.(peer) ?? 0
}

/** Lets gossipsub offer its recent messages (IHAVE) to neighbours outside the mesh only at heartbeats at which `isDue` returns true. */
export function throttleIHaveMessages(pubsub: object, isDue: () => boolean): void {
  const gossipsub: Gossipsub = pubsub
  const offer = gossipsub.emitGossip?.bind(pubsub)
  gossipsub.emitGossip = peers => {
    if (isDue()) offer?.(peers)
  }
}

/**
 * Makes gossipsub send messages and IHAVE offers only to the neighbours that the predicate accepts. Other neighbours still get
 * subscriptions, IWANT requests and mesh changes, so gossip flows as soon as they are accepted. Throws if a private field of gossipsub is
 * missing.
 */
export function restrictGossipRecipients(pubsub: object, mayReceive: (peer: string) => boolean): void {
  const gossipsub: Gossipsub = pubsub
  const send = gossipsub.sendRpc?.bind(pubsub)
  const offers = gossipsub.gossip
  invariant(send !== undefined && offers !== undefined, 'gossipsub sends all frames through `sendRpc`')
  gossipsub.sendRpc = (peer, frame) => {
    if (mayReceive(peer)) return send(peer, frame)
    offers.delete(peer)
    const { subscriptions, control: { graft = [], prune = [], iwant = [] } = {} } = frame
    const control = { graft, prune, iwant, ihave: [], idontwant: [] }
    const isEmpty = subscriptions.length + graft.length + prune.length + iwant.length === 0
    return !isEmpty && send(peer, { subscriptions, messages: [], control })
  }
}
