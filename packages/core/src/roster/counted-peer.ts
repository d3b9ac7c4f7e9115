import type { Announcement } from '../announcement/announcement.js'
import { toPlaced, type Placed } from './roll-out-position.js'
import type { PeerConfig } from '../config.js'
import type { Now } from '../now.js'
import { findLineage, type Lineage, type VersionLog } from '../version-log/version-log.js'
import { isAdmitted, isReachable, type RosterEntry } from './entry.js'
import { firstDifference } from './same-history.js'

/** The part of this peer's state that is needed to classify other peers. It seldom changes, but each change forces a recount of all peers. */
export interface Viewpoint {
  readonly config: PeerConfig
  readonly log: VersionLog
  /** The versions at which the history has forked, including resolved forks. */
  readonly forks: readonly number[]
  readonly lineage: Lineage | undefined
}

/** A snapshot of an admitted peer, with the derived attributes that queries about other peers use. */
export interface CountedPeer {
  readonly entry: RosterEntry
  readonly announcement: Announcement
  /**
   * The peer has committed the versions up to this one. It is 0 if the peer runs a version that this peer does not know, because
   * that version may have replaced a bad one that the peer has skipped or given up.
   * It is also 0 if the peer has committed a version on the other side of a fork.
   */
  readonly committed: number
  /** The first version at which the peer follows another history (§6), or Infinity. */
  readonly differsFrom: number
  /** The class that the peer announces. Undefined if no trusted version has this class. */
  readonly lineage: Lineage | undefined
  /** Whether the other peer runs the same class as the local peer, even if an upgrade has renamed the class. */
  readonly isOwnClass: boolean
  /**
   * The class for which the peer's failure reports and delays are counted, or undefined if unknown. The class in the
   * certificate overrides the announced class. Otherwise a peer could claim to belong to a tiny class, where a few reports are enough to
   * stop an upgrade.
   */
  readonly objectsAs: Lineage | undefined
  /** The key of that class; see `classKey`. */
  readonly objectsIn: string | undefined
  /** Whether the peer is live, or has been silent for at most `unreachableAfterMs`. */
  readonly isReachable: boolean
  /** Whether the peer is live, or has been silent for at most `introduceGraceMs`. */
  readonly isInGrace: boolean
}

/** Derives the attributes of another peer that roster queries use. Returns undefined if the peer is not admitted (R21). */
export function toCountedPeer(viewpoint: Viewpoint, entry: RosterEntry | undefined, now: Now): CountedPeer | undefined {
  if (entry === undefined || !isAdmitted(viewpoint, entry, now)) return undefined
  const { config, log, forks, lineage: own } = viewpoint
  const { announcement, admission } = entry
  const lineage = findLineage(log, announcement.class, announcement.running.version)
  const objectsAs = (admission.by === 'certificate' ? findLineage(log, admission.class) : undefined) ?? lineage
  const differsFrom = firstDifference(log, forks, announcement)
  return {
    entry,
    announcement,
    committed: announcement.floor >= differsFrom ? 0 : committedOf(log, announcement),
    differsFrom,
    lineage,
    isOwnClass: lineage !== undefined && lineage.since === own?.since && lineage.className === own.className,
    objectsAs,
    objectsIn: objectsAs === undefined ? undefined : classKey(objectsAs),
    isReachable: isReachable(entry, now.monoMs, config.timing.unreachableAfterMs),
    isInGrace: isReachable(entry, now.monoMs, config.timing.introduceGraceMs)
  }
}

function committedOf(log: VersionLog, { floor, running, versions }: Announcement): number {
  if (Math.max(floor, running.version) > log.length) return 0
  // A repair can end the trial of the version that it supersedes. That version is then the peer's floor, although it has never passed.
  const isSuperseded = versions.some(({ version, phase }) => version === floor && phase === 'superseded')
  return isSuperseded ? floor - 1 : floor
}

/** Returns the timeouts at which a silent peer's attributes (see `toCountedPeer`) can change. */
export function silenceLimitsMs({ config: { timing } }: Viewpoint): readonly number[] {
  return [timing.introduceGraceMs, timing.unreachableAfterMs]
}

/** Returns a peer's position in the roll-out order; see `placeOf`. */
export function rollOutPositionOf(versionHash: string, { entry }: CountedPeer): Placed {
  entry.placed = toPlaced(entry.announcement.peer, versionHash, entry.placed)
  return entry.placed
}

/** Returns a key for a class that stays the same when an upgrade renames the class. */
export function classKey({ since, className }: Lineage): string {
  return `${since} ${className}`
}

export function isSameViewpoint(a: Viewpoint, b: Viewpoint): boolean {
  return a.config === b.config && a.log === b.log && a.lineage === b.lineage && a.forks.join() === b.forks.join()
}
