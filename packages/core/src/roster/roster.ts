import { type Announcement, isSameJson, listFailedOrInconclusiveVersions, SortedList } from '@instar/formats'
import type { Now } from '../now.js'
import {
  isLive,
  isNewerAnnouncement,
  isReachable,
  silentSinceMonoMs,
  type PeerAdmission,
  type RosterEntry
} from './entry.js'
import {
  isSameRosterQueryContext,
  listSilenceTimeoutsMs,
  RosterQueryCache,
  type RosterQueryContext
} from './roster-queries.js'

// The roster holds this peer's records of all other peers. Lifecycle rules do not scan it. They run queries (peer-queries.ts), whose
// results the roster caches and updates incrementally (decision 17). Three things can change a result:
//
// - A peer's entry changes. The roster reevaluates only that peer.
// - Time passes. The roster reevaluates the peers that have gone silent, or whose certificate has become valid or expired.
// - This peer's `RosterQueryContext` changes, for example when a new version arrives. The roster drops all cached results.

/** The maximum number of unadmitted peers whose announcements the roster keeps. Those announcements are for display only. */
export const unadmittedPeersMax = 1000
/** The maximum number of admitted peers in the roster. Beyond it, announcements of new admitted peers are ignored. */
export const admittedPeersMax = 100_000

const noFailureReports: RosterEntry['troubleMonoMs'] = new Map()

/** The newest announcement of every other peer. Only `step` may change the entries. */
export class Roster {
  readonly #entries = new Map<string, RosterEntry>()
  /** The entries of silent peers, sorted by the time at which they became silent. */
  readonly #bySilence = new SortedList(orderedBy(silentSinceMonoMs))
  readonly #strangers = new SortedList(orderedBy(entry => entry.heardMonoMs))
  readonly #interner = new AnnouncementInterner()
  #queryCache: RosterQueryCache | undefined
  /** When the cached query results were last updated. */
  #now: Now = { wallMs: 0, monoMs: 0 }
  /** The wall clock interval around `#now` in which no certificate becomes valid or expires. */
  #certificateWindow = { fromMs: -Infinity, untilMs: Infinity }
  #revision = 0
  #membershipChanges = 0

  /** The number of changes to the entries so far. */
  get revision(): number {
    return this.#revision
  }

  /**
   * A counter that increases when a member joins or leaves, or changes its certificate, class, name, labels, groups or liveness. A roll-out
   * changes none of these.
   */
  get membershipChanges(): number {
    return this.#membershipChanges
  }

  get size(): number {
    return this.#entries.size
  }

  /** The next wall clock time at which a known peer's certificate may become valid or expire. */
  get certificatesChangeAtMs(): number {
    return this.#certificateWindow.untilMs
  }

  /** Returns the entry of a peer, or undefined if the peer is unknown. */
  get(peer: string): RosterEntry | undefined {
    return this.#entries.get(peer)
  }

  /** Returns the entries of all known peers. */
  values(): Iterable<RosterEntry> {
    return this.#entries.values()
  }

  /** Returns the entries of the peers that have no accepted certificate. The peer with the most recently received announcement comes first. */
  listStrangers(): RosterEntry[] {
    return this.#strangers.toArray().reverse()
  }

  /** Returns all entries: first the live peers, and then the silent ones. The peer that has been silent for longest comes last. */
  listLiveFirst(): RosterEntry[] {
    return [...this.values()].filter(isLive).concat(this.#bySilence.toArray().reverse())
  }

  /**
   * Stores a verified announcement. Returns undefined if the announcement is not newer than the stored one, or the roster is full.
   *
   * @param isNamed whether the announcing peer is listed in this peer's ticket. A full roster still accepts such a peer, so that fake peers
   *   cannot crowd it out
   * @param learnedMonoMs the time to record for failures that are new in this announcement
   */
  storeAnnouncement(
    { announcement, heardMonoMs, silentMonoMs, admission }: Omit<RosterEntry, 'troubleMonoMs'>,
    isNamed: boolean,
    learnedMonoMs: number
  ): RosterEntry | undefined {
    const known = this.get(announcement.peer)
    const isFull = admission.by !== 'nothing' && this.size - this.#strangers.length >= admittedPeersMax
    if (known === undefined ? isFull && !isNamed : !isNewerAnnouncement(announcement, known.announcement))
      return undefined
    const trouble = listFailedOrInconclusiveVersions(announcement)
    const since = trouble.map(({ version }) => [version, known?.troubleMonoMs.get(version) ?? learnedMonoMs] as const)
    const entry = {
      announcement: this.#interner.internAnnouncement(announcement, known?.announcement),
      heardMonoMs,
      silentMonoMs,
      admission: this.#interner.internAdmission(admission, known?.admission),
      placed: known?.placed,
      troubleMonoMs: since.length === 0 ? noFailureReports : new Map(since)
    }
    this.set(entry.announcement.peer, entry)
    if (admission.by === 'nothing' && this.#strangers.length > unadmittedPeersMax)
      for (const oldest of this.#strangers.first(1)) this.set(oldest.announcement.peer, undefined)
    return entry
  }

  /** Stores changed admissions of other peers. Returns whether anything has changed. */
  updateAdmissions(admissions: ReadonlyMap<string, PeerAdmission>): boolean {
    let changed = false
    for (const [peer, admission] of admissions) {
      const entry = this.get(peer)
      if (entry === undefined || isSameJson(entry.admission, admission)) continue
      this.set(peer, { ...entry, admission })
      changed = true
    }
    return changed
  }

  /**
   * Deletes the unadmitted peers that have been silent for `departedAfterMs`, and returns their ids. Members are kept, even if their
   * certificate has expired.
   */
  evictDeparted(departedAfterMs: number, { monoMs }: Now): string[] {
    const departed = this.#bySilence
      .range(
        () => false,
        entry => !isReachable(entry, monoMs, departedAfterMs)
      )
      .filter(({ admission }) => admission.by === 'nothing')
      .map(({ announcement }) => announcement.peer)
    for (const peer of departed) this.set(peer, undefined)
    return departed
  }

  /** Replaces the entry of a peer without any check. Undefined deletes the entry. */
  set(peer: string, entry: RosterEntry | undefined): void {
    const before = this.get(peer)
    if (before !== undefined && !isLive(before)) this.#bySilence.delete(before)
    if (before?.admission.by === 'nothing') this.#strangers.delete(before)
    if (entry === undefined) this.#entries.delete(peer)
    else {
      this.#entries.set(peer, entry)
      if (!isLive(entry)) this.#bySilence.add(entry)
      if (entry.admission.by === 'nothing') this.#strangers.add(entry)
      this.#narrowCertificateWindow(entry)
    }
    this.#revision++
    if (!isSameMembership(before, entry)) this.#membershipChanges++
    this.#queryCache?.update(before, this.#now, entry, this.#now)
  }

  /**
   * Refreshes one peer's item in all cached query results that are marked `isVolatile`. Such queries also read data outside the roster, so
   * call this method when that outside data changes.
   */
  recount(peer: string): void {
    this.#queryCache?.update(this.get(peer), this.#now, this.get(peer), this.#now)
  }

  /** Returns the cached query results, updated for this query context and time. Time may have moved forwards or backwards since the last call. */
  refreshQueryCache(context: RosterQueryContext, now: Now): RosterQueryCache {
    if (this.#queryCache === undefined || !isSameRosterQueryContext(this.#queryCache.viewpoint, context))
      this.#queryCache = new RosterQueryCache(context)
    const then = this.#now
    if (then.monoMs === now.monoMs && then.wallMs === now.wallMs) return this.#queryCache
    this.#now = now
    let changed = this.#listCertificateChanges(then)
    if (this.#bySilence.length > 0)
      for (const limitMs of listSilenceTimeoutsMs(context))
        changed = changed.concat(this.#listSilenceChanges(then, limitMs))
    if (changed.length > 0) for (const entry of new Set(changed)) this.#queryCache.update(entry, then, entry, now)
    return this.#queryCache
  }

  /** Forces the next step to run the rules and to recompute all queries from scratch. Tests compare the cached results with these recomputed ones. */
  clearQueryCache(): void {
    this.#queryCache = undefined
  }

  #listSilenceChanges(then: Now, limitMs: number): RosterEntry[] {
    const earlierMs = Math.min(then.monoMs, this.#now.monoMs)
    const laterMs = Math.max(then.monoMs, this.#now.monoMs)
    const [oldest] = this.#bySilence.first(1)
    if (oldest === undefined || isReachable(oldest, laterMs, limitMs)) return []
    return this.#bySilence.range(
      entry => !isReachable(entry, earlierMs, limitMs),
      entry => !isReachable(entry, laterMs, limitMs)
    )
  }

  #listCertificateChanges(then: Now): RosterEntry[] {
    const { wallMs } = this.#now
    if (this.#certificateWindow.fromMs <= wallMs && wallMs < this.#certificateWindow.untilMs) return []
    this.#certificateWindow = { fromMs: -Infinity, untilMs: Infinity }
    for (const entry of this.values()) this.#narrowCertificateWindow(entry)
    const isCrossed = (ms: number): boolean => Math.min(then.wallMs, wallMs) < ms && ms <= Math.max(then.wallMs, wallMs)
    return [...this.values()].filter(entry => certificateTimesMs(entry).some(isCrossed))
  }

  #narrowCertificateWindow(entry: RosterEntry): void {
    for (const ms of certificateTimesMs(entry)) {
      if (ms <= this.#now.wallMs) this.#certificateWindow.fromMs = Math.max(this.#certificateWindow.fromMs, ms)
      else this.#certificateWindow.untilMs = Math.min(this.#certificateWindow.untilMs, ms)
    }
  }
}

/**
 * Whether two entries have the same membership data. A comparison by identity is enough, because the roster reuses an object as long as its
 * content is unchanged.
 */
function isSameMembership(a: RosterEntry | undefined, b: RosterEntry | undefined): boolean {
  if (a?.admission.by !== 'certificate') return b?.admission.by !== 'certificate'
  if (a.admission !== b?.admission || (a.silentMonoMs === undefined) !== (b.silentMonoMs === undefined)) return false
  const [was, is] = [a.announcement, b.announcement]
  // If the announced class name differs from the name in the certificate, an upgrade may have renamed the class. Whether the certificate is
  // valid then depends on the running version, so compare that version too.
  const hasSameClass = was.class === is.class && (is.class === a.admission.class || was.running === is.running)
  return hasSameClass && was.name === is.name && was.labels === is.labels && was.groups === is.groups
}

function certificateTimesMs({ admission }: RosterEntry): readonly number[] {
  return admission.by === 'certificate' ? [admission.fromMs, admission.untilMs] : []
}

function orderedBy(timeOf: (entry: RosterEntry) => number): (a: RosterEntry, b: RosterEntry) => boolean {
  return (a, b) => (timeOf(a) === timeOf(b) ? a.announcement.peer < b.announcement.peer : timeOf(a) < timeOf(b))
}

/** The cache of announcement parts is cleared when it reaches this size, so that other peers cannot exhaust this peer's memory. */
const internedPartsMax = 256

/** Deduplicates the parts of announcements to save memory, because many peers announce identical values. */
class AnnouncementInterner {
  readonly #texts = new Map<string, unknown>()
  readonly #objects = new Map<string, unknown>()

  /** Returns a copy of the announcement that shares equal parts with earlier announcements. `last` is the same peer's previous copy. */
  internAnnouncement(announcement: Announcement, last: Announcement | undefined): Announcement {
    const copy = { ...announcement }
    copy.peer = last?.peer ?? copy.peer
    copy.network = this.#intern(copy.network, last?.network)
    copy.class = this.#intern(copy.class, last?.class)
    copy.instar = this.#intern(copy.instar, last?.instar)
    copy.groups = this.#intern(copy.groups, last?.groups)
    copy.running = this.#intern(copy.running, last?.running)
    if (copy.labels !== undefined) copy.labels = this.#intern(copy.labels, last?.labels)
    if (copy.served !== undefined) copy.served = this.#intern(copy.served, last?.served)
    if (copy.updates !== undefined) copy.updates = this.#intern(copy.updates, last?.updates)
    if (copy.pastFailures !== undefined) copy.pastFailures = this.#intern(copy.pastFailures, last?.pastFailures)
    copy.versions = copy.versions.some(({ wait }) => wait !== undefined)
      ? copy.versions.map(each => this.#internVersion(each))
      : this.#intern(copy.versions)
    if (last?.run !== undefined && isSameJson(copy.run, last.run)) copy.run = last.run
    return copy
  }

  /** Returns an object equal to `admission`. To save memory, the result reuses cached parts (interning). */
  internAdmission(admission: PeerAdmission, last: PeerAdmission | undefined): PeerAdmission {
    if (last !== undefined && isSameJson(admission, last)) return last
    return admission.by === 'certificate' ? { ...admission, groups: this.#intern(admission.groups) } : admission
  }

  /**
   * Deduplicate each field separately. Whole version entries are seldom equal, because the `reason` of waiting peers often contains a
   * different number.
   */
  #internVersion(version: Announcement['versions'][number]): Announcement['versions'][number] {
    const copy = { ...version }
    copy.chainId = this.#intern(copy.chainId)
    if (copy.reason !== undefined) copy.reason = this.#intern(copy.reason)
    if (copy.wait !== undefined) copy.wait = this.#intern(copy.wait)
    return copy
  }

  #intern<T>(part: T, last?: T): T {
    if (last !== undefined && isSameJson(part, last)) return last
    const parts = typeof part === 'string' ? this.#texts : this.#objects
    const key = typeof part === 'string' ? part : JSON.stringify(part)
    const known = parts.get(key)
    if (known !== undefined) return known as T
    if (parts.size >= internedPartsMax) parts.clear()
    parts.set(key, part)
    return part
  }
}
