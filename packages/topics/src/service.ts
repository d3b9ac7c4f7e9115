// The libp2p service. A message on the wire has three layers:
//
//   sign( envelope( codec.encode(value) ) )
//
// Gossipsub penalises the neighbour that has forwarded a rejected message. So the verdict depends only on things that all versions agree on:
//
// - A message that fails `verify` is rejected.
// - A message that names this node's contract and breaks it is ignored: it is not relayed, and nobody is penalised.
// - Every other message is relayed at once and unchanged. The Instar peer converts it afterwards, for this node only.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { decodeEnvelope, encodeEnvelope, type Envelope } from './envelope.js'
import { decodeMessage, validateOwnMessage } from './message.js'
import { PeerLink, type PeerSettings } from './peer-link.js'
import { MessageRefusedError, toRefusal } from './refusal.js'
import type { Topic } from './topic.js'

/** The options of {@link topics}. */
export interface TopicsInit {
  /**
   * Checks the raw bytes of a message, such as their size and signature. It is the defence against spam, and must be the same in all
   * versions. It must not decode the message.
   *
   * @param broadcast the message as gossipsub has delivered it. Absent in `open`, and for the node's own messages in `seal` and `publish`
   * @returns the bytes that were passed to `sign`, `true` if there is no `sign`, or `false` to reject the message. If the function throws,
   *   the message is dropped without a penalty
   */
  readonly verify: (bytes: Uint8Array, broadcast?: PubSubMessage) => Awaitable<Uint8Array | boolean | undefined>
  /** Adds the application's own signature to an encoded message, which includes its version. Default: returns its argument. */
  readonly sign?: (bytes: Uint8Array) => Awaitable<Uint8Array>
  /** Receives each broadcast that no handler has taken. Default: prints one warning for each topic and code. */
  readonly onRefused?: (refused: RefusedBroadcast) => void
}

/** A message in the types of this node's version. */
export interface TopicMessage<Value = unknown> {
  readonly value: Value
  /** The message as its sender has signed it. Store and forward these bytes. */
  readonly bytes: Uint8Array
  /** The version that has introduced the sender's contract. */
  readonly version: number
}

/** Handles a broadcast. If it throws or rejects, the broadcast counts as refused. */
export type MessageHandler<Value> = (message: TopicMessage<Value>, broadcast: PubSubMessage) => unknown

/** A broadcast that this node cannot use. */
export interface RefusedBroadcast {
  readonly error: MessageRefusedError
  /** The version that the message names. Absent if the message has failed `verify`. */
  readonly version: number | undefined
  readonly broadcast: PubSubMessage
}

/** The options of `subscribe` and `publish`. */
export interface TopicOptions {
  /** Is appended to the topic's name in gossipsub, so that many rooms or shards can share one declaration. */
  readonly suffix?: string
}

/** The service that {@link topics} creates. Its methods throw a TypeError for a topic that the release's contract lacks, or that differs there. */
export interface Topics {
  /** The version of the running release, or undefined without an Instar peer. */
  readonly version: number | undefined
  /**
   * Subscribes to a topic, and sets its validator in gossipsub. Converted messages can arrive after later messages that need no conversion.
   * @returns a function that unsubscribes
   * @throws TypeError if the topic already has a validator
   */
  subscribe<Message extends StandardSchemaV1>(
    topic: Topic<Message>,
    handler: MessageHandler<StandardSchemaV1.InferOutput<Message>>,
    options?: TopicOptions
  ): () => void
  /** Seals and broadcasts a message, and returns its bytes. @throws the errors of `seal` and of gossipsub */
  publish<Message extends StandardSchemaV1>(
    topic: Topic<Message>,
    value: StandardSchemaV1.InferInput<Message>,
    options?: TopicOptions
  ): Promise<Uint8Array>
  /**
   * Validates, encodes and signs a message, for a store or a request protocol. It leaves out the fields that the validator drops.
   * @throws MessageRefusedError InvalidInput if the message fails its validator, or `verify`
   */
  seal<Message extends StandardSchemaV1>(
    topic: Topic<Message>,
    value: StandardSchemaV1.InferInput<Message>
  ): Promise<Uint8Array>
  /** Verifies and converts a sealed message of any version, even a retired one. @throws MessageRefusedError */
  open<Message extends StandardSchemaV1>(
    topic: Topic<Message>,
    bytes: Uint8Array
  ): Promise<TopicMessage<StandardSchemaV1.InferOutput<Message>>>
  /** Does nothing. libp2p calls `stop` only if a service also has this method. */
  start(): void
  /** Ends all subscriptions, and the connection to the Instar peer. */
  stop(): void
}

/** The fields of a gossipsub message that the service reads. A signed message has further fields, such as `from`. */
export interface PubSubMessage {
  readonly topic: string
  readonly data: Uint8Array
}

/** The part of gossipsub that the service uses. It is the same with libp2p 2 and 3. */
export interface PubSub {
  readonly topicValidators: Map<string, unknown>
  /** Starts to receive and relay a topic's messages. */
  subscribe(topic: string): void
  /** Ends a subscription. Throws if gossipsub has stopped. */
  unsubscribe(topic: string): void
  /** Broadcasts a message. */
  publish(topic: string, data: Uint8Array): Promise<unknown>
  /** The service listens to `gossipsub:message`. The types of that event differ between releases, so this interface omits them. */
  addEventListener(type: never, listener: never): void
  /** Removes that listener. */
  removeEventListener(type: never, listener: never): void
}

/**
 * Creates the libp2p service. List it in `services`, beside a gossipsub with the name `pubsub`. For a node that exists already, call
 * `topics(init)({ pubsub })`. Without an Instar peer, as in a unit test, the service knows only its own contract, which it calls version 1.
 *
 * @throws TypeError if `verify` is missing
 */
export function topics(init: TopicsInit): (components: { readonly pubsub: PubSub }) => Topics {
  if (typeof (init as Partial<TopicsInit> | undefined)?.verify !== 'function')
    throw new TypeError('topics(…) needs `verify`, which checks the size and the signature of the raw bytes.')
  const settings = process.env['INSTAR_TOPICS']
  return components => new TopicService(components, init, settings ? (JSON.parse(settings) as PeerSettings) : undefined)
}

type Awaitable<T> = T | Promise<T>

/** The event `gossipsub:message`, which gossipsub emits for each accepted message. */
interface GossipEvent {
  readonly detail: {
    readonly msg: PubSubMessage
    readonly msgId: string
    readonly propagationSource: { toString(): string }
  }
}

/** With the option `asyncValidation`, gossipsub relays a message only after this report. */
interface ReportingPubSub {
  readonly opts?: { readonly asyncValidation?: boolean }
  reportMessageValidationResult?(id: string, source: string, verdict: 'accept'): void
}

/** A verified broadcast. It has its value already if it needs no conversion. */
interface Inspected extends Envelope {
  readonly own?: { readonly value: unknown }
}

interface Subscription {
  readonly topic: Topic
  readonly handler: MessageHandler<never>
}

class TopicService implements Topics {
  readonly [Symbol.toStringTag] = '@instar/topics'
  readonly version: number | undefined
  readonly #components: { readonly pubsub: PubSub }
  readonly #init: TopicsInit
  readonly #settings: PeerSettings | undefined
  readonly #contract: number
  readonly #peer: PeerLink | undefined
  /** The subscriptions, by their names in gossipsub. */
  readonly #subscriptions = new Map<string, Subscription>()
  readonly #inspected = new WeakMap<PubSubMessage, Inspected>()
  readonly #warned = new Set<string>()

  constructor(components: { readonly pubsub: PubSub }, init: TopicsInit, settings: PeerSettings | undefined) {
    this.#components = components
    this.#init = init
    this.#settings = settings
    this.#contract = settings?.contract ?? 1
    this.#peer = settings && new PeerLink(settings)
    this.version = settings?.version
  }

  subscribe(topic: Topic, handler: MessageHandler<never>, { suffix = '' }: TopicOptions = {}): () => void {
    const [{ pubsub }, name, subscription] = [this.#components, topic.topic + suffix, { topic, handler }]
    this.#firstContractOf(topic)
    if (pubsub.topicValidators.has(name))
      throw new TypeError(
        `The topic ${name} already has a validator: subscribe once, and move its checks to \`verify\`.`
      )
    pubsub.subscribe(name)
    pubsub.topicValidators.set(name, (_: unknown, broadcast: PubSubMessage) => this.#validate(topic, broadcast))
    if (this.#subscriptions.size === 0) pubsub.addEventListener(...this.#listener)
    this.#subscriptions.set(name, subscription)
    return () => {
      if (this.#subscriptions.get(name) === subscription) this.#unsubscribe(name)
    }
  }

  async publish(topic: Topic, value: unknown, { suffix = '' }: TopicOptions = {}): Promise<Uint8Array> {
    const bytes = await this.seal(topic, value)
    await this.#components.pubsub.publish(topic.topic + suffix, bytes)
    return bytes
  }

  async seal(topic: Topic, value: unknown): Promise<Uint8Array> {
    const first = this.#firstContractOf(topic)
    const encoded = topic.codec.encode(await validateOwnMessage(topic, value))
    const unsigned = encodeEnvelope({ version: this.#contract, encoded }, first)
    const bytes = (await this.#init.sign?.(unsigned)) ?? unsigned
    // Gossipsub does not validate the node's own messages, and each neighbour would penalise the node for this one.
    if ((await this.#verify(topic, bytes)) === undefined) throw createUnverifiedError()
    return bytes
  }

  async open(topic: Topic, bytes: Uint8Array): Promise<TopicMessage<never>> {
    const envelope = await this.#verify(topic, bytes)
    if (envelope === undefined) throw createUnverifiedError()
    return { value: (await this.#read(topic, envelope, false)) as never, bytes, version: envelope.version }
  }

  start(): void {
    // The connection to the peer opens on demand.
  }

  stop(): void {
    for (const name of this.#subscriptions.keys()) this.#unsubscribe(name)
    this.#peer?.close()
  }

  #unsubscribe(name: string): void {
    const { pubsub } = this.#components
    try {
      pubsub.unsubscribe(name)
    } catch {
      // Gossipsub has stopped, which has ended its subscriptions.
    }
    this.#subscriptions.delete(name)
    pubsub.topicValidators.delete(name)
    if (this.#subscriptions.size === 0) pubsub.removeEventListener(...this.#listener)
  }

  /** Returns the version of the first contract with a topic. @throws TypeError if the release's contract lacks the topic, or has another one */
  #firstContractOf({ topic, fingerprint }: Topic): number {
    if (this.#settings === undefined) return this.#contract
    const released = Object.hasOwn(this.#settings.topics, topic) ? this.#settings.topics[topic] : undefined
    if (released?.fingerprint === fingerprint) return released.first
    throw new TypeError(
      released === undefined
        ? `The contract of this release lacks the topic ${topic}: add it to defineContract, and release that module.`
        : `The topic ${topic} has other fields or another revision in the application than in the contract of version ${this.#settings.version}: build the application again, and release the module that declares the topic.`
    )
  }

  /** Returns undefined if `verify` rejects the bytes. */
  async #verify(topic: Topic, bytes: Uint8Array, broadcast?: PubSubMessage): Promise<Envelope | undefined> {
    const first = this.#firstContractOf(topic)
    try {
      const signed = await this.#init.verify(bytes, broadcast)
      return signed ? decodeEnvelope(signed === true ? bytes : signed, first) : undefined
    } catch (thrown) {
      throw toRefusal('InvalidInput', '`verify` has failed', thrown)
    }
  }

  async #read(topic: Topic, envelope: Envelope, isBroadcast: boolean): Promise<unknown> {
    if (envelope.version === this.#contract) return decodeMessage(topic, envelope.encoded)
    if (this.#peer === undefined)
      throw new MessageRefusedError(
        'NotYet',
        `only an Instar peer can convert a message of version ${envelope.version}`
      )
    return decodeMessage(topic, await this.#peer.convert(topic.topic, envelope, isBroadcast))
  }

  async #validate(topic: Topic, broadcast: PubSubMessage): Promise<'accept' | 'ignore' | 'reject'> {
    let envelope: Envelope | undefined
    try {
      envelope = await this.#verify(topic, broadcast.data, broadcast)
      if (envelope === undefined) {
        this.#refuse(topic, { error: createUnverifiedError(), version: undefined, broadcast })
        return 'reject'
      }
      const isOwn = envelope.version === this.#contract
      const own = isOwn && { own: { value: await decodeMessage(topic, envelope.encoded) } }
      this.#inspected.set(broadcast, { ...envelope, ...own })
      return 'accept'
    } catch (thrown) {
      this.#refuse(topic, { error: thrown as MessageRefusedError, version: envelope?.version, broadcast })
      return 'ignore'
    }
  }

  readonly #listener = [
    'gossipsub:message',
    ({ detail: { msg, msgId, propagationSource } }: GossipEvent): void => {
      const subscription = this.#subscriptions.get(msg.topic)
      if (subscription === undefined) return
      const pubsub = this.#components.pubsub as ReportingPubSub
      if (pubsub.opts?.asyncValidation)
        pubsub.reportMessageValidationResult?.(msgId, propagationSource.toString(), 'accept')
      void this.#deliver(subscription, msg)
    }
  ] as unknown as readonly [never, never]

  async #deliver({ topic, handler }: Subscription, broadcast: PubSubMessage): Promise<void> {
    // With the option `emitSelf`, gossipsub delivers the node's own messages without validating them.
    const isReceived = this.#inspected.has(broadcast)
    if (!isReceived && (await this.#validate(topic, broadcast)) !== 'accept') return
    const inspected = this.#inspected.get(broadcast) as Inspected
    const { version, own } = inspected
    try {
      const value = own === undefined ? await this.#read(topic, inspected, true) : own.value
      await handler({ value: value as never, bytes: broadcast.data, version }, broadcast)
      // The node's own messages must not hide from the trial that it refuses those of all other nodes.
      if (isReceived) this.#peer?.count(topic.topic, version, 'ok')
    } catch (thrown) {
      this.#refuse(topic, { error: toRefusal('Failed', 'the handler has failed', thrown), version, broadcast })
    }
  }

  #refuse({ topic }: Topic, refused: RefusedBroadcast): void {
    const { error, version = this.#contract } = refused
    const { onRefused } = this.#init
    this.#peer?.count(topic, version, error.code)
    // Call it outside gossipsub's validation, which would hide an exception and change the verdict.
    if (onRefused !== undefined) return queueMicrotask(() => onRefused(refused))
    if (this.#warned.has(`${topic} ${error.code}`)) return
    this.#warned.add(`${topic} ${error.code}`)
    process.emitWarning(`A message on ${topic} was refused, because ${error.message}.`, {
      code: error.code,
      detail: 'Pass `onRefused` to topics(…) to see all refused messages.'
    })
  }
}

function createUnverifiedError(): MessageRefusedError {
  return new MessageRefusedError('InvalidInput', '`verify` has rejected the message')
}
