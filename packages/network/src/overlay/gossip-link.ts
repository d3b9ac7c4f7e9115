// A link is the layer between gossipsub and the stream to one neighbour. Gossipsub still sees single messages, with their ids, IHAVE offers
// and peer scores.
//
// - An idle link sends each message immediately. A busy link sends a batch at least four times a second, with failure reports first.
// - The link leaves out messages and offers that the neighbour has itself sent or offered.
// - If the neighbour reads slowly, the backlog queues here and not in the stream. So a halt or a failure report can overtake the backlog.
// - The frames to a neighbour are compressed as one stream.

import { hash } from 'node:crypto'
import { TokenBucket } from '@instar/formats'
import { addGossipLayer, type GossipFrame, type GossipOutboundStream } from '@instar/rpc'
import { createGossipFrameDecoder, createGossipFrameEncoder } from './compression.js'
import { gossipLimits } from './limits.js'

/** The libp2p protocol id of Instar's variant of gossipsub, which compresses its frames. */
export const gossipLinkProtocol = '/instar/gossip/1'

/**
 * The priority with which a gossip message is sent and validated:
 * - `immediate`: trust documents, such as a halt, and this peer's own announcements. They are never batched.
 * - `report`: another member's new failure or inconclusive result.
 * - `routine`: all other announcements.
 */
export type GossipPriority = 'immediate' | 'report' | 'routine'

interface Message {
  readonly topic: string
  readonly data: Uint8Array
}

interface MessageMetadata {
  id?: string
  priority?: GossipPriority
}

/**
 * Message ids are short, because gossipsub's IHAVE offers are lists of ids. The length is still safe: to suppress another peer's message,
 * an attacker would have to forge a message with the same 96-bit id.
 */
const messageIdBytes = 12
const batchEveryMs = 250
/** The number of frames that a link can send in a burst before it starts batching. A small network never exceeds it. */
const frameBurstMax = 16
/** The size limit of a batch, which is sent as soon as it is full. The receiver parses all received bytes without yielding to other work. */
const batchBytesMax = 64 * 1024
/** A link tracks which message ids its neighbour already has. It keeps at least this many of the newest ids, and at most twice as many. */
const knownIdsMin = 2048

/**
 * The key under which a message's byte array stores its metadata, which is faster than a `WeakMap`. This works because gossipsub passes the
 * same array to the validator and to each link.
 */
const metadataKey = Symbol('notes')

/**
 * Makes gossipsub speak {@link gossipLinkProtocol}. Call it before gossipsub starts.
 * @param isBatched whether each neighbour gets its frames through a {@link GossipLink}. If not, each frame leaves at once, and unchanged
 */
export function installGossipLinks(pubsub: object, isBatched: boolean): void {
  addGossipLayer(pubsub, {
    protocol: gossipLinkProtocol,
    createEncoder: createGossipFrameEncoder,
    createDecoder: () => createGossipFrameDecoder(gossipLimits.rpcBytesMax),
    createLink: (stream, send) => (isBatched ? new GossipLink(stream, send) : { send, noteReceived: () => undefined }),
    identify: ({ topic, data = new Uint8Array() }) => computeGossipMessageId(topic, data)
  })
}

/** Sets the priority with which links send a message. The default is `routine`. */
export function setGossipPriority(data: Uint8Array, priority: GossipPriority): void {
  metadataOf(data).priority = priority
}

/** Computes the gossipsub id of an uncompressed message, as a Latin-1 string. */
export function computeGossipMessageId(topic: string, data: Uint8Array): string {
  const compute = () => hash('sha256', Buffer.concat([Buffer.from(`${topic}\0`), data]), 'binary')
  return (metadataOf(data).id ??= compute().slice(0, messageIdBytes))
}

/**
 * Computes a message's gossipsub id as bytes. The bytes are copied out of Node's shared buffer pool. gossipsub keeps ids for seconds, and
 * each id would otherwise keep a whole block of that pool in memory.
 */
export function computeGossipMessageIdBytes({ topic, data }: Message): Uint8Array {
  return new Uint8Array(Buffer.from(computeGossipMessageId(topic, data), 'latin1'))
}

/** Converts a message id from an IHAVE or IWANT to the string form of {@link computeGossipMessageId}. */
export function gossipMessageIdToString(id: Uint8Array): string {
  return Buffer.from(id).toString('latin1', 0, messageIdBytes)
}

/** Queues and batches the outgoing gossip for one neighbour. It lives as long as its stream. */
export class GossipLink {
  readonly #stream: GossipOutboundStream['rawStream']
  readonly #send: (frame: GossipFrame) => boolean
  readonly #frames = new TokenBucket(1000 / batchEveryMs, frameBurstMax, performance.now())
  readonly #queues = { report: [] as Message[], routine: [] as Message[] }
  #queuedBytes = 0
  #known = { newer: new Set<string>(), older: new Set<string>() }
  #timer: NodeJS.Timeout | undefined

  constructor(stream: GossipOutboundStream['rawStream'], send: (frame: GossipFrame) => boolean) {
    this.#stream = stream
    this.#send = send
  }

  /**
   * Sends a frame's subscriptions and control messages immediately, and sends or queues its messages by priority. Returns false if the
   * stream refuses the frame.
   */
  send({ subscriptions, messages, control }: GossipFrame): boolean {
    const immediate: Message[] = []
    for (const { topic, data = new Uint8Array() } of messages) {
      const { priority = 'routine' } = metadataOf(data)
      if (priority === 'immediate') immediate.push({ topic, data })
      else this.#enqueue({ topic, data }, priority)
    }
    const needed = control && this.#withoutKnownOffers(control)
    const isEmpty = subscriptions.length + immediate.length === 0 && needed === undefined
    const isSent = isEmpty || this.#send({ subscriptions, messages: immediate, ...(needed && { control: needed }) })
    if (this.#timer === undefined) this.#maybeSendBatches()
    else if (this.#queuedBytes >= batchBytesMax && !this.#stream.writableNeedsDrain) this.#sendBatch()
    return isSent
  }

  /** Records which messages the neighbour has, according to a frame from it. */
  noteReceived({ messages, control }: GossipFrame): void {
    for (const { topic, data } of messages) if (data !== undefined) this.#addKnown(computeGossipMessageId(topic, data))
    for (const { messageIDs } of control?.ihave ?? [])
      for (const id of messageIDs) this.#addKnown(gossipMessageIdToString(id))
  }

  #enqueue(message: Message, priority: 'report' | 'routine'): void {
    if (this.#isKnown(computeGossipMessageId(message.topic, message.data))) return
    const { report, routine } = this.#queues
    this.#queues[priority].push(message)
    this.#queuedBytes += message.data.length
    while (this.#queuedBytes > gossipLimits.unsentBytesMax)
      this.#queuedBytes -= (routine.shift() ?? report.pop())?.data.length ?? 0
  }

  #maybeSendBatches(): void {
    this.#timer = undefined
    if (this.#queuedBytes === 0 || this.#stream.writeStatus !== 'writable') return
    if (this.#frames.take(1, performance.now()))
      while (this.#queuedBytes > 0 && !this.#stream.writableNeedsDrain) this.#sendBatch()
    if (this.#queuedBytes > 0) this.#timer = setTimeout(() => this.#maybeSendBatches(), batchEveryMs).unref()
  }

  #sendBatch(): void {
    const { report, routine } = this.#queues
    const messages: Message[] = []
    for (const leftBytes = this.#queuedBytes - batchBytesMax; this.#queuedBytes > leftBytes;) {
      const message = report.shift() ?? routine.shift()
      if (message === undefined) break
      this.#queuedBytes -= message.data.length
      if (!this.#isKnown(computeGossipMessageId(message.topic, message.data))) messages.push(message)
    }
    if (messages.length > 0) this.#send({ subscriptions: [], messages })
  }

  /** Removes the ids that the neighbour already has from the IHAVE offers. Returns undefined if no control message is left. */
  #withoutKnownOffers(control: NonNullable<GossipFrame['control']>): GossipFrame['control'] {
    const ihave = (control.ihave ?? [])
      .map(offer => ({
        ...offer,
        messageIDs: offer.messageIDs.filter(id => !this.#isKnown(gossipMessageIdToString(id)))
      }))
      .filter(offer => offer.messageIDs.length > 0)
    const needed = { ...control, ihave }
    return Object.values(needed).some(list => list.length > 0) ? needed : undefined
  }

  #isKnown(id: string): boolean {
    return this.#known.newer.has(id) || this.#known.older.has(id)
  }

  #addKnown(id: string): void {
    if (this.#known.newer.size >= knownIdsMin) this.#known = { newer: new Set(), older: this.#known.newer }
    this.#known.newer.add(id)
  }
}

function metadataOf(data: Uint8Array & { [metadataKey]?: MessageMetadata }): MessageMetadata {
  return (data[metadataKey] ??= {})
}
