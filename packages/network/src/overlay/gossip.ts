import { TopicValidatorResult, type GossipSub } from '@chainsafe/libp2p-gossipsub'
import { ignore, invariant, messageOf, reject, type Verdict, TokenBuckets } from '@instar/formats'
import type { Logger } from 'pino'
import { ValidationQueue } from './validation-queue.js'
import { setGossipPriority, type GossipPriority } from './gossip-link.js'
import { markGossipUnseen } from './libp2p-node.js'
import { gossipLimits } from './limits.js'
import type { RejectionCounter } from './rejection-counter.js'

export interface GossipTopicInit {
  readonly topic: string
  readonly bytesMax: number
  /**
   * Does a cheap first check of a message from the neighbour `from`. Returns undefined if this peer cannot accept the message from that
   * neighbour now. That copy is then ignored, but copies from other neighbours are still processed.
   */
  receive(data: Uint8Array, from: string): ReceivedGossip | undefined
}

/** A message that waits for its validation. */
export interface ReceivedGossip {
  readonly priority: GossipPriority
  /** Checks the message, stores it and acts on it. Only accepted messages are relayed. */
  validate(): Verdict<unknown> | Promise<Verdict<unknown>>
  /** Runs instead of `validate` if the queue is full. */
  onOverflow?(): void
}

export interface GossipTopic {
  /** Resolves with the number of neighbours that received the message. Zero is not an error, because peers also sync regularly. */
  publish(data: Uint8Array, priority: GossipPriority): Promise<number>
  subscribers(): readonly string[]
}

export interface GossipInit {
  readonly pubsub: GossipSub
  readonly isStarted: () => boolean
  readonly refusals: RejectionCounter
  readonly onLiar: (peer: string, reason: string) => void
  readonly now: () => number
  readonly log: Logger
}

/**
 * Publishes and receives messages on the gossip topics. The size of a received message is checked first. The message then waits in a queue
 * for its validation (§5, §13). Each neighbour has one queue per priority, so a halt or a failure report overtakes any backlog. The queues
 * are served round-robin, so a neighbour that fakes a high priority gains only one more queue's share of the validations.
 */
export class Gossip {
  readonly #init: GossipInit
  readonly #validation = new ValidationQueue()
  readonly #invalidMessageLimiter: TokenBuckets
  readonly #topics: string[] = []

  constructor(init: GossipInit) {
    this.#init = init
    this.#invalidMessageLimiter = new TokenBuckets({
      perSecond: 1 / 60,
      atOnce: gossipLimits.rejectsMax,
      now: init.now
    })
  }

  topic(init: GossipTopicInit): GossipTopic {
    const { topic, bytesMax } = init
    const { pubsub, isStarted } = this.#init
    pubsub.topicValidators.set(topic, async (source, { data }) => {
      const from = source.toString()
      const verdict = await this.#validateMessage(init, data, from)
      if (verdict.verdict !== 'accept') this.#recordRejection(topic, from, verdict)
      return validatorResults[verdict.verdict]
    })
    this.#topics.push(topic)
    return {
      publish: async (data, priority) => {
        invariant(data.length <= bytesMax, `a message on ${topic} fits its largest size`)
        // There are no neighbours before startup. Peers that connect later receive the content through sync.
        if (!isStarted()) return 0
        // Publish a new view of the bytes instead of the caller's array, because `GossipLink` attaches metadata to the array that is published.
        const message = data.subarray()
        setGossipPriority(message, priority)
        return (await pubsub.publish(topic, message)).recipients.length
      },
      subscribers: () => pubsub.getSubscribers(topic).map(String)
    }
  }

  /** Subscribes to all topics. Call it after gossipsub has started. */
  subscribe(): void {
    for (const topic of this.#topics) this.#init.pubsub.subscribe(topic)
  }

  async #validateMessage(init: GossipTopicInit, data: Uint8Array, from: string): Promise<Verdict<unknown>> {
    // Check the size before anything reads the message (R19).
    if (data.length > init.bytesMax)
      return reject('TooLarge', `${data.length} bytes, but the limit is ${init.bytesMax}`)
    // Gossipsub drops all later copies of a message that it has seen. Evict an ignored copy from that cache, so that its sender cannot
    // suppress the message.
    const ignoreCopy = (code: string, detail: string): Verdict<unknown> => {
      markGossipUnseen(this.#init.pubsub, init.topic, data)
      return ignore(code, detail)
    }
    const received = init.receive(data, from)
    if (received === undefined) return ignoreCopy('Hearsay', 'this neighbour may not relay the message')
    setGossipPriority(data, received.priority)
    const validation = this.#validation.enqueue(`${received.priority} ${from}`, data.length, async () =>
      received.validate()
    )
    if (validation === undefined) {
      received.onOverflow?.()
      return ignoreCopy('Busy', 'too many messages of this neighbour wait for validation')
    }
    try {
      return await validation
    } catch (thrown) {
      // This peer itself failed, for example because its disk is full. Do not penalize the sender, and do not relay the message.
      this.#init.log.warn({ topic: init.topic, cause: messageOf(thrown) }, 'could not process a gossiped message')
      return ignore('Failed', messageOf(thrown))
    }
  }

  #recordRejection(topic: string, from: string, verdict: Exclude<Verdict<unknown>, { verdict: 'accept' }>): void {
    const { refusals, onLiar, log } = this.#init
    log.debug({ topic, from, ...verdict }, 'refused a gossiped message')
    if (verdict.verdict === 'ignore') {
      if (overloadCodes.has(verdict.code)) refusals.count('gossip', verdict.code, from, verdict.detail)
      return
    }
    refusals.count('gossip', verdict.code, from, verdict.detail)
    if (!this.#invalidMessageLimiter.take(from))
      onLiar(from, `it sent invalid gossip repeatedly, last: ${verdict.detail}`)
  }
}

/** The codes for messages that were ignored because of overload, not because of their content. */
const overloadCodes: ReadonlySet<string> = new Set(['Busy', 'TooManyHeld', 'TooOften', 'Full'])

const validatorResults = {
  accept: TopicValidatorResult.Accept,
  ignore: TopicValidatorResult.Ignore,
  reject: TopicValidatorResult.Reject
} as const
