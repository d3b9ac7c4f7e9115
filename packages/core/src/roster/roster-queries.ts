import {
  type Announcement,
  type ClassLineage,
  findClassLineage,
  isSameJson,
  type PeerConfig,
  type PeerWithRollOutPosition,
  SortedList,
  toPeerWithRollOutPosition,
  type VersionLog
} from '@instar/formats'
import type { Now } from '../now.js'
import { isAdmitted, isReachable, type RosterEntry } from './entry.js'

/**
 * The part of this peer's state that roster queries need to classify other peers. It seldom changes. After each change, the queries must
 * scan all peers again.
 */
export interface RosterQueryContext {
  readonly config: PeerConfig
  readonly log: VersionLog
  /** The versions at which the history has forked, including resolved forks. */
  readonly forks: readonly number[]
  readonly lineage: ClassLineage | undefined
}

/** A snapshot of an admitted peer, with the derived attributes that queries about other peers use. */
export interface AdmittedPeerSnapshot {
  readonly entry: RosterEntry
  readonly announcement: Announcement
  /**
   * The newest version that the other peer has committed. The value is 0 in two cases:
   * - The other peer runs a version that the local peer does not know. The unknown version may supersede earlier ones, so the local peer
   *   cannot tell which versions the other peer has committed.
   * - The other peer has committed a version on the other side of a fork.
   */
  readonly committed: number
  /** The first version at which the other peer's version history differs from this peer's (§6), or Infinity if they agree. */
  readonly differsFrom: number
  /** The class that the peer announces. Undefined if no trusted version has this class. */
  readonly lineage: ClassLineage | undefined
  /** Whether the other peer runs the same class as the local peer, even if an upgrade has renamed the class. */
  readonly isOwnClass: boolean
  /**
   * The class to which this peer attributes the other peer's failure reports and delays, or undefined if unknown. The class in the other
   * peer's certificate takes priority over the class that it announces. Otherwise a malicious peer could claim to belong to a tiny class,
   * where a few reports are enough to stop an upgrade.
   */
  readonly objectsAs: ClassLineage | undefined
  /** `objectsAs` as a string, for use as a map key; see `classKey`. */
  readonly objectsIn: string | undefined
  /** Whether the peer is live, or has been silent for at most `unreachableAfterMs`. */
  readonly isReachable: boolean
  /** Whether the peer is live, or has been stopped or unreachable for at most the grace period `introduceGraceMs`. */
  readonly isInGrace: boolean
}

/** Derives the attributes of another peer that roster queries use. Returns undefined if the peer is not admitted (R21). */
function toAdmittedPeerSnapshot(
  context: RosterQueryContext,
  entry: RosterEntry | undefined,
  now: Now
): AdmittedPeerSnapshot | undefined {
  if (entry === undefined || !isAdmitted(context, entry, now)) return undefined
  const { config, log, forks, lineage: own } = context
  const { announcement, admission } = entry
  const lineage = findClassLineage(log, announcement.class, announcement.running.version)
  const objectsAs = (admission.by === 'certificate' ? findClassLineage(log, admission.class) : undefined) ?? lineage
  const differsFrom = findFirstDivergingVersion(log, forks, announcement)
  return {
    entry,
    announcement,
    committed: announcement.floor >= differsFrom ? 0 : findCommittedVersion(log, announcement),
    differsFrom,
    lineage,
    isOwnClass: lineage !== undefined && lineage.since === own?.since && lineage.className === own.className,
    objectsAs,
    objectsIn: objectsAs === undefined ? undefined : classKey(objectsAs),
    isReachable: isReachable(entry, now.monoMs, config.timing.unreachableAfterMs),
    isInGrace: isReachable(entry, now.monoMs, config.timing.introduceGraceMs)
  }
}

function findCommittedVersion(log: VersionLog, { floor, running, versions }: Announcement): number {
  if (Math.max(floor, running.version) > log.length) return 0
  // `floor` is the lowest version that the peer can still run, and is normally committed. But a superseding version can replace a version
  // during its trial. The replaced version then becomes the `floor` without having passed its trial, so do not treat it as committed.
  const isSuperseded = versions.some(({ version, phase }) => version === floor && phase === 'superseded')
  return isSuperseded ? floor - 1 : floor
}

/**
 * Returns the timeouts for silent peers. When a peer has been silent for one of these durations, its attributes can change; see
 * `toAdmittedPeerSnapshot`.
 */
export function listSilenceTimeoutsMs({ config: { timing } }: RosterQueryContext): readonly number[] {
  return [timing.introduceGraceMs, timing.unreachableAfterMs]
}

/** Returns a peer's position in the roll-out order, and caches it in the roster entry; see `computeRollOutPosition`. */
export function cachedRollOutPosition(versionHash: string, { entry }: AdmittedPeerSnapshot): PeerWithRollOutPosition {
  entry.placed = toPeerWithRollOutPosition(entry.announcement.peer, versionHash, entry.placed)
  return entry.placed
}

/** Returns a key that identifies a class. The key stays the same when an upgrade renames the class. */
export function classKey({ since, className }: ClassLineage): string {
  return `${since} ${className}`
}

export function isSameRosterQueryContext(a: RosterQueryContext, b: RosterQueryContext): boolean {
  return a.config === b.config && a.log === b.log && a.lineage === b.lineage && isSameJson(a.forks, b.forks)
}

/**
 * Returns the first version at which another peer follows a different history (§6), or Infinity if no difference is known.
 *
 * An announcement contains the chain ids of only a few versions, so it may not show exactly where the histories split. This function
 * assumes that they split at the first known fork after the last version whose chain id matches.
 */
export function findFirstDivergingVersion(
  log: VersionLog,
  forks: readonly number[],
  { running, versions }: Announcement
): number {
  let other = Infinity
  let same = 0
  for (const { version, chainId } of [running, ...versions]) {
    const own = log[version - 1]?.chainId
    if (own === undefined) continue
    if (own.startsWith(chainId)) same = Math.max(same, version)
    else other = Math.min(other, version)
  }
  if (other === Infinity) return Infinity
  return Math.min(other, ...forks.filter(version => version > same))
}

/**
 * A query about the admitted peers, for example "at which peers has version 7 failed, by class?".
 *
 * The roster caches the result, and reruns the query's functions only for peers that change. To keep the cache correct, those functions may
 * read only their arguments, the `RosterQueryContext`, `version` and `parameter`.
 */
export interface RosterQuery<Item> {
  /** The query's name. The name and `version` together form the cache key. */
  readonly name: string
  /** The result includes only peers that share this peer's history up to this version (§6). Use 0 to include all admitted peers. */
  readonly version: number
  /** An extra value on which the query's functions depend. Changing the value invalidates the cached result. */
  readonly parameter?: unknown
  /** Returns the key of the list to which a peer belongs, or undefined if it belongs to none. */
  readonly keyOf: (peer: AdmittedPeerSnapshot) => string | undefined
  readonly listing: RosterResultListFormat<Item>
}

/** Defines the items in a query's result lists, and their sort order. */
export interface RosterResultListFormat<Item> {
  /**
   * Returns the list item for a peer, or undefined to omit the peer. The function need not be fast: it runs only when the peer's list key
   * (see `keyOf`) changes.
   */
  itemOf(peer: AdmittedPeerSnapshot): Item | undefined
  readonly isBefore: (a: Item, b: Item) => boolean
  /**
   * Set this if a list item contains more than the peer's id, and so can change. The item is then rebuilt after each announcement of that
   * peer. Rebuilding must not change the item's position in the sort order.
   */
  readonly isVolatile?: boolean
}

/** Makes a roster query list peer ids in ascending order, so that peers with the same roster produce the same list. */
export const peerIdListFormat: RosterResultListFormat<string> = {
  itemOf: ({ announcement }) => announcement.peer,
  isBefore: (a, b) => a < b
}

/** The cached result of a roster query, updated incrementally as peers change. */
class CachedQueryResult<Item> {
  /** The result lists, by the key that the query assigns to each peer. No list is empty. */
  readonly lists = new Map<string, SortedList<Item>>()
  readonly question: RosterQuery<Item>

  constructor(question: RosterQuery<Item>) {
    this.question = question
  }

  /**
   * Updates the result lists after one peer has changed. `before` or `after` is undefined if the peer is unknown or not admitted at that
   * point. Returns whether a list has changed.
   */
  update(before: AdmittedPeerSnapshot | undefined, after: AdmittedPeerSnapshot | undefined): boolean {
    const from = this.#keyOf(before)
    const to = this.#keyOf(after)
    if (from === to) return to !== undefined && after !== undefined && this.#refresh(to, after)
    const isDeleted = before !== undefined && from !== undefined && this.#change('delete', from, before)
    const isAdded = after !== undefined && to !== undefined && this.#change('add', to, after)
    return isDeleted || isAdded
  }

  /**
   * Updates the list item of a peer that has changed but stays in the same list. Does nothing unless the query is marked `isVolatile`.
   * Returns whether the item has changed.
   */
  #refresh(key: string, peer: AdmittedPeerSnapshot): boolean {
    const { listing } = this.question
    const item = listing.isVolatile === true ? listing.itemOf(peer) : undefined
    return item !== undefined && !isSameJson(this.lists.get(key)?.replace(item), item)
  }

  #keyOf(peer: AdmittedPeerSnapshot | undefined): string | undefined {
    return peer !== undefined && this.question.version < peer.differsFrom ? this.question.keyOf(peer) : undefined
  }

  #change(change: 'add' | 'delete', key: string, peer: AdmittedPeerSnapshot): boolean {
    const { listing } = this.question
    const item = listing.itemOf(peer)
    if (item === undefined) return false
    const list = this.lists.get(key) ?? new SortedList(listing.isBefore)
    if (list.length === 0) this.lists.set(key, list)
    list[change](item)
    if (list.length === 0) this.lists.delete(key)
    return true
  }
}

/**
 * A cached query result is dropped if it is not read for this long. The period is long because rebuilding a result scans all peers, and
 * other peers must not be able to force frequent rebuilds.
 */
const cacheIdleMsMax = 15 * 60_000

interface CacheEntry {
  readonly tally: Pick<CachedQueryResult<unknown>, 'update'> & {
    readonly question: Pick<RosterQuery<unknown>, 'parameter'>
  }
  readMonoMs: number
  /** Whether the query result was read since the last call of `resetReadTracking`. */
  isWatched: boolean
}

/** The cached results of recent queries about other peers. The results are valid for one `RosterQueryContext`. */
export class RosterQueryCache {
  readonly viewpoint: RosterQueryContext
  readonly #cache = new Map<string, CacheEntry>()
  #hasChanged = true

  constructor(context: RosterQueryContext) {
    this.viewpoint = context
  }

  /** Whether any query result that was read since the last call of `resetReadTracking` has changed. */
  get hasChanged(): boolean {
    return this.#hasChanged
  }

  /** Resets the tracking of which query results were read, and drops long-unused results. Call this before the lifecycle rules run. */
  resetReadTracking({ monoMs }: Now): void {
    this.#hasChanged = false
    for (const [id, cached] of this.#cache) {
      if (!cached.isWatched && monoMs - cached.readMonoMs > cacheIdleMsMax) this.#cache.delete(id)
      cached.isWatched = false
    }
  }

  /** Returns the result of a query. Scans `entries` only if the result is not cached. */
  query<Item>(
    question: RosterQuery<Item>,
    entries: Iterable<RosterEntry>,
    now: Now
  ): ReadonlyMap<string, SortedList<Item>> {
    const id = `${question.name} ${question.version}`
    let cached = this.#cache.get(id)
    if (cached === undefined || cached.tally.question.parameter !== question.parameter) {
      if (cached?.isWatched === true) this.#hasChanged = true
      cached = { tally: new CachedQueryResult(question), readMonoMs: now.monoMs, isWatched: true }
      for (const entry of entries) cached.tally.update(undefined, toAdmittedPeerSnapshot(this.viewpoint, entry, now))
      this.#cache.set(id, cached)
    }
    cached.readMonoMs = now.monoMs
    cached.isWatched = true
    return (cached.tally as CachedQueryResult<Item>).lists
  }

  /**
   * Updates all cached query results after one peer has changed. `before` is that peer's previous entry, and `then` is the time of the
   * previous update.
   */
  update(before: RosterEntry | undefined, then: Now, after: RosterEntry | undefined, now: Now): void {
    if (this.#cache.size === 0) return
    const was = toAdmittedPeerSnapshot(this.viewpoint, before, then)
    const is = toAdmittedPeerSnapshot(this.viewpoint, after, now)
    for (const { tally, isWatched } of this.#cache.values())
      if (tally.update(was, is) && isWatched) this.#hasChanged = true
  }
}
