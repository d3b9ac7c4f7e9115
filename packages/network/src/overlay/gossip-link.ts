// A link lies between gossipsub and the stream to one neighbour. Gossipsub still sees single messages, with their ids, offers and scores.
//
// - A quiet link sends each message at once. A busy link sends a batch at least four times a second, with failure reports first.
// - The link leaves out messages and offers that the neighbour has itself sent or offered.
// - If the neighbour reads slowly, the backlog waits here and not in the stream. So a halt or a failure report can pass it.
// - Frames to a neighbour with `linkProtocol` are compressed as one stream. Instar 0.4.0 gets each message compressed by itself.

import { hash } from 'node:crypto'
import { TokenBucket } from '@instar/core'
import { addGossipLayer, type GossipFrame, type GossipOutput } from '@instar/rpc'
import { compress, createFrameDecoder, createFrameEncoder, decompress } from './compression.js'
import { gossipLimits } from './limits.js'

/** Gossipsub with compressed frames. */
export const linkProtocol = '/instar/gossip/1'

/**
 * - `immediate`: trust documents, such as a halt, and this peer's own announcements. They wait for no batch.
 * - `report`: another member's new failure or inconclusive result.
 * - `routine`: all other announcements.
 */
export type GossipPriority = 'immediate' | 'report' | 'routine'

interface Message {
  readonly topic: string
  readonly data: Uint8Array
}

interface MessageNotes {
  id?: string
  priority?: GossipPriority
  /** The form for Instar 0.4.0. */
  compressed?: Uint8Array
}

/** Offers consist of ids, so ids are short. To hide a message of another peer, an attacker would have to match all 96 bits. */
const messageIdBytes = 12
const batchEveryMs = 250
/** A small network never sends more frames than this in a row, so it waits for no batch. */
const framesAtOnce = 16
/** The receiver parses all that has arrived without a break. So a full batch does not wait for more. */
const batchBytesMax = 64 * 1024
/** A link remembers at least this many of the ids that its neighbour has, and at most twice as many. */
const knownIdsMin = 2048

/** Gossipsub passes the same array to the validator and to each link. So the array carries the notes, which is faster than a `WeakMap`. */
const notes = Symbol('notes')

/** Puts a {@link GossipLink} before each neighbour. Call it before the start. */
export function useLinks(pubsub: object): void {
  addGossipLayer(pubsub, {
    protocol: linkProtocol,
    createEncoder: createFrameEncoder,
    createDecoder: () => createFrameDecoder(gossipLimits.rpcBytesMax),
    createLink: (stream, send) => new GossipLink(stream, send),
    identify: ({ topic, data = new Uint8Array() }) => toMessageId(topic, data),
    convertReceived: toPlain
  })
}

/** Sets the priority with which links send a message. The default is `routine`. */
export function setPriority(data: Uint8Array, priority: GossipPriority): void {
  notesOn(data).priority = priority
}

/** Returns the id of a plain message, with one character for each byte. */
export function toMessageId(topic: string, data: Uint8Array): string {
  const compute = () => hash('sha256', Buffer.concat([Buffer.from(`${topic}\0`), data]), 'binary')
  return (notesOn(data).id ??= compute().slice(0, messageIdBytes))
}

/** Returns the id as bytes. Gossipsub keeps them for seconds, so they must not lie in Node's shared pool of buffers. */
export function toMessageIdBytes({ topic, data }: Message): Uint8Array {
  return new Uint8Array(Buffer.from(toMessageId(topic, data), 'latin1'))
}

/** Converts an id in an offer or a request to the form of {@link toMessageId}. */
export function toIdText(id: Uint8Array): string {
  return Buffer.from(id).toString('latin1', 0, messageIdBytes)
}

/** The outgoing gossip for one neighbour. It ends with its stream. */
export class GossipLink {
  readonly #stream: GossipOutput['rawStream']
  readonly #send: (frame: GossipFrame) => boolean
  readonly #frames = new TokenBucket(1000 / batchEveryMs, framesAtOnce, performance.now())
  readonly #queues = { report: [] as Message[], routine: [] as Message[] }
  #queuedBytes = 0
  #known = { newer: new Set<string>(), older: new Set<string>() }
  #timer: NodeJS.Timeout | undefined

  constructor(stream: GossipOutput['rawStream'], send: (frame: GossipFrame) => boolean) {
    this.#stream = stream
    this.#send = send
  }

  /** Sends a frame's subscriptions and controls at once, and its messages by their priority. Returns false if the stream refuses them. */
  send({ subscriptions, messages, control }: GossipFrame): boolean {
    const immediate: Message[] = []
    for (const { topic, data = new Uint8Array() } of messages) {
      const { priority = 'routine' } = notesOn(data)
      if (priority === 'immediate') immediate.push(this.#toWire({ topic, data }))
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
    for (const { topic, data } of messages) if (data !== undefined) this.#addKnown(toMessageId(topic, data))
    for (const { messageIDs } of control?.ihave ?? []) for (const id of messageIDs) this.#addKnown(toIdText(id))
  }

  #enqueue(message: Message, priority: 'report' | 'routine'): void {
    if (this.#isKnown(toMessageId(message.topic, message.data))) return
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
      if (!this.#isKnown(toMessageId(message.topic, message.data))) messages.push(this.#toWire(message))
    }
    if (messages.length > 0) this.#send({ subscriptions: [], messages })
  }

  /** Returns undefined if no control is left. */
  #withoutKnownOffers(control: NonNullable<GossipFrame['control']>): GossipFrame['control'] {
    const ihave = (control.ihave ?? [])
      .map(offer => ({ ...offer, messageIDs: offer.messageIDs.filter(id => !this.#isKnown(toIdText(id))) }))
      .filter(offer => offer.messageIDs.length > 0)
    const needed = { ...control, ihave }
    return Object.values(needed).some(list => list.length > 0) ? needed : undefined
  }

  #toWire({ topic, data }: Message): Message {
    if (this.#stream.protocol === linkProtocol) return { topic, data }
    return { topic, data: (notesOn(data).compressed ??= compress(data, gossipLimits.messageBytesMax)) }
  }

  #isKnown(id: string): boolean {
    return this.#known.newer.has(id) || this.#known.older.has(id)
  }

  #addKnown(id: string): void {
    if (this.#known.newer.size >= knownIdsMin) this.#known = { newer: new Set(), older: this.#known.newer }
    this.#known.newer.add(id)
  }
}

function toPlain(message: GossipFrame['messages'][number]): GossipFrame['messages'][number] {
  const received = message.data ?? new Uint8Array()
  const data = decompress(received, gossipLimits.messageBytesMax)
  if (data === received) return message
  notesOn(data).compressed = received
  return { ...message, data }
}

function notesOn(data: Uint8Array & { [notes]?: MessageNotes }): MessageNotes {
  return (data[notes] ??= {})
}
