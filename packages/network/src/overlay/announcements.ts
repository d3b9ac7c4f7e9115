import {
  admittedPeersMax,
  type CoreEvent,
  hasJoined,
  isAdmitted,
  isLive,
  isNewerAnnouncement,
  needsSyncWithTicketPeer,
  type PeerAdmission,
  type PeerState,
  type RosterEntry,
  runsStandalone
} from '@instar/core'
import {
  type Announcement,
  type AnnouncementContent,
  computeRollOutPosition,
  ignore,
  messageOf,
  omitUndefined,
  shortenPeerId,
  type Verdict
} from '@instar/formats'
import {
  CachedCertificateVerification,
  isAdmissionValid,
  rejectBackdatedAdmission,
  type AdmissionSubject
} from '../admission/admission-checker.js'
import type { PeerDatabase, StoredAnnouncement } from '../store/store.js'
import { WriteBehindQueue } from '../store/write-behind.js'
import {
  CompactEnvelope,
  parseAnnouncementEnvelope,
  readStoredAnnouncement,
  toSilentSinceMs,
  verifyAnnouncementEnvelope,
  type UnverifiedEnvelope
} from './announcement-envelope.js'
import { AnnouncementRateLimiter, defaultRates, type AnnouncementRates } from './announcement-pace.js'
import { AnnouncementTopic } from './announcement-topic.js'
import { ReceivedAnnouncement } from './received-announcement.js'
import type { Overlay } from './overlay.js'
import { AnnouncementPublisher, type AnnouncementPublisherInit } from './announcement-publisher.js'
import { loadStoredRoster } from './stored-roster.js'

type AnnouncementListener = (statement: Announcement, from: string, admission: PeerAdmission) => void

export interface AnnouncementServiceInit extends Pick<
  AnnouncementPublisherInit,
  'identity' | 'network' | 'bootEpoch' | 'keepEpoch' | 'run' | 'log' | 'ownCertificate'
> {
  readonly overlay: Overlay
  /** Gives access to the core, which decides which announcements to keep and which may influence decisions. */
  readonly engine: { readonly state: Readonly<PeerState>; input(fact: CoreEvent): void }
  /** Returns the engine's monotonic time in milliseconds. */
  readonly monoMs: () => number
  /**
   * Runs after this process has replied to a duplicate: another running process with this peer's identity (§13). The callback should sync
   * with the neighbours, so that they relay the reply to the duplicate.
   */
  readonly onAnswer?: () => void
  readonly store: Pick<PeerDatabase, 'iterateAnnouncementSlices' | 'writeAnnouncements' | 'dropAnnouncement'>
  readonly rates?: Partial<AnnouncementRates>
  readonly now?: () => number
  /** Decides whether the author of an announcement is an admitted peer, and why (R21). */
  readonly judge: (announcer: AdmissionSubject) => PeerAdmission
  /** The peers in the operator's bootstrap list. */
  readonly namedPeers: ReadonlySet<string>
  /**
   * Runs for each new announcement from a peer, and for each one restored at startup. An announcement that arrived by gossip may lack its
   * certificate, if the certificate is unchanged.
   */
  onAnnouncement(statement: Announcement): void
  /** Runs if a member sends or relays an announcement that only a newer release can read. */
  onUnreadable?(what: string): void
}

const alreadyKnown = ignore('Known', 'the same or a newer announcement of this peer is known')

/** `recheckAdmissions` yields to the event loop after checking this many announcements. */
const recheckBatchSize = 64
/**
 * The rate limit for announcements received from one peer. A correct peer sends at most 12 urgent and 6 other announcements a minute (§13).
 */
const acceptedRates: AnnouncementRates = { ...defaultRates, urgentPerMinute: 30 }

/** Extra data about an announcement. It is kept here because the core does not need it. */
interface AnnouncementMetadata extends Pick<ReceivedAnnouncement, 'kept' | 'receivedAtMs'> {
  /** The cached result of verifying the certificate of this announcement, whose signed envelope is in the field `kept`. */
  readonly verification: CachedCertificateVerification
  readonly paces: RateLimiters
}

/**
 * The rate limiters for the announcements of one peer. `direct` applies if that peer itself or an admitted neighbour delivers an
 * announcement. `hearsay` applies to all other neighbours. With a single limiter, those neighbours could exhaust it by replaying old
 * announcements, and so block the newest one.
 */
type RateLimiters = Partial<Record<'direct' | 'hearsay', AnnouncementRateLimiter>>

/** Publishes this peer's announcements, and keeps the signed originals of other peers' announcements (§13). */
export class AnnouncementService {
  readonly #init: AnnouncementServiceInit
  /**
   * The signed envelope and other metadata of each announcement in the core's roster. The map is weak, so an entry is freed when the core
   * drops the announcement.
   */
  readonly #metadata = new WeakMap<Announcement, AnnouncementMetadata>()
  readonly #listeners = new Set<AnnouncementListener>()
  #onMissedGossip: ((peer: string, from: string) => void) | undefined
  readonly #topic: AnnouncementTopic
  readonly #publisher: AnnouncementPublisher
  readonly #now: () => number
  /** The peers whose newest announcement or liveness status has not been written to disk yet. */
  readonly #unstored = new WriteBehindQueue(peers => this.#store(peers))

  constructor(init: AnnouncementServiceInit) {
    this.#init = init
    this.#now = init.now ?? Date.now
    this.#topic = new AnnouncementTopic({
      ...init,
      own: () => this.ownEnvelope(),
      find: peer => this.findAnnouncement(peer),
      mayGossip: (about, from) => this.#mayGossip(about, from),
      isLiveMember: peer => this.isLive(peer) && this.isRelayable(peer),
      validate: (unverified, known, from) => this.#validate(unverified, from, { known }),
      onMissed: (about, from) => this.#onMissedGossip?.(about, from)
    })
    this.#publisher = new AnnouncementPublisher({
      ...init,
      peer: init.overlay.peerId,
      rates: Object.freeze({ ...defaultRates, ...init.rates }),
      livePeers: () => [...this.#roster.values()].filter(entry => this.#isEntryAdmitted(entry) && isLive(entry)).length,
      place: () => computeRollOutPosition(init.overlay.peerId, init.engine.state.log.at(-1)?.chainId ?? ''),
      now: this.#now,
      publish: envelope => this.#topic.publish(envelope)
    })
  }

  /**
   * Restores the stored announcements. Each of their senders is treated as silent until a connection, an announcement or a roll call shows
   * that it is up. Call this before the overlay starts.
   */
  async start(signal?: AbortSignal): Promise<void> {
    await loadStoredRoster({ ...this.#init, signal }, stored => {
      const { peer, statement, admission, envelope, receivedAtMs, verification, silentSinceMs = Infinity } = stored
      const signed = { kept: new CompactEnvelope(envelope), receivedAtMs, verification, paces: {} }
      const silentMs = Math.max(1, this.#now() - silentSinceMs)
      if (peer !== this.#init.overlay.peerId) this.#addToRoster(statement, admission, silentMs, signed)
    })
    this.#publisher.start()
  }

  /** Announces that this peer stops, and waits briefly until the neighbours have received that. */
  async stop(): Promise<void> {
    await this.#publisher.stop()
    await Promise.all([this.#init.overlay.flush(), this.#unstored.flush()])
  }

  /**
   * Announces this peer's state: immediately if other peers act on the change, and otherwise batched with later changes. In a private
   * network, the announcement omits the peer's name.
   */
  announce(content: AnnouncementContent): void {
    const { name: _, ...nameless } = content
    this.#publisher.announce(this.#init.overlay.privacy.isPrivate() ? nameless : content)
  }

  certificateChanged(): void {
    this.#publisher.certificateChanged()
  }

  /** Rechecks whether each known peer is admitted. Call it when certificates or revocations have changed. */
  async recheckAdmissions(): Promise<void> {
    const peers = Array.from(this.#roster.values(), ({ announcement }) => announcement.peer)
    for (let from = 0; from < peers.length; from += recheckBatchSize) {
      // There may be thousands of signatures to verify. Let other work run in between.
      if (from > 0) await new Promise(resolve => setImmediate(resolve))
      const admissions = new Map<string, PeerAdmission>()
      for (const peer of peers.slice(from, from + recheckBatchSize)) {
        const verification = this.#metadataOf(peer)?.verification
        const before = verification?.verifiedUnder
        admissions.set(peer, this.#evaluateAdmission(peer))
        // Announcements of strangers are not stored. So if the sender was a stranger, try to store its announcement now: the sender may
        // have become admitted, for example because this peer has just received its first admission document.
        const wasStranger = this.#roster.get(peer)?.admission.by === 'nothing'
        if (wasStranger || verification?.verifiedUnder !== before) this.#unstored.add(peer)
      }
      this.#init.engine.input({ fact: 'admissions', admissions })
    }
  }

  /** Returns the newest signed announcement of this peer, which is sent on a new connection. */
  ownEnvelope(): Uint8Array | undefined {
    return this.#publisher.envelope
  }

  /**
   * Returns the epoch of this peer's announcements. This number increases at each start, and whenever the peer detects another process with
   * the same key.
   */
  ownEpoch(): number {
    return this.#publisher.currentEpoch
  }

  /** Records that the operator has chosen this copy of a duplicated peer to accept commands. @returns false if no other copy is known */
  async chooseThisCopy(): Promise<boolean> {
    if (!(await this.#init.run.chooseThisCopy())) return false
    this.#publisher.announceWithNewEpoch()
    this.#init.onAnswer?.()
    return true
  }

  listAll(): readonly ReceivedAnnouncement[] {
    return this.#withEnvelopes(this.#roster.listLiveFirst())
  }

  /** Returns the announcements that this peer relays: those of admitted peers, live ones first. */
  passedOn(): readonly ReceivedAnnouncement[] {
    const { state } = this.#init.engine
    const now = { wallMs: this.#now(), monoMs: this.#init.monoMs() }
    return this.#withEnvelopes(this.#roster.listLiveFirst().filter(entry => isAdmitted(state, entry, now)))
  }

  /** Returns the size of the roster. */
  rosterSize(): number {
    return this.#roster.size
  }

  /** Returns a number that rises with each change to the roster. */
  revision(): number {
    return this.#roster.revision
  }

  /** Whether `passedOn` includes a peer. */
  isRelayable(peer: string): boolean {
    const entry = this.#roster.get(peer)
    return entry !== undefined && this.#isEntryAdmitted(entry)
  }

  /** Whether this peer has yet to choose its first version from the announcements of other peers (§14). */
  isJoining(): boolean {
    const { state } = this.#init.engine
    return !hasJoined(state) && !runsStandalone(state)
  }

  findAnnouncement(peer: string): ReceivedAnnouncement | undefined {
    const entry = this.#roster.get(peer)
    return entry === undefined ? undefined : this.#withEnvelope(entry)
  }

  /** Whether a peer is known and not silent. */
  isLive(peer: string): boolean {
    const entry = this.#roster.get(peer)
    return entry !== undefined && isLive(entry)
  }

  /** Records that peers have been silent for `silentMs`. Undefined means that they are live. */
  setSilence(all: readonly string[], silentMs: number | undefined): void {
    const peers = all.filter(peer => this.#roster.get(peer) && this.isLive(peer) !== (silentMs === undefined))
    if (peers.length === 0) return
    this.#init.engine.input({ fact: 'silence', peers, silentMs })
    for (const peer of peers) this.#unstored.add(peer)
  }

  listSubscribers(): readonly string[] {
    return this.#topic.subscribers()
  }

  /** The peers in the operator's bootstrap list. */
  get namedPeers(): ReadonlySet<string> {
    return this.#init.namedPeers
  }

  /** Deletes the stored announcements of peers that the core has evicted from the roster. Never rejects. */
  async deleteStored(peers: readonly string[]): Promise<void> {
    try {
      // Skip peers that have reappeared since the core evicted them.
      for (const peer of peers) if (this.#roster.get(peer) === undefined) await this.#init.store.dropAnnouncement(peer)
    } catch (thrown) {
      // A failed deletion is harmless, because it is repeated after the next restart.
      this.#init.log.warn({ cause: messageOf(thrown) }, 'could not delete a stored announcement')
    }
  }

  /** Adds a listener for newer announcements. It also gets the id of the neighbour that sent the announcement. */
  onReceived(listener: AnnouncementListener): void {
    this.#listeners.add(listener)
  }

  /**
   * Sets the listener that runs when a gossiped announcement is dropped, because the signer's certificate is unknown or the validation
   * queue is full. The listener should sync with the neighbour `from`.
   */
  onMissedGossip(listener: (peer: string, from: string) => void): void {
    this.#onMissedGossip = listener
  }

  /**
   * Verifies, stores and reports one signed announcement. The announcement is accepted if it is the newest one from an
   * admitted peer.
   *
   * Announcements from peers that are not admitted appear in the status but are not relayed. They are ignored rather than rejected, because
   * newer trust documents may admit the peer (§13).
   *
   * @param claimedSilentMs - how long the peer has been silent according to the sender, or 0 if it is live
   */
  async submit(envelope: Uint8Array, from: string, claimedSilentMs = 0): Promise<Verdict<Announcement>> {
    const unverified = parseAnnouncementEnvelope(envelope, this.#init.network)
    if (unverified.verdict !== 'accept') return unverified
    const verdict = this.#validate(unverified.value, from, { claimedSilentMs })
    await this.#unstored.flush()
    return verdict
  }

  /** Like `submit`, but does not wait for the disk. */
  #validate(
    unverified: UnverifiedEnvelope,
    from: string,
    { known, claimedSilentMs = 0 }: { known?: CompactEnvelope | undefined; claimedSilentMs?: number }
  ): Verdict<Announcement> {
    const opened = verifyAnnouncementEnvelope(unverified, known)
    const isFromNewer = opened.verdict === 'ignore' && opened.code === 'NeedsNewerInstar'
    if (isFromNewer && (this.namedPeers.has(from) || this.isAdmitted(from)))
      this.#init.onUnreadable?.(`an announcement that ${shortenPeerId(from)} has sent`)
    if (opened.verdict !== 'accept') return opened
    const statement = opened.value
    const nowMs = this.#now()
    if (statement.peer === this.#init.overlay.peerId) return this.#publisher.handleOwnAnnouncement(statement)
    const before = this.#roster.get(statement.peer)
    if (before !== undefined && !isNewerAnnouncement(statement, before.announcement)) return alreadyKnown
    const signed = this.#metadataOf(statement.peer)
    const paces = signed?.paces ?? {}
    const source = from === statement.peer || this.isAdmitted(from) ? 'direct' : 'hearsay'
    const limiter = (paces[source] ??= new AnnouncementRateLimiter(acceptedRates, nowMs))
    if (limiter.waitMs(true, nowMs) > 0) return ignore('TooOften', 'its peer announces too often')
    limiter.recordSent(true, nowMs)
    const same = signed?.kept.hasCredentialsOf(unverified) === true ? signed : undefined
    const kept = new CompactEnvelope(unverified.bytes, same?.kept)
    const verification = same?.verification ?? new CachedCertificateVerification()
    const { peer, epoch, certificate = () => extractCertificate(kept) } = statement
    const admission = rejectBackdatedAdmission(
      this.#init.judge({ peer, epoch, certificate, verification }),
      before?.admission,
      nowMs
    )
    const isConnected = this.#init.overlay.neighbours().has(statement.peer)
    const silentMs = isConnected ? 0 : nowMs - toSilentSinceMs(claimedSilentMs, nowMs)
    const entry = this.#addToRoster(statement, admission, silentMs, { kept, receivedAtMs: nowMs, verification, paces })
    if (entry === undefined && admission.by !== 'nothing') return ignore('Full', `${admittedPeersMax} peers are known`)
    this.#unstored.add(statement.peer)
    for (const listener of this.#listeners) listener(statement, from, admission)
    if (admission.by === 'nothing') return ignore(admission.code, admission.reason)
    return entry !== undefined && this.#isEntryAdmitted(entry)
      ? opened
      : ignore('NotAdmitted', 'its peer is not admitted now')
  }

  /**
   * Like `submit`, for an announcement received during a sync. A neighbour cannot forge other peers' announcements, but it can withhold
   * some, and lie about which peers are silent. So only admitted neighbours may forward the announcements of other peers (§13).
   */
  async receiveFromSync(neighbour: string, envelope: Uint8Array, silentMs: number): Promise<Verdict<Announcement>> {
    const { overlay } = this.#init
    const unverified = parseAnnouncementEnvelope(envelope, this.#init.network)
    if (unverified.verdict !== 'accept') return unverified
    const { statement } = unverified.value
    const claimed = statement.verdict === 'accept' ? statement.value : undefined
    const known = claimed && this.findAnnouncement(claimed.peer)
    // Skip known announcements before verifying them. Several neighbours may send the same ones, and checking a signature is slow.
    if (claimed !== undefined && known !== undefined && !isNewerAnnouncement(claimed, known.statement))
      return alreadyKnown
    const isOwn = claimed?.peer === overlay.peerId
    if (!isOwn && !this.#acceptsAnnouncementsFrom(neighbour))
      return ignore('Hearsay', 'this peer waits for a peer of its ticket')
    if (claimed !== undefined && !isOwn && claimed.peer !== neighbour && !this.isAdmitted(neighbour))
      return ignore('Hearsay', 'its sender is not admitted, so it cannot report about other peers')
    const verdict = this.#validate(unverified.value, neighbour, { claimedSilentMs: silentMs })
    if (verdict.verdict === 'accept') await this.#topic.maybeRelay(unverified.value, known, neighbour)
    return verdict
  }

  /**
   * Whether this peer accepts announcements from the given neighbour at all. A new peer at first accepts them only from the peers in its
   * ticket. These send a random sample of the network's announcements, from which the new peer chooses its version (§14).
   *
   * Other neighbours are excluded for two reasons. A revoked neighbour could hide its revocation by sending old trust documents. And a
   * minority of peers could outvote the sample by all connecting and announcing themselves.
   */
  #acceptsAnnouncementsFrom(neighbour: string): boolean {
    const { state } = this.#init.engine
    return hasJoined(state) || !needsSyncWithTicketPeer(state) || state.config.namedPeers.has(neighbour)
  }

  /** Whether this peer accepts what a neighbour reports about other peers. */
  trustsReportsFrom(neighbour: string): boolean {
    return this.#acceptsAnnouncementsFrom(neighbour) && this.isAdmitted(neighbour)
  }

  #mayGossip(about: string, from: string): boolean {
    const { engine, overlay } = this.#init
    // A new peer first waits for a random sample of announcements from a peer in its ticket. Until then it ignores relayed gossip, even
    // from that peer, because gossip is biased towards the peers that announce most often.
    const needsSample =
      !hasJoined(engine.state) && !runsStandalone(engine.state) && needsSyncWithTicketPeer(engine.state)
    if (!needsSample && this.isAdmitted(from)) return true
    return about === overlay.peerId || (about === from && this.#acceptsAnnouncementsFrom(from))
  }

  get #roster() {
    return this.#init.engine.state.roster
  }

  #isEntryAdmitted(entry: RosterEntry): boolean {
    return isAdmitted(this.#init.engine.state, entry, { wallMs: this.#now(), monoMs: this.#init.monoMs() })
  }

  /** Whether a neighbour has announced a certificate that is valid now. The roster's cached result may be outdated, so this checks again. */
  isAdmitted(neighbour: string): boolean {
    return isAdmissionValid(this.#evaluateAdmission(neighbour), this.#now())
  }

  #evaluateAdmission(peer: string): PeerAdmission {
    const entry = this.#roster.get(peer)
    const signed = this.#metadataOf(peer)
    const certificate = () => signed && extractCertificate(signed.kept)
    const announcer = { peer, epoch: entry?.announcement.epoch ?? 1, certificate, verification: signed?.verification }
    return rejectBackdatedAdmission(this.#init.judge(announcer), entry?.admission, this.#now())
  }

  #metadataOf(peer: string): AnnouncementMetadata | undefined {
    const entry = this.#roster.get(peer)
    return entry === undefined ? undefined : this.#metadata.get(entry.announcement)
  }

  #withEnvelopes(entries: readonly RosterEntry[]): ReceivedAnnouncement[] {
    const monoMs = this.#init.monoMs()
    return entries.map(entry => this.#withEnvelope(entry, monoMs)).filter(each => each !== undefined)
  }

  #withEnvelope(entry: RosterEntry, monoMs = this.#init.monoMs()): ReceivedAnnouncement | undefined {
    const signed = this.#metadata.get(entry.announcement)
    return signed && new ReceivedAnnouncement(entry, signed, monoMs)
  }

  /** Passes an announcement to the core. Returns the core's entry for that peer, or undefined if the core did not keep the announcement. */
  #addToRoster(
    statement: Announcement,
    admission: PeerAdmission,
    silentMs: number,
    signed: AnnouncementMetadata
  ): RosterEntry | undefined {
    const before = this.#roster.get(statement.peer)
    this.#init.engine.input({
      fact: 'announcement',
      announcement: withoutCertificate(statement),
      ageMs: Math.max(0, this.#now() - signed.receivedAtMs),
      silentMs: silentMs || undefined,
      admission
    })
    const entry = this.#roster.get(statement.peer)
    if (entry === undefined || this.#metadata.has(entry.announcement)) return undefined
    if (before !== undefined) this.#metadata.delete(before.announcement)
    this.#metadata.set(entry.announcement, signed)
    this.#init.onAnnouncement(statement)
    return entry
  }

  async #store(peers: readonly string[]): Promise<void> {
    const records = peers.flatMap((peer): StoredAnnouncement[] => {
      const heard = this.findAnnouncement(peer)
      // Store only announcements from admitted peers. Unadmitted peers could otherwise fill the disk. Nothing is lost, because such a peer
      // sends its announcement again in each sync.
      if (heard === undefined || heard.admission.by === 'nothing') return []
      const { statement, receivedAtMs, silentMs, envelope } = heard
      const silence = silentMs > 0 && { silentSinceMs: Math.round(this.#now() - silentMs) }
      const { version, chainId } = statement.running
      const verified = omitUndefined({ verifiedUnder: this.#metadataOf(peer)?.verification.verifiedUnder })
      return [{ peer, envelope, version, chainId, receivedAtMs, ...silence, ...verified }]
    })
    try {
      if (records.length > 0) await this.#init.store.writeAnnouncements(records)
    } catch (thrown) {
      // A failed write is harmless: the announcement is in memory, and a sync delivers it again after a restart.
      this.#init.log.warn({ cause: messageOf(thrown) }, 'could not store an announcement')
    }
  }
}

function extractCertificate(kept: CompactEnvelope): string | undefined {
  return readStoredAnnouncement(kept.toBytes())?.certificate
}

/** Removes the certificate from an announcement. The certificate is large and already verified, and the core does not need it. */
function withoutCertificate(statement: Announcement): Announcement {
  if (statement.certificate === undefined) return statement
  const { certificate: _, ...rest } = statement
  return rest
}
