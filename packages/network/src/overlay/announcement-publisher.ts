import {
  epochMax,
  ignore,
  messageOf,
  omitUndefined,
  type Announcement,
  type AnnouncementContent,
  type Verdict
} from '@instar/formats'
import type { PrivateKey } from '@libp2p/interface'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import { sealAnnouncement, shortenEnvelope } from './announcement-envelope.js'
import { classifyAnnouncementChange, computeAnnouncementDelayMs, isGateRelevantChange } from './announcement-delay.js'
import { AnnouncementRateLimiter, type AnnouncementRates } from './announcement-pace.js'
import type { DuplicatePeerGuard } from './duplicate-peer-guard.js'

export interface AnnouncementPublisherInit {
  readonly network: string
  readonly peer: string
  readonly identity: PrivateKey
  readonly bootEpoch: number
  /** Stores the epoch, a counter that puts this peer's runs in order. After a restart, the peer must use a higher epoch. */
  readonly keepEpoch: (epoch: number) => Promise<void>
  readonly run: DuplicatePeerGuard
  /**
   * Runs after this process has replied to an announcement from another running copy of this peer. The two copies exchange announcements
   * until they agree on which one accepts commands.
   */
  readonly onAnswer?: () => void
  readonly rates: AnnouncementRates
  /** Counts the admitted peers that are not silent. */
  readonly livePeers: () => number
  /** Returns this peer's position in the order of the newest roll-out, from 0 to 1. */
  readonly place: () => number
  readonly now: () => number
  readonly log: Logger
  readonly ownCertificate?: () => string | undefined
  readonly publish: (envelope: Uint8Array) => Promise<unknown>
}

/**
 * Signs and publishes the announcements that describe this peer's state. Urgent changes are sent immediately. Other changes are delayed by
 * a time that grows with the size of the network (§13).
 */
export class AnnouncementPublisher {
  readonly #init: AnnouncementPublisherInit
  readonly #rateLimiter: AnnouncementRateLimiter
  #content: AnnouncementContent | undefined
  #published: AnnouncementContent | undefined
  #publishedCertificate: string | undefined
  #newest: Uint8Array | undefined
  #epoch: number
  /** The highest epoch seen in an announcement signed with this peer's key, even if another process sent that announcement. */
  #newestEpoch: number
  #seq = 0
  #timer: NodeJS.Timeout | undefined
  #running = false
  #hasReplied = false
  #livePeers = 0
  /** When the next announcement is due. Later changes can only bring this time forward. */
  #dueAtMs = Infinity
  readonly #serialize = pLimit(1)

  constructor(init: AnnouncementPublisherInit) {
    this.#init = init
    this.#rateLimiter = new AnnouncementRateLimiter(init.rates, init.now())
    this.#epoch = init.bootEpoch
    this.#newestEpoch = init.bootEpoch
  }

  get currentEpoch(): number {
    return this.#epoch
  }

  /** The newest signed announcement. Undefined if the peer was duplicated and the operator has chosen the other copy. */
  get envelope(): Uint8Array | undefined {
    return this.#isDismissed() ? undefined : this.#newest
  }

  start(): void {
    this.#running = true
    this.#schedulePublish()
  }

  /** Announces that this peer is stopping. It announces nothing if another process with the same identity may still be running. */
  async stop(): Promise<void> {
    if (this.#init.run.standing === 'alone') this.#publish(true, true)
    this.#running = false
    clearTimeout(this.#timer)
    await this.#serialize(() => undefined)
  }

  announce(content: AnnouncementContent): void {
    this.#content = content
    this.#schedulePublish()
  }

  certificateChanged(): void {
    this.#schedulePublish()
  }

  /**
   * Handles a received announcement signed with this peer's own key. If another process made it, there are two explanations:
   *
   * - The data directory was restored from a backup, and the announcement predates the restore.
   * - The data directory was copied, and the copy is running too.
   *
   * In both cases this process announces its state again with a higher epoch, because other peers ignore lower epochs.
   */
  handleOwnAnnouncement(statement: Announcement): Verdict<Announcement> {
    const { epoch, run: their } = statement
    const { run, log } = this.#init
    if (their?.id === run.id) return ignore('Known', 'this process made it')
    if (epoch >= epochMax) return ignore('Own', 'its epoch is the maximum, so this peer cannot replace it')
    this.#newestEpoch = Math.max(this.#newestEpoch, epoch)
    const isNew = epoch >= this.#epoch || (their?.other === run.id && run.standing === 'alone')
    if (!isNew) return ignore('Known', 'an earlier run of this peer made it')
    const needsReply = their === undefined || run.handleDuplicate(their)
    if (!needsReply) return ignore('Own', 'another run of this peer made it')
    if (!this.#hasReplied)
      log.warn(
        { epoch: this.#epoch, heard: epoch },
        'another run of this peer has sent newer announcements than this run: its data directory was restored from a backup, or copied'
      )
    this.#hasReplied = true
    this.announceWithNewEpoch()
    this.#init.onAnswer?.()
    return ignore('Own', 'another run of this peer made it')
  }

  /** Announces this peer's full state again. The new epoch is higher than any epoch seen so far with this peer's key. */
  announceWithNewEpoch(): void {
    const epoch = this.#newestEpoch + 1
    this.#epoch = epoch
    this.#newestEpoch = epoch
    this.#seq = 0
    this.#published = undefined
    // Store the epoch before using it, because the peer must use a higher epoch after a restart.
    this.#serialize(() => this.#init.keepEpoch(epoch)).catch((thrown: unknown) =>
      this.#init.log.warn({ cause: messageOf(thrown) }, 'could not store the epoch')
    )
    this.#schedulePublish()
  }

  #isDismissed(): boolean {
    return this.#init.run.standing === 'dismissed'
  }

  /** Publishes the current state if it has changed and the rate limit allows it. Otherwise sets a timer for the next announcement. */
  #schedulePublish(): void {
    clearTimeout(this.#timer)
    if (!this.#running || this.#content === undefined || this.#isDismissed()) return
    const hasSameCertificate = this.#publishedCertificate === this.#init.ownCertificate?.()
    const change = hasSameCertificate ? classifyAnnouncementChange(this.#published, this.#content) : 'urgent'
    const nowMs = this.#init.now()
    const isDecisive = change === 'urgent' || isGateRelevantChange(this.#published, this.#content)
    if (change === undefined) {
      this.#dueAtMs = Infinity
      return
    }
    // Count the live peers only once per announcement, because counting scans the whole roster.
    if (this.#dueAtMs === Infinity) this.#livePeers = this.#init.livePeers()
    this.#dueAtMs = Math.min(
      this.#dueAtMs,
      nowMs + computeAnnouncementDelayMs(change, this.#livePeers, this.#init.place())
    )
    const waitMs = Math.max(this.#dueAtMs - nowMs, this.#rateLimiter.waitMs(isDecisive, nowMs))
    if (waitMs === 0) this.#publish(isDecisive)
    else this.#timer = setTimeout(() => this.#publish(isDecisive), waitMs)
  }

  #publish(urgent: boolean, hasStopped?: true): void {
    const content = this.#content
    if (content === undefined || !this.#running || this.#isDismissed()) return
    this.#published = content
    this.#rateLimiter.recordSent(urgent, this.#init.now())
    this.#dueAtMs = Infinity
    const { network, peer, identity } = this.#init
    const certificate = this.#init.ownCertificate?.()
    this.#publishedCertificate = certificate
    const statement: Announcement = {
      ...content,
      format: 1,
      network,
      peer,
      epoch: this.#epoch,
      seq: ++this.#seq,
      run: this.#init.run.describe(),
      ...omitUndefined({ hasStopped, certificate })
    }
    void this.#serialize(async () => {
      try {
        const envelope = await sealAnnouncement(statement, identity)
        // Include the credentials (network, peer id and certificate) if this peer has no certificate, or if this is the first announcement
        // of a new epoch, as after a restart. In these cases, other peers may not have stored the credentials.
        const previous = certificate === undefined || statement.seq === 1 ? undefined : this.#newest
        this.#newest = envelope
        await this.#init.publish(shortenEnvelope(envelope, previous))
      } catch (thrown) {
        // A failed publish is harmless. Neighbours receive the announcement at their next sync.
        this.#init.log.warn({ cause: messageOf(thrown) }, 'could not announce')
      }
    })
    this.#schedulePublish()
  }
}
