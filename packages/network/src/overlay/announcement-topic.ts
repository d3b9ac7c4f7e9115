import {
  accept,
  ignore,
  isSameJson,
  listFailedOrInconclusiveVersions,
  messageOf,
  setAndEvictOldest,
  type Verdict
} from '@instar/formats'
import type { Logger } from 'pino'
import {
  areEnvelopeCredentialsAvailable,
  CompactEnvelope,
  envelopeBytesMax,
  parseAnnouncementEnvelope,
  shortenEnvelope,
  type UnverifiedEnvelope
} from './announcement-envelope.js'
import type { GossipPriority } from './gossip-link.js'
import type { GossipTopic, ReceivedGossip } from './gossip.js'
import type { ReceivedAnnouncement } from './received-announcement.js'
import type { Overlay } from './overlay.js'
import { announcementTopicName } from './topics.js'

interface AnnouncementTopicInit {
  readonly overlay: Pick<Overlay, 'topic' | 'privacy' | 'peerId'>
  readonly network: string
  readonly log: Logger
  own(): Uint8Array | undefined
  find(peer: string): ReceivedAnnouncement | undefined
  /** Whether the neighbour `from` may gossip the announcements of the peer `about`. */
  mayGossip(about: string, from: string): boolean
  isLiveMember(peer: string): boolean
  /** Verifies an announcement, and puts it into the roster. */
  validate(unverified: UnverifiedEnvelope, known: CompactEnvelope | undefined, from: string): Verdict<unknown>
  /** Runs if this peer had to drop a gossiped announcement, because the signer's certificate is unknown or the validation queue is full. */
  onMissed(about: string, from: string): void
}

const missedMax = 1000

/**
 * Subscribes to the gossip topic for announcements. It adds the stored credentials to short envelopes, and gives new failure reports
 * priority (§13).
 */
export class AnnouncementTopic {
  readonly #init: AnnouncementTopicInit
  readonly #topic: GossipTopic
  /** The peers whose announcement arrived by gossip but had to be dropped. This peer has therefore not relayed those announcements. */
  readonly #missed = new Map<string, true>()
  /** The envelopes that have arrived by a sync but not yet by gossip. This peer has not relayed them. */
  readonly #unrelayed = new WeakSet<CompactEnvelope>()

  constructor(init: AnnouncementTopicInit) {
    this.#init = init
    this.#topic = init.overlay.topic({
      topic: announcementTopicName(init.network),
      bytesMax: envelopeBytesMax,
      receive: (data, from) => this.#receive(data, from)
    })
  }

  /** Gossips an announcement of this peer. */
  publish(envelope: Uint8Array): Promise<unknown> {
    return this.#topic.publish(envelope, 'immediate')
  }

  subscribers(): readonly string[] {
    return this.#topic.subscribers()
  }

  /**
   * Gossips an announcement that arrived in a sync, but only if it reports a new failure, or if gossip may not otherwise spread it. Never
   * rejects.
   */
  async maybeRelay(
    unverified: UnverifiedEnvelope,
    before: ReceivedAnnouncement | undefined,
    from: string
  ): Promise<void> {
    const priority = choosePriority(unverified, before)
    // Treat a failure report as new only if an earlier announcement of its signer is known. Otherwise a new peer would gossip the old
    // failure reports of all members.
    const isNewReport = priority === 'report' && before !== undefined
    if (!this.#missed.delete(unverified.signer) && unverified.signer !== from && !isNewReport) {
      const kept = this.#findEnvelope(unverified.signer)
      if (kept !== undefined) this.#unrelayed.add(kept)
      return
    }
    await this.#topic
      .publish(shortenEnvelope(unverified.bytes, before?.envelope), priority)
      .catch((thrown: unknown) => {
        this.#init.log.debug({ cause: messageOf(thrown) }, 'could not relay an announcement')
      })
  }

  #receive(data: Uint8Array, from: string): ReceivedGossip | undefined {
    const { network, overlay } = this.#init
    // In a private network, drop gossip from strangers, so that they cannot enter the roster. This peer shows its certificate to all peers
    // in its roster, and a certificate reveals members.
    if (overlay.privacy.isPrivate() && !overlay.privacy.maySeeMembers(from)) return undefined
    const parsed = parseAnnouncementEnvelope(data, network)
    if (parsed.verdict !== 'accept') return { priority: 'routine', validate: () => parsed }
    const unverified = parsed.value
    if (!this.#init.mayGossip(unverified.signer, from)) return undefined
    if (!areEnvelopeCredentialsAvailable(unverified, this.#findEnvelope(unverified.signer))) {
      this.#recordMissed(unverified, from)
      return undefined
    }
    return {
      priority: choosePriority(unverified, this.#init.find(unverified.signer)),
      validate: () => this.#validate(unverified, from),
      onOverflow: () => this.#recordMissed(unverified, from)
    }
  }

  #validate(unverified: UnverifiedEnvelope, from: string): Verdict<unknown> {
    const known = this.#findEnvelope(unverified.signer)
    if (!areEnvelopeCredentialsAvailable(unverified, known)) {
      this.#recordMissed(unverified, from)
      return ignore('UnknownCertificate', 'its certificate has just changed')
    }
    // If a sync delivered this announcement first, accept the gossiped copy anyway. Ignoring it as a duplicate would stop its propagation.
    const isSynced = known !== undefined && this.#unrelayed.has(known) && known.equals(unverified)
    if (!isSynced || !this.#init.isLiveMember(unverified.signer)) return this.#init.validate(unverified, known, from)
    this.#unrelayed.delete(known)
    return accept(undefined)
  }

  #findEnvelope(peer: string): CompactEnvelope | undefined {
    if (peer !== this.#init.overlay.peerId) return this.#init.find(peer)?.kept
    const own = this.#init.own()
    return own && new CompactEnvelope(own)
  }

  #recordMissed({ signer }: UnverifiedEnvelope, from: string): void {
    setAndEvictOldest(this.#missed, signer, true, missedMax)
    this.#init.onMissed(signer, from)
  }
}

/**
 * Gives an announcement the priority `report` only if it reports a new failure. Old failures stay in a member's announcements for a long
 * time, and must not raise the priority of each one.
 */
function choosePriority({ statement }: UnverifiedEnvelope, before: ReceivedAnnouncement | undefined): GossipPriority {
  const problems = statement.verdict === 'accept' ? listFailedOrInconclusiveVersions(statement.value) : []
  const known = before === undefined || problems.length === 0 ? [] : listFailedOrInconclusiveVersions(before.statement)
  return problems.some(each => !known.some(other => isSameJson(each, other))) ? 'report' : 'routine'
}
