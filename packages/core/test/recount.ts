import { occupiesLimit } from '../src/phase.js'
// A naive reference implementation that scans the whole roster for each query about other peers. Tests compare the cached results against
// it.

import { placeOf } from '../src/roster/roll-out-position.js'
import { namedMax, placeSteps } from '../src/state/schedule-inputs.js'
import {
  admittedPeers,
  defined,
  differsFrom,
  entryOf,
  findLineage,
  groupsOf,
  announcesCrashLoop,
  isReachable,
  isStopped,
  isFailurePhase,
  phaseAt,
  serves,
  supersederOf,
  trialPolicy,
  type Now,
  type PeerCount,
  type PeerFacts,
  type PeerState,
  type RosterEntry,
  type SelfFacts,
  type VersionProgress
} from '../src/index.js'
import { turnMs, waitedMs } from '../src/lifecycle/schedule/schedule-peers.js'
import { classNameAt, upgradeAt, type Lineage } from '../src/version-log/version-log.js'

const idOf = ({ announcement }: RosterEntry): string => announcement.peer
const keyOf = (lineage: Lineage | undefined) => lineage && `${lineage.since} ${lineage.className}`

function peersAt(state: PeerState, version: number, now: Now): RosterEntry[] {
  return admittedPeers(state, now).filter(({ announcement }) => version < differsFrom(state, announcement))
}

function announcedClass({ log }: PeerState, { announcement }: RosterEntry): Lineage | undefined {
  return findLineage(log, announcement.class, announcement.running.version)
}

function ownClass(state: PeerState, version: number, now: Now): RosterEntry[] {
  return peersAt(state, version, now).filter(entry => keyOf(announcedClass(state, entry)) === keyOf(state.lineage))
}

function classes(state: PeerState, version: number, now: Now) {
  const classOf = (entry: RosterEntry) => {
    const certified = entry.admission.by === 'certificate' ? findLineage(state.log, entry.admission.class) : undefined
    return certified ?? announcedClass(state, entry)
  }
  const byClass = Map.groupBy(peersAt(state, version, now), entry => keyOf(classOf(entry)))
  byClass.delete(undefined)
  return [...byClass.keys()].sort().map(key => {
    const admitted = byClass.get(key)!
    const own = key === keyOf(state.lineage) ? 1 : 0
    const isChanged = upgradeAt(state.log, classOf(admitted[0]!)!, version) !== undefined
    const live = admitted.filter(entry => isReachable(entry, now.monoMs, state.config.timing.unreachableAfterMs))
    return { admitted, isChanged, stoppingCount: Math.max(1, Math.ceil(0.05 * (live.length + own))) }
  })
}

/** Returns the failed peers that make the health check block the version, and the number of peers that have tried the version. */
export function failures(
  state: PeerState,
  version: number,
  now: Now,
  withAhead = false
): { peers: string[]; tried: number } | undefined {
  const untried = [undefined, 'known', 'fetching', 'rehearsing', 'superseded', 'halted', 'forked', 'diverged']
  const resumedMonoMs = state.resumedHere.get(version)?.monoMs ?? -Infinity
  for (const { admitted, isChanged, stoppingCount } of classes(state, version, now)) {
    if (!isChanged) continue
    const failed = admitted.filter(
      ({ announcement, troubleMonoMs }) =>
        (isFailed(announcement, version) && troubleMonoMs.get(version)! > resumedMonoMs) ||
        (withAhead &&
          !announcement.versions.some(({ phase }) => phase === 'diverged') &&
          (phaseAt(announcement, version) === 'superseded' || announcement.running.version > state.log.length))
    )
    const tried = new Set([
      ...admitted
        .filter(each => committedOf(state, each) < (supersederOf(state.log, version) ?? Infinity))
        .filter(each => !untried.includes(phaseAt(each.announcement, version, committedOf(state, each)))),
      ...failed
    ]).size
    if (failed.length >= Math.max(2, stoppingCount, (trialPolicy(state, version).abortPercent / 100) * tried))
      return { peers: failed.map(idOf), tried }
  }
  // A second pass also counts the peers that are already past this version. The gate's reason then omits the number of peers that tried it,
  // so `tried` is NaN.
  if (withAhead || state.resumedHere.has(version)) return undefined
  const ahead = failures(state, version, now, true)
  return ahead && { peers: ahead.peers, tried: NaN }
}

/** The peers that delay the upgrade because they do not serve the version. */
export function late(state: PeerState, { version, readyMs }: VersionProgress, now: Now): string[] {
  const { introduceGraceMs } = state.config.timing
  const isLate = (entry: RosterEntry): boolean => {
    const { announcement } = entry
    const phase = phaseAt(announcement, version) ?? 'known'
    if (!isReachable(entry, now.monoMs, introduceGraceMs) || isFailurePhase(phase) || isStopped(phase)) return false
    if ((announcement.run?.startedMs ?? 0) > (readyMs ?? now.wallMs) + introduceGraceMs) return false
    if (announcement.floor >= version || serves(announcement, version) || announcesCrashLoop(announcement)) return false
    return announcement.served === undefined || (phase !== 'introduced' && phase !== 'waiting')
  }
  return classes(state, version, now).flatMap(({ admitted, stoppingCount }) => {
    const peers = admitted.filter(isLate).map(idOf)
    return peers.length < stoppingCount ? [] : peers
  })
}

export function isCommittedElsewhere(state: PeerState, version: number, now: Now): boolean {
  const admitted = ownClass(state, version, now)
  const committed = admitted.filter(entry => committedOf(state, entry) >= version)
  return committed.length > admitted.length / 2
}

/** The peers that keep a version from being retired. */
export function behind(state: PeerState, version: number, now: Now): string[] {
  return peersAt(state, version, now)
    .filter(({ announcement }) => announcement.floor <= version)
    .map(idOf)
}

export function guides(state: PeerState, now: Now): RosterEntry[] {
  return admittedPeers(state, now).filter(entry =>
    isReachable(entry, now.monoMs, state.config.timing.unreachableAfterMs)
  )
}

/** The part of a schedule's inputs that describes peers. */
export function schedulePeers(
  state: PeerState,
  progress: VersionProgress,
  { self, isWholeClass }: { self: SelfFacts; isWholeClass: boolean },
  now: Now
) {
  const others = peersAt(state, progress.version, now).flatMap(entry => factsOf(state, progress, entry, now) ?? [])
  const first = new Set(firstOfEachClass(state, now, self, others))
  const placed = <T extends PeerFacts | SelfFacts>(each: T): T => (first.has(each) ? { ...each, place: 0 } : each)
  const isMember = (each: PeerFacts): boolean =>
    each.class === self.class && (isWholeClass || each.groups.some(group => self.groups.includes(group)))
  return {
    self: placed(self),
    members: others.filter(isMember).map(placed),
    counts: countAlike(others.filter(each => !isMember(each)).map(placed))
  }
}

function firstOfEachClass(
  state: Readonly<PeerState>,
  now: Now,
  self: SelfFacts,
  others: readonly PeerFacts[]
): Array<PeerFacts | SelfFacts> {
  const isOnProbation = ({ peer, phase }: PeerFacts) =>
    (phase === 'rehearsing' || phase === 'introducing' || phase === 'probation') &&
    isReachable(state.roster.get(peer)!, now.monoMs, state.config.timing.introduceGraceMs)
  const first = new Map<string, PeerFacts | SelfFacts>([[self.class, self]])
  for (const each of others)
    if (
      (each.reachable ||
        isOnProbation(each) ||
        occupiesLimit(each.phase ?? 'known') ||
        isFailurePhase(each.phase ?? 'known')) &&
      each.place < (first.get(each.class)?.place ?? 1)
    )
      first.set(each.class, each)
  return [...first.values()]
}

function factsOf(
  state: Readonly<PeerState>,
  { version, waited }: VersionProgress,
  entry: RosterEntry,
  now: Now
): PeerFacts | undefined {
  const { log, config } = state
  const { announcement } = entry
  const { peer, running, labels = {}, load = 0 } = announcement
  const lineage = findLineage(log, announcement.class, running.version)
  const className = lineage === undefined ? undefined : classNameAt(log, lineage, version)
  if (className === undefined) return undefined
  const isResumed = entry.troubleMonoMs.get(version)! <= (state.resumedHere.get(version)?.monoMs ?? -Infinity)
  const isChanged = () => classes(state, version, now).some(each => each.isChanged && each.admitted.includes(entry))
  if (isFailed(announcement, version) && isResumed && isChanged()) return undefined
  const phase = phaseAt(announcement, version, committedOf(state, entry))
  const progress = announcement.versions.find(each => each.version === version)
  return {
    peer,
    class: className,
    groups: groupsOf(entry),
    labels,
    running: running.version,
    ...defined({ phase, hasFailed: progress?.phase === 'rollingBack' || progress?.hasFailed }),
    place: placeOf(peer, entryOf(log, version).chainId),
    load,
    reachable: isReachable(entry, now.monoMs, config.timing.unreachableAfterMs),
    overstays: waitedMs(waited, peer, now.monoMs) > turnMs(state, version, phase)
  }
}

/** Groups peers with identical attributes into rows. The input is sorted by id, so the rows are sorted by their lowest peer id. */
function countAlike(peers: readonly PeerFacts[]): readonly PeerCount[] {
  const rows = new Map<string, { row: Omit<PeerCount, 'count' | 'named'>; count: number; named: string[] }>()
  for (const { peer, load: _load, overstays: _overstays, place, ...rest } of peers) {
    const row = { ...rest, place: stepOf(place) }
    const key = JSON.stringify(row)
    const known = rows.get(key) ?? { row, count: 0, named: [] }
    known.count++
    if (known.named.length < namedMax) known.named.push(peer)
    rows.set(key, known)
  }
  return [...rows.values()].map(({ row, count, named }) => ({ ...row, count, named }))
}

function stepOf(place: number): number {
  return place === 0 ? 0 : (placeSteps.find(step => place < step) ?? 1)
}

function committedOf(state: PeerState, entry: RosterEntry): number {
  const { floor, running, versions } = entry.announcement
  if (Math.max(floor, running.version) > state.log.length || floor >= differsFrom(state, entry.announcement)) return 0
  return versions.some(each => each.version === floor && each.phase === 'superseded') ? floor - 1 : floor
}

function isFailed(announcement: RosterEntry['announcement'], version: number): boolean {
  const phase = phaseAt(announcement, version) ?? 'known'
  return (
    isFailurePhase(phase) ||
    phase === 'rollingBack' ||
    announcement.versions.some(each => each.version === version && each.hasFailed)
  )
}
