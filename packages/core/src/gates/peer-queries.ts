import {
  type Announcement,
  channelOf,
  findInstarUpdate,
  hasChannels,
  isFailedOrInconclusive,
  isStoppedPhase,
  omitUndefined,
  type PastFailure,
  reportsFailure,
  type Sequence,
  SortedList,
  takesPartInRollOut
} from '@instar/formats'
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
import { getAnnouncedUpdateProgress } from '../hosting/instar-releases.js'
import { classNameForInstarUpdates, findRollOutSettingsForClass } from '../state/roll-out-settings.js'
import type { InconclusiveTrial } from '../health/inconclusive.js'

/** The fraction of the admitted peers that must report a problem to stop an upgrade. Each class is counted separately. */
export const peerShareToBlockUpgrade = 0.05

/**
 * Runs a query over the other members of the network, and returns the matching items grouped by key. The result is cached, so only the
 * first call scans all peers. Do not store the returned lists, because they are updated in place when peers change.
 *
 * The lifecycle rules must read data about other peers only through the queries in this file. The reason is that a new announcement
 * triggers the rules only if it changes a query's result. A rule that read the data directly would miss changes.
 */
function queryPeers<Item>(
  state: Readonly<PeerState>,
  now: Now,
  query: RosterQuery<Item>
): ReadonlyMap<string, SortedList<Item>> {
  return refreshPeerQueryCache(state, now).query(query, state.roster.values(), now)
}

/**
 * Like `queryPeers`, but limited to the peers that take part in the roll-out of a version. Each release channel has its own roll-out, so
 * only peers that follow the same channel as this peer are included.
 *
 * An update of Instar is a special case. All peers that accept updates then count as one class, and the query receives their progress with
 * the update in place of their progress with the service's versions.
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
      keyOf: peer => (isPeerInSameRollOut(state, peer, version) ? keyOf(peer) : undefined)
    })
  const asUpdating = (peer: AdmittedPeerSnapshot): AdmittedPeerSnapshot | undefined => {
    const { announcement } = peer
    const there = getAnnouncedUpdateProgress(announcement, { ...update, version })
    if (announcement.updates === undefined || isStoppedPhase(there.phase)) return undefined
    // The other peer may announce `committed` without ever having run this release of Instar. That happens if it has skipped straight to a
    // later fix, which this peer does not know yet. Treat such a peer as still waiting.
    const isUnproven =
      there.phase === 'committed' && announcement.newest > log.length && announcement.instar !== update.release
    const versions = [isUnproven ? { ...there, phase: 'waiting' as const } : there]
    return {
      ...peer,
      objectsIn: classNameForInstarUpdates,
      announcement: { ...announcement, versions, pastFailures: [] }
    }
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
 * Whether another peer takes part in the same roll-out of a service version as this peer. The other peer must follow the same release
 * channel, and the version must be released to that peer; see `takesPartInRollOut`.
 */
export function isPeerInSameRollOut(
  { log, lineage, isWithoutService }: Readonly<PeerState>,
  { announcement }: AdmittedPeerSnapshot,
  version: number
): boolean {
  const channel = channelOf(announcement)
  if (channel !== channelOf(lineage ?? {}) && !isWithoutService) return false
  return !hasChannels(log) || takesPartInRollOut(log, { channel, running: announcement.running.version }, version)
}

/**
 * Returns the map key of this peer's class, under which roll-out queries group the peers of that class; see
 * `AdmittedPeerSnapshot.objectsIn`. For an update of Instar, all peers share one key.
 */
function ownClassKey({ log, lineage }: Readonly<PeerState>, version: number): string | undefined {
  return findInstarUpdate(log, version) === undefined ? lineage && classKey(lineage) : classNameForInstarUpdates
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

/** Brings the cache of queries about other peers up to date, and returns the cache. */
export function refreshPeerQueryCache(state: Readonly<PeerState>, now: Now): RosterQueryCache {
  const { roster, config, log, lineage } = state
  return roster.refreshQueryCache({ config, log, lineage, forks: listForkVersions(state) }, now)
}

/**
 * Returns the classes in which enough peers object to an upgrade to block it, each with its objecting peers. The result is sorted by class.
 * A typical objection is a reported failure.
 *
 * A class blocks the upgrade if at least `peerShareToBlockUpgrade` of its members object. The total includes this peer if it runs that class. The
 * total excludes unreachable members, because machines that were replaced long ago could otherwise outnumber the live ones. Each class is
 * counted separately, so that a large class cannot outvote a small one.
 *
 * @param objections a query for the objecting peers, grouped by class (`objectsIn`)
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
      ([key, peers]) =>
        peers.length >= peerShareToBlockUpgrade * ((admitted.get(key)?.length ?? 0) + (key === own ? 1 : 0))
    )
    .sort(([a], [b]) => (a < b ? -1 : 1))
}

/**
 * Counts the other members of the network that are comparable to this peer: they run the same class, follow the same channel, and have the
 * same version history up to `version`.
 */
export function countAdmittedPeersInOwnClass(state: Readonly<PeerState>, version: number, now: Now): number {
  const isCounted = (peer: AdmittedPeerSnapshot) => peer.isOwnClass && isPeerInSameRollOut(state, peer, version)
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
 * Decides which of the failures and inconclusive results that peers report for one version still count. Resuming the roll-out (`instar
 * resume`) clears earlier reports. The health gate, the schedules and the status report all use this classifier.
 */
export interface FailureClassifier {
  /**
   * A cache key that changes whenever this classifier's functions may return different results. Pass it as the `parameter` of a
   * `RosterQuery`, so that the query's cached result is invalidated.
   */
  readonly parameter: unknown
  /** Whether the peer reports a failure that still counts, because the roll-out has not been resumed since. */
  readonly hasFailed: (peer: AdmittedPeerSnapshot) => boolean
  /** Whether the peer is live and reports an inconclusive trial that still counts, because the roll-out has not been resumed since. */
  readonly isInconclusive: (peer: AdmittedPeerSnapshot) => boolean
  /** Whether the peer reports a failure or an inconclusive result that no longer counts, because the roll-out was resumed afterwards. */
  readonly isExcused: (peer: AdmittedPeerSnapshot) => boolean
}

export function createFailureClassifier({ log, resumedHere }: Readonly<PeerState>, version: number): FailureClassifier {
  const resumed = resumedHere.get(version)
  const order = resumed?.isByOperator === false ? resumed.order : undefined
  const reportOf = ({ entry, announcement, objectsAs }: AdmittedPeerSnapshot) => {
    const progress = findAnnouncedProgress(announcement, version)
    if (progress === undefined || !isFailedOrInconclusive(progress)) return 'none'
    // Ignore reports from a class that the version does not change, because that class runs no new code that could fail.
    if (findRollOutSettingsForClass(log, objectsAs, version) === undefined) return 'none'
    // `isCaught` means that the other peer's rehearsal has found the version faulty. Ignore that report once the authors have signed a
    // resume, because the resume will also reach the other peer and let it proceed. The other peer keeps its position in its wave until it
    // upgrades or announces that it is blocked.
    if (progress.isCaught === true) return resumed?.order === undefined ? 'inconclusive' : 'none'
    if (progress.isExcused === true) return 'excused'
    const report = reportsFailure(progress) ? 'failed' : 'inconclusive'
    // `instar resume --local` at this peer does not clear another peer's inconclusive result. Only a resume that the authors have signed
    // can clear it (promise E in docs/internals/rules.md).
    if (report === 'inconclusive' && resumed?.isByOperator === true && progress.afterResume === resumed.order)
      return report
    // A resume normally clears the failures that this peer heard of before the resume arrived. But a peer that was offline can receive the
    // resume after reports of newer failures, and would clear those by mistake. So a failure always counts if its `afterResume` field says
    // that it happened after this resume.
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

/** Returns a query that selects the peers at which a version has failed, grouped by class. */
export function failedPeersQuery(state: Readonly<PeerState>, version: number): RosterQuery<string> {
  const { parameter, hasFailed } = createFailureClassifier(state, version)
  return { name: 'failed', version, parameter, ...byClass(hasFailed) }
}

/** Builds the part of a query that collects the ids of the matching peers, grouped by class (`objectsIn`). */
function byClass(matches: (peer: AdmittedPeerSnapshot) => boolean): Pick<RosterQuery<string>, 'keyOf' | 'listing'> {
  return { keyOf: peer => (matches(peer) ? peer.objectsIn : undefined), listing: peerIdListFormat }
}

/**
 * Returns the live peers whose trial of a version is inconclusive, grouped by class. Once any peer of a class has passed its trial while
 * serving real calls, that whole class is left out.
 */
export function findPeersWithInconclusiveTrial(
  state: Readonly<PeerState>,
  version: number,
  now: Now
): Map<string, SortedList<string>> {
  const { parameter, isInconclusive, hasFailed } = createFailureClassifier(state, version)
  const select = (name: string, matches: (peer: AdmittedPeerSnapshot) => boolean) =>
    queryRollOutPeers(state, now, { name, version, parameter, ...byClass(matches) })
  const inconclusive = new Map(select('inconclusive', isInconclusive))
  // For a service version, the code below drops each class in which some peer has passed its trial with real calls. Skip that step for an
  // update of Instar, because peers do not announce such results for updates.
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

/** Returns the peers that run the same class as this peer, and whose trial is inconclusive. Such trials pause the later waves. */
export function listInconclusivePeersInOwnClass(
  state: Readonly<PeerState>,
  version: number,
  now: Now
): Sequence<string> {
  return findPeersWithInconclusiveTrial(state, version, now).get(ownClassKey(state, version) ?? '') ?? []
}

/**
 * Returns the announcement fields `afterResume` and `isExcused`. The authors can sign a `resume` to continue a paused roll-out. From these
 * fields, other peers determine whether that resume has cleared this peer's failure or inconclusive trial.
 * @param doubt this peer's inconclusive result, if there is one
 */
export function buildAnnouncementFieldsAboutResume(
  { resumedHere }: PeerState,
  version: number,
  doubt?: InconclusiveTrial
): Omit<PastFailure, 'phase'> {
  const { order, isExcused } = resumedHere.get(version) ?? {}
  return omitUndefined({ afterResume: order, isExcused: isExcused === true || doubt?.isExcused })
}
