import { isFailedOrInconclusive, reportsFailure, type Announcement } from '../announcement/announcement.js'
import type { Now } from '../now.js'
import type { PeerState } from '../state/state.js'
import { findHistoryConflict } from '../state/history.js'
import {
  classKey,
  findFirstDivergingVersion,
  peerIdListFormat,
  type AdmittedPeerSnapshot,
  type RosterQuery,
  type RosterQueryCache
} from '../roster/roster-queries.js'
import { announcesVersionSkip, findAnnouncedProgress, isAdmitted } from '../roster/entry.js'
import { SortedList, type Sequence } from '../roster/sorted-list.js'
import { extractUpdateProgress } from '../hosting/instar-releases.js'
import { isStoppedPhase, type PastFailure } from '../phase.js'
import { findInstarUpdate, hasChannels } from '../version-log/version-log.js'
import { findClassRollOutSettings, instarUpdateClassName } from '../state/roll-out-settings.js'
import { channelOf, takesPartInRollOut } from '../version-log/channels.js'
import { omitUndefined } from '../primitives/defined.js'
import type { InconclusiveTrial } from '../health/inconclusive.js'

/** The fraction of the admitted peers that must report a problem to stop an upgrade. Each class is counted separately. */
export const blockingPeerShare = 0.05

/**
 * Groups the admitted peers into one list per key, using a cached query. Only the first call scans all peers. The lists are updated in
 * place as peers change, so do not keep them.
 *
 * Lifecycle rules must read other peers only through this file. An announcement makes the rules run again only if it changes the result
 * of such a query.
 */
function queryPeers<Item>(
  state: Readonly<PeerState>,
  now: Now,
  query: RosterQuery<Item>
): ReadonlyMap<string, SortedList<Item>> {
  return refreshPeerQueryCache(state, now).query(query, state.roster.values(), now)
}

/**
 * Like `queryPeers`, for a query about the roll-out of a version. Each channel has its own roll-out, so the query sees only the peers of
 * this peer's channel. If the version is an update of Instar, the query treats all peers that accept updates as one class, and sees each
 * peer's progress with that update.
 */
export function queryRollOutPeers<Item>(
  state: Readonly<PeerState>,
  now: Now,
  query: RosterQuery<Item>
): ReadonlyMap<string, SortedList<Item>> {
  const { log } = state
  const { name, version, keyOf, listing } = query
  const update = findInstarUpdate(log, version)
  if (update === undefined)
    return queryPeers(state, now, {
      ...query,
      keyOf: peer => (isInRollOut(state, peer, version) ? keyOf(peer) : undefined)
    })
  const asUpdating = (peer: AdmittedPeerSnapshot): AdmittedPeerSnapshot | undefined => {
    const { announcement } = peer
    const there = extractUpdateProgress(announcement, { ...update, version })
    if (announcement.updates === undefined || isStoppedPhase(there.phase)) return undefined
    // The other peer may have skipped this release of Instar in favour of a repair that this peer does not know yet. Its phase `committed`
    // then proves nothing about this release.
    const isUnproven =
      there.phase === 'committed' && announcement.newest > log.length && announcement.instar !== update.release
    const versions = [isUnproven ? { ...there, phase: 'waiting' as const } : there]
    return { ...peer, objectsIn: instarUpdateClassName, announcement: { ...announcement, versions, pastFailures: [] } }
  }
  const read =
    <T>(of: (peer: AdmittedPeerSnapshot) => T) =>
    (peer: AdmittedPeerSnapshot): T | undefined => {
      const seen = asUpdating(peer)
      return seen && of(seen)
    }
  return queryPeers(state, now, {
    ...query,
    name: `${name} of an update`,
    keyOf: read(keyOf),
    listing: { ...listing, itemOf: read(peer => listing.itemOf(peer)) }
  })
}

/**
 * Whether another peer takes part in the same roll-out of a service version as this peer. The other peer must follow the same channel, and
 * the version must be offered to it.
 */
export function isInRollOut(
  { log, lineage, isWithoutService }: Readonly<PeerState>,
  { announcement }: AdmittedPeerSnapshot,
  version: number
): boolean {
  const channel = channelOf(announcement)
  if (channel !== channelOf(lineage ?? {}) && !isWithoutService) return false
  return !hasChannels(log) || takesPartInRollOut(log, { channel, running: announcement.running.version }, version)
}

/** Returns the key of the class with which this peer is counted in the roll-out of a version; see `AdmittedPeerSnapshot.objectsIn`. */
function ownClassKey({ log, lineage }: Readonly<PeerState>, version: number): string | undefined {
  return findInstarUpdate(log, version) === undefined ? lineage && classKey(lineage) : instarUpdateClassName
}

/** Returns the sorted ids of all peers that match a condition. This is a shortcut for `queryPeers`. */
export function listMatchingPeers(
  state: Readonly<PeerState>,
  now: Now,
  name: string,
  version: number,
  matches: (peer: AdmittedPeerSnapshot) => boolean
): SortedList<string> {
  const keyOf = (peer: AdmittedPeerSnapshot) => (matches(peer) ? name : undefined)
  return (
    queryPeers(state, now, { name, version, keyOf, listing: peerIdListFormat }).get(name) ??
    new SortedList(peerIdListFormat.isBefore)
  )
}

/** Updates and returns the cached results of queries about other peers. */
export function refreshPeerQueryCache(state: Readonly<PeerState>, now: Now): RosterQueryCache {
  const { roster, config, log, lineage } = state
  return roster.refreshQueryCache({ config, log, lineage, forks: listForkVersions(state) }, now)
}

/**
 * Returns the classes in which enough peers object to an upgrade to block it. The result is sorted by class and lists the objecting peers.
 * A peer objects if it reports a failure, for example. The threshold is a share of the class's admitted peers, including this peer. Silent
 * peers are left out, because replaced machines would otherwise outnumber the live ones. Each class is counted separately, so that a large
 * class cannot outvote a small one.
 *
 * @param objections a query for the objecting peers, keyed by `objectsIn`
 */
export function findClassesBlockingUpgrade(
  state: Readonly<PeerState>,
  now: Now,
  objections: RosterQuery<string>
): Array<[key: string, peers: SortedList<string>]> {
  const { version } = objections
  const objecting = queryRollOutPeers(state, now, objections)
  if (objecting.size === 0) return []
  const admitted = queryRollOutPeers(state, now, { name: 'admitted', version, ...byClass(peer => peer.isReachable) })
  const own = ownClassKey(state, version)
  return [...objecting]
    .filter(
      ([key, peers]) => peers.length >= blockingPeerShare * ((admitted.get(key)?.length ?? 0) + (key === own ? 1 : 0))
    )
    .sort(([a], [b]) => (a < b ? -1 : 1))
}

/**
 * Counts the other admitted peers that run the same class and follow the same channel as this peer, and that share its version history up
 * to `version`.
 */
export function countAdmittedPeersInOwnClass(state: Readonly<PeerState>, version: number, now: Now): number {
  const isCounted = (peer: AdmittedPeerSnapshot) => peer.isOwnClass && isInRollOut(state, peer, version)
  return listMatchingPeers(state, now, 'admitted of own class', version, isCounted).length
}

/** Returns the first version at which another peer follows a different history (§6), or Infinity if no difference is known. */
export function findFirstDivergentVersion(state: Readonly<PeerState>, announcement: Announcement): number {
  return findFirstDivergingVersion(state.log, listForkVersions(state), announcement)
}

function listForkVersions(state: Readonly<PeerState>): readonly number[] {
  const conflict = findHistoryConflict(state)
  const forks = conflict === undefined ? [] : [conflict]
  for (const version of state.forked) forks.push(version)
  for (const version of state.decided.keys()) forks.push(version)
  return forks
}

/** Whether the peer with this id has announced a valid certificate, or is this peer itself. */
export function isAdmittedPeer(state: Readonly<PeerState>, peer: string, now: Now): boolean {
  if (peer === state.config.peer) return true
  const entry = state.roster.get(peer)
  return entry !== undefined && isAdmitted(state, entry, now)
}

/**
 * Decides which reported failures and inconclusive results of one version still count after a resume. The health gate, the schedules and
 * the status report all use this classifier.
 */
export interface FailureClassifier {
  /** Changes whenever the results of the functions below can change. Use it as the `parameter` of a roster query, to invalidate its cache. */
  readonly parameter: unknown
  /** Whether the peer reports a failure that no resume has cleared. */
  readonly hasFailed: (peer: AdmittedPeerSnapshot) => boolean
  /** Whether the peer is live, and reports an inconclusive trial that no resume has cleared. */
  readonly isInconclusive: (peer: AdmittedPeerSnapshot) => boolean
  /** Whether the peer reports a failure or an inconclusive result that is ignored because of a later resume. */
  readonly isExcused: (peer: AdmittedPeerSnapshot) => boolean
}

export function createFailureClassifier({ log, resumedHere }: Readonly<PeerState>, version: number): FailureClassifier {
  const resumed = resumedHere.get(version)
  const order = resumed?.isByOperator === false ? resumed.order : undefined
  const reportOf = ({ entry, announcement, objectsAs }: AdmittedPeerSnapshot) => {
    const progress = findAnnouncedProgress(announcement, version)
    if (progress === undefined || !isFailedOrInconclusive(progress)) return 'none'
    // Ignore reports from a class that the version does not change, because that class runs no new code that could fail.
    if (findClassRollOutSettings(log, objectsAs, version) === undefined) return 'none'
    // The other peer reports that its rehearsal has rejected the version. After a signed resume, ignore the report, because the resume will
    // reach the reporting peer too. That peer stays in its wave until it upgrades or announces that it is blocked.
    if (progress.isCaught === true) return resumed?.order === undefined ? 'inconclusive' : 'none'
    if (progress.isExcused === true) return 'excused'
    const report = reportsFailure(progress) ? 'failed' : 'inconclusive'
    // An operator's local resume does not clear another peer's inconclusive result. Only the authors can do that (promise E).
    if (report === 'inconclusive' && resumed?.isByOperator === true && progress.afterResume === resumed.order)
      return report
    // A peer that was offline receives a resume late, possibly after it has heard of newer failures. Arrival times would then wrongly
    // excuse those failures. So a failure always counts if its `afterResume` field says that it happened after this resume.
    if (resumed === undefined || (order !== undefined && progress.afterResume === order)) return report
    return (entry.troubleMonoMs.get(version) ?? Infinity) > resumed.monoMs ? report : 'excused'
  }
  return {
    parameter: resumed,
    hasFailed: peer => reportOf(peer) === 'failed',
    isInconclusive: peer => peer.isReachable && reportOf(peer) === 'inconclusive',
    isExcused: peer => reportOf(peer) === 'excused'
  }
}

/** Returns a roster query for the peers at which a version has failed, grouped by class. */
export function failedPeersQuery(state: Readonly<PeerState>, version: number): RosterQuery<string> {
  const { parameter, hasFailed } = createFailureClassifier(state, version)
  return { name: 'failed', version, parameter, ...byClass(hasFailed) }
}

/**
 * Returns the fields of a roster query that list the ids of the matching peers. The peers are grouped by the class towards which their
 * reports count.
 */
function byClass(matches: (peer: AdmittedPeerSnapshot) => boolean): Pick<RosterQuery<string>, 'keyOf' | 'listing'> {
  return { keyOf: peer => (matches(peer) ? peer.objectsIn : undefined), listing: peerIdListFormat }
}

/**
 * Returns the live peers whose trial of a version is inconclusive, grouped by class. A class is omitted if one of its peers has passed its
 * trial with real calls.
 */
export function findInconclusivePeers(
  state: Readonly<PeerState>,
  version: number,
  now: Now
): Map<string, SortedList<string>> {
  const { parameter, isInconclusive, hasFailed } = createFailureClassifier(state, version)
  const select = (name: string, matches: (peer: AdmittedPeerSnapshot) => boolean) =>
    queryRollOutPeers(state, now, { name, version, parameter, ...byClass(matches) })
  const inconclusive = new Map(select('inconclusive', isInconclusive))
  // For an update of Instar, skip the search for peers that have passed their trial with real calls. Peers announce such a pass only for
  // versions of the service.
  if (inconclusive.size === 0 || findInstarUpdate(state.log, version) !== undefined) return inconclusive
  const passed = select(
    'tested',
    peer =>
      Math.min(peer.announcement.tested ?? 0, peer.committed) >= version &&
      !hasFailed(peer) &&
      !announcesVersionSkip(peer.announcement, version)
  )
  for (const key of passed.keys()) inconclusive.delete(key)
  if (state.lineage !== undefined && (state.tested ?? 0) >= version) inconclusive.delete(classKey(state.lineage))
  return inconclusive
}

/** Returns the peers of this peer's class whose inconclusive trial pauses the later waves. */
export function listInconclusivePeersInOwnClass(
  state: Readonly<PeerState>,
  version: number,
  now: Now
): Sequence<string> {
  return findInconclusivePeers(state, version, now).get(ownClassKey(state, version) ?? '') ?? []
}

/**
 * Returns the announcement fields `afterResume` and `isExcused`. Other peers use these fields to decide whether a signed resume has cleared
 * this peer's failure or inconclusive trial. The parameter `doubt` is the inconclusive result, if there is one.
 */
export function buildResumeAnnouncementFields(
  { resumedHere }: PeerState,
  version: number,
  doubt?: InconclusiveTrial
): Omit<PastFailure, 'phase'> {
  const { order, isExcused } = resumedHere.get(version) ?? {}
  return omitUndefined({ afterResume: order, isExcused: isExcused === true || doubt?.isExcused })
}
