import { accept, ignore, messageOf, sha256Hex, type Verdict, createThrottle } from '@instar/formats'
import type { Logger } from 'pino'
import { waitAtMost } from '@instar/rpc'
import type { TrustService } from '../trust/trust-service.js'
import { decodeMessageContainer } from './container.js'
import {
  buildTrustUpdateMessage,
  readTrustUpdateMessage,
  trustUpdateMessageBytesMax,
  type TrustUpdateMessage
} from './head-message.js'
import type { GossipTopic } from './gossip.js'
import { gossipLimits } from './limits.js'
import type { Overlay } from './overlay.js'
import { trustHeadsTopicName } from './topics.js'

export interface TrustUpdateTopicInit {
  readonly overlay: Pick<Overlay, 'topic' | 'neighbours'>
  readonly network: string
  readonly trust: TrustService
  pullFrom(peer: string): Promise<void>
  readonly log: Logger
}

const { heldMax, heldPerPeerMax, heldBytesMax, heldMs } = gossipLimits
/** A message is published once no new document has arrived for `batchMs`, or after `batchMaxMs` at the latest. */
const batchMs = 25
const batchMaxMs = 250
/** The minimum interval between syncs that this peer starts in order to update an outdated neighbour. */
const catchUpSyncIntervalMs = 5000

/** The gossip topic on which peers notify each other of new trust documents. Create it before the overlay starts. */
export class TrustUpdateTopic {
  readonly #init: TrustUpdateTopicInit
  readonly #topic: GossipTopic
  readonly #unsubscribe: () => void
  #planned: NodeJS.Timeout | undefined
  #plannedAtMs: number | undefined
  readonly #held: { readonly from: string; readonly bytes: number }[] = []
  readonly #isCatchUpDue = createThrottle<string>({
    spanMs: catchUpSyncIntervalMs,
    now: () => Date.now(),
    keysMax: 1000
  })

  constructor(init: TrustUpdateTopicInit) {
    this.#init = init
    this.#topic = init.overlay.topic({
      topic: trustHeadsTopicName(init.network),
      bytesMax: trustUpdateMessageBytesMax,
      receive: (data, from) => ({ priority: 'immediate', validate: () => this.#validate(data, from) })
    })
    this.#unsubscribe = init.trust.onChange(() => this.#schedulePublish())
  }

  /** Publishes the version numbers and hashes of the newest trusted documents. This also happens automatically after each change. */
  async publish(): Promise<number> {
    return this.#topic.publish(buildTrustUpdateMessage(this.#init.trust.state()), 'immediate')
  }

  listSubscribers(): readonly string[] {
    return this.#topic.subscribers()
  }

  stop(): void {
    this.#unsubscribe()
    clearTimeout(this.#planned)
  }

  /** Schedules one message for a burst of new documents. If a neighbour has already published the same message, gossip drops the duplicate. */
  #schedulePublish(): void {
    const nowMs = performance.now()
    this.#plannedAtMs ??= nowMs
    clearTimeout(this.#planned)
    this.#planned = setTimeout(
      () => {
        this.#plannedAtMs = undefined
        this.publish().catch((thrown: unknown) => {
          // A failed publish is harmless, because neighbours also receive the documents at their next sync.
          this.#init.log.debug({ cause: messageOf(thrown) }, 'could not publish the heads')
        })
      },
      Math.max(0, Math.min(batchMs, this.#plannedAtMs + batchMaxMs - nowMs))
    )
  }

  async #validate(data: Uint8Array, from: string): Promise<Verdict<unknown>> {
    const container = decodeMessageContainer(data)
    if (container.verdict !== 'accept') return container
    const message = readTrustUpdateMessage(container.value)
    if (message.verdict !== 'accept') return message
    let verdict = await this.#submit(message.value, from)
    const { trust, overlay } = this.#init
    if (verdict.verdict === 'ignore' && verdict.code === 'NeedsNewerTrust')
      verdict = await this.#fetchMissingAndSubmit(message.value, data.length, from)
    // If the message names a descriptor that this peer lacks, fetch the descriptor before relaying the message. The next receivers will
    // request the descriptor from this peer.
    else if (
      verdict.verdict !== 'reject' &&
      trust.missingDescriptors().some(each => each.version <= message.value.heads.descriptors)
    )
      await this.#fetchMissingAndSubmit(message.value, data.length, from)
    if (verdict.verdict !== 'reject' && overlay.neighbours().has(from) && trust.isBehind(message.value.heads)) {
      // The sender has further documents that did not fit into the message.
      this.#pullSoon(from)
    }
    if (verdict.verdict === 'ignore' && this.#equalsOwnMessage(data)) return accept(undefined)
    if (verdict.verdict === 'ignore' && verdict.code === 'Older') this.#syncOutdatedNeighbour(from)
    return verdict
  }

  /** Handles a message that cannot be verified without further documents. Fetches them from the sender first (§5). */
  async #fetchMissingAndSubmit(message: TrustUpdateMessage, bytes: number, from: string): Promise<Verdict<unknown>> {
    if (!this.#canHoldMessage(bytes, from)) return ignore('TooManyHeld', 'too many messages wait for documents already')
    const held = { from, bytes }
    this.#held.push(held)
    try {
      await waitAtMost(heldMs, this.#init.pullFrom(from))
      return await this.#submit(message, from)
    } catch (thrown) {
      return ignore(
        'NeedsNewerTrust',
        `the sender did not provide the documents that its message depends on: ${messageOf(thrown)}`
      )
    } finally {
      this.#held.splice(this.#held.indexOf(held), 1)
    }
  }

  /**
   * Whether the limits allow holding another message while its missing documents are fetched. A per-neighbour limit stops one sender from
   * using all the capacity.
   */
  #canHoldMessage(bytes: number, from: string): boolean {
    const bytesHeld = this.#held.reduce((sum, each) => sum + each.bytes, 0)
    const ofPeer = this.#held.filter(each => each.from === from).length
    return this.#held.length < heldMax && ofPeer < heldPerPeerMax && bytesHeld + bytes <= heldBytesMax
  }

  /** Accepts a message if at least one of its documents is new and valid. Rejects it if any document is rejected. */
  async #submit(message: TrustUpdateMessage, from: string): Promise<Verdict<unknown>> {
    let outcome: Verdict<unknown> = ignore('Known', 'nothing in it is new')
    for (const document of message.documents) {
      const verdict = await this.#init.trust.submit(document, from)
      if (verdict.verdict === 'reject') return verdict
      if (verdict.verdict === 'accept') outcome = verdict
      else if (outcome.verdict !== 'accept' && verdict.code !== 'Known') outcome = verdict
    }
    return outcome
  }

  /**
   * Whether this peer would publish an identical message. If so, the message must be relayed even though it contains nothing new for this
   * peer.
   */
  #equalsOwnMessage(data: Uint8Array): boolean {
    return sha256Hex(data) === sha256Hex(buildTrustUpdateMessage(this.#init.trust.state()))
  }

  /** Syncs with a neighbour whose documents are outdated, to bring that neighbour up to date. */
  #syncOutdatedNeighbour(from: string): void {
    if (this.#isCatchUpDue(from)) this.#pullSoon(from)
  }

  #pullSoon(from: string): void {
    this.#init.pullFrom(from).catch((thrown: unknown) => {
      this.#init.log.debug({ peer: from, cause: messageOf(thrown) }, 'an exchange failed')
    })
  }
}
