import {
  type ClassLineage,
  classNameAtVersion,
  computeRollOutPosition,
  findClassLineage,
  findClassUpgrade,
  findSupersedingVersion,
  isFailurePhase,
  isStoppedPhase,
  isSwitchingOrOnTrial,
  type LocalPeerAttributes,
  omitUndefined,
  type PeerCountRow,
  peerIdsPerRowMax,
  type RemotePeerAttributes,
  rollOutPositionBuckets,
  versionEntryOf
} from '@instar/formats'
// A naive reference implementation that scans the whole roster for each query about other peers. Tests compare the cached results against
// it.

import {
  announcesCrashLoop,
  findAnnouncedPhase,
  isServingVersion,
  listPermittedGroups,
  type Now,
  type PeerState,
  resolveTrialHealthPolicy,
  type RosterEntry,
  type VersionProgress
} from '../src/index.js'
import { findFirstDivergentVersion } from '../src/gates/peer-queries.js'
import { isReachable, listAdmittedPeers } from '../src/roster/entry.js'
import { peerWaitTimeoutMs, totalWaitedMs } from '../src/lifecycle/schedule/schedule-peers.js'

const idOf = ({ announcement }: RosterEntry): string => announcement.peer
const keyOf = (lineage: ClassLineage | undefined) => lineage && `${lineage.since} ${lineage.className}`

function listPeersSharingVersion(state: PeerState, version: number, now: Now): RosterEntry[] {
  return listAdmittedPeers(state, now).filter(
    ({ announcement }) => version < findFirstDivergentVersion(state, announcement)
  )
}

function announcedClass({ log }: PeerState, { announcement }: RosterEntry): ClassLineage | undefined {
  return findClassLineage(log, announcement.class, announcement.running.version)
}

function listPeersOfOwnClass(state: PeerState, version: number, now: Now): RosterEntry[] {
  return listPeersSharingVersion(state, version, now).filter(
    entry => keyOf(announcedClass(state, entry)) === keyOf(state.lineage)
  )
}

function groupPeersByClass(state: PeerState, version: number, now: Now) {
  const classOf = (entry: RosterEntry) => {
    const certified =
      entry.admission.by === 'certificate' ? findClassLineage(state.log, entry.admission.class) : undefined
    return certified ?? announcedClass(state, entry)
  }
  const byClass = Map.groupBy(listPeersSharingVersion(state, version, now), entry => keyOf(classOf(entry)))
  byClass.delete(undefined)
  return [...byClass.keys()].sort().map(key => {
    const admitted = byClass.get(key)!
    const own = key === keyOf(state.lineage) ? 1 : 0
    const isChanged = findClassUpgrade(state.log, classOf(admitted[0]!)!, version) !== undefined
    const live = admitted.filter(entry => isReachable(entry, now.monoMs, state.config.timing.unreachableAfterMs))
    return { admitted, isChanged, stoppingCount: Math.max(1, Math.ceil(0.05 * (live.length + own))) }
  })
}

/** Returns the failed peers that make the health check block the version, and the number of peers that have tried the version. */
export function findBlockingFailures(
  state: PeerState,
  version: number,
  now: Now,
  withAhead = false
): { peers: string[]; tried: number } | undefined {
  const untried = [undefined, 'known', 'fetching', 'rehearsing', 'superseded', 'halted', 'forked', 'diverged']
  const resumedMonoMs = state.resumedHere.get(version)?.monoMs ?? -Infinity
  for (const { admitted, isChanged, stoppingCount } of groupPeersByClass(state, version, now)) {
    if (!isChanged) continue
    const failed = admitted.filter(
      ({ announcement, troubleMonoMs }) =>
        (isFailed(announcement, version) && troubleMonoMs.get(version)! > resumedMonoMs) ||
        (withAhead &&
          !announcement.versions.some(({ phase }) => phase === 'diverged') &&
          (findAnnouncedPhase(announcement, version) === 'superseded' ||
            announcement.running.version > state.log.length))
    )
    const tried = new Set([
      ...admitted
        .filter(each => findCommittedVersion(state, each) < (findSupersedingVersion(state.log, version) ?? Infinity))
        .filter(
          each => !untried.includes(findAnnouncedPhase(each.announcement, version, findCommittedVersion(state, each)))
        ),
      ...failed
    ]).size
    if (
      failed.length >= Math.max(2, stoppingCount, (resolveTrialHealthPolicy(state, version).abortPercent / 100) * tried)
    )
      return { peers: failed.map(idOf), tried }
  }
  // A second pass also counts the peers that are already past this version. The gate's reason then omits the number of peers that tried it,
  // so `tried` is NaN.
  if (withAhead || state.resumedHere.has(version)) return undefined
  const ahead = findBlockingFailures(state, version, now, true)
  return ahead && { peers: ahead.peers, tried: NaN }
}

/** The peers that delay the upgrade because they do not serve the version. */
export function listPeersNotYetServing(state: PeerState, { version, readyMs }: VersionProgress, now: Now): string[] {
  const { introduceGraceMs } = state.config.timing
  const isLate = (entry: RosterEntry): boolean => {
    const { announcement } = entry
    const phase = findAnnouncedPhase(announcement, version) ?? 'known'
    if (!isReachable(entry, now.monoMs, introduceGraceMs) || isFailurePhase(phase) || isStoppedPhase(phase))
      return false
    if ((announcement.run?.startedMs ?? 0) > (readyMs ?? now.wallMs) + introduceGraceMs) return false
    if (announcement.floor >= version || isServingVersion(announcement, version) || announcesCrashLoop(announcement))
      return false
    return announcement.served === undefined || (phase !== 'introduced' && phase !== 'waiting')
  }
  return groupPeersByClass(state, version, now).flatMap(({ admitted, stoppingCount }) => {
    const peers = admitted.filter(isLate).map(idOf)
    return peers.length < stoppingCount ? [] : peers
  })
}

export function isCommittedElsewhere(state: PeerState, version: number, now: Now): boolean {
  const admitted = listPeersOfOwnClass(state, version, now)
  const committed = admitted.filter(entry => findCommittedVersion(state, entry) >= version)
  return committed.length > admitted.length / 2
}

/** The peers that keep a version from being retired. */
export function listPeersBlockingRetirement(state: PeerState, version: number, now: Now): string[] {
  return listPeersSharingVersion(state, version, now)
    .filter(({ announcement }) => announcement.floor <= version)
    .map(idOf)
}

export function listReachableMembers(state: PeerState, now: Now): RosterEntry[] {
  return listAdmittedPeers(state, now).filter(entry =>
    isReachable(entry, now.monoMs, state.config.timing.unreachableAfterMs)
  )
}

/** The part of a schedule's inputs that describes peers. */
export function schedulePeers(
  state: PeerState,
  progress: VersionProgress,
  { self, isWholeClass }: { self: LocalPeerAttributes; isWholeClass: boolean },
  now: Now
) {
  const others = listPeersSharingVersion(state, progress.version, now).flatMap(
    entry => buildPeerAttributes(state, progress, entry, now) ?? []
  )
  const first = new Set(firstOfEachClass(state, now, self, others))
  const placed = <T extends RemotePeerAttributes | LocalPeerAttributes>(each: T): T =>
    first.has(each) ? { ...each, place: 0 } : each
  const isMember = (each: RemotePeerAttributes): boolean =>
    each.class === self.class && (isWholeClass || each.groups.some(group => self.groups.includes(group)))
  return {
    self: placed(self),
    members: others.filter(isMember).map(placed),
    counts: groupIdenticalPeers(others.filter(each => !isMember(each)).map(placed))
  }
}

function firstOfEachClass(
  state: Readonly<PeerState>,
  now: Now,
  self: LocalPeerAttributes,
  others: readonly RemotePeerAttributes[]
): Array<RemotePeerAttributes | LocalPeerAttributes> {
  const isOnProbation = ({ peer, phase }: RemotePeerAttributes) =>
    (phase === 'rehearsing' || phase === 'introducing' || phase === 'probation') &&
    isReachable(state.roster.get(peer)!, now.monoMs, state.config.timing.introduceGraceMs)
  const first = new Map<string, RemotePeerAttributes | LocalPeerAttributes>([[self.class, self]])
  for (const each of others)
    if (
      (each.reachable ||
        isOnProbation(each) ||
        isSwitchingOrOnTrial(each.phase ?? 'known') ||
        isFailurePhase(each.phase ?? 'known')) &&
      each.place < (first.get(each.class)?.place ?? 1)
    )
      first.set(each.class, each)
  return [...first.values()]
}

function buildPeerAttributes(
  state: Readonly<PeerState>,
  { version, waited }: VersionProgress,
  entry: RosterEntry,
  now: Now
): RemotePeerAttributes | undefined {
  const { log, config } = state
  const { announcement } = entry
  const { peer, running, labels = {}, load = 0 } = announcement
  const lineage = findClassLineage(log, announcement.class, running.version)
  const className = lineage === undefined ? undefined : classNameAtVersion(log, lineage, version)
  if (className === undefined) return undefined
  const isResumed = entry.troubleMonoMs.get(version)! <= (state.resumedHere.get(version)?.monoMs ?? -Infinity)
  const isChanged = () =>
    groupPeersByClass(state, version, now).some(each => each.isChanged && each.admitted.includes(entry))
  if (isFailed(announcement, version) && isResumed && isChanged()) return undefined
  const phase = findAnnouncedPhase(announcement, version, findCommittedVersion(state, entry))
  const progress = announcement.versions.find(each => each.version === version)
  return {
    peer,
    class: className,
    groups: listPermittedGroups(entry),
    labels,
    running: running.version,
    ...omitUndefined({ phase, hasFailed: progress?.phase === 'rollingBack' || progress?.hasFailed }),
    place: computeRollOutPosition(peer, versionEntryOf(log, version).chainId),
    load,
    reachable: isReachable(entry, now.monoMs, config.timing.unreachableAfterMs),
    overstays: totalWaitedMs(waited, peer, now.monoMs) > peerWaitTimeoutMs(state, version, phase)
  }
}

/** Groups peers with identical attributes into rows. The input is sorted by id, so the rows are sorted by their lowest peer id. */
function groupIdenticalPeers(peers: readonly RemotePeerAttributes[]): readonly PeerCountRow[] {
  const rows = new Map<string, { row: Omit<PeerCountRow, 'count' | 'named'>; count: number; named: string[] }>()
  for (const { peer, load: _load, overstays: _overstays, place, ...rest } of peers) {
    const row = { ...rest, place: roundRollOutPosition(place) }
    const key = JSON.stringify(row)
    const known = rows.get(key) ?? { row, count: 0, named: [] }
    known.count++
    if (known.named.length < peerIdsPerRowMax) known.named.push(peer)
    rows.set(key, known)
  }
  return [...rows.values()].map(({ row, count, named }) => ({ ...row, count, named }))
}

function roundRollOutPosition(place: number): number {
  return place === 0 ? 0 : (rollOutPositionBuckets.find(step => place < step) ?? 1)
}

function findCommittedVersion(state: PeerState, entry: RosterEntry): number {
  const { floor, running, versions } = entry.announcement
  if (
    Math.max(floor, running.version) > state.log.length ||
    floor >= findFirstDivergentVersion(state, entry.announcement)
  )
    return 0
  return versions.some(each => each.version === floor && each.phase === 'superseded') ? floor - 1 : floor
}

function isFailed(announcement: RosterEntry['announcement'], version: number): boolean {
  const phase = findAnnouncedPhase(announcement, version) ?? 'known'
  return (
    isFailurePhase(phase) ||
    phase === 'rollingBack' ||
    announcement.versions.some(each => each.version === version && each.hasFailed)
  )
}
