import { describePhase, isFailurePhase, type Phase } from '../phase.js'
import { hasReachedAbortThreshold } from '../health/evaluate-health.js'
import type { Now } from '../now.js'
import { isCheckWaivedByOperator, newestKnownVersion, type PeerState, type VersionProgress } from '../state/state.js'
import { type AdmittedPeerSnapshot, peerIdListFormat, type RosterQuery } from '../roster/roster-queries.js'
import { findAnnouncedPhase } from '../roster/entry.js'
import {
  failedPeersQuery,
  findClassesBlockingUpgrade,
  findInconclusivePeers,
  listInconclusivePeersInOwnClass,
  queryRollOutPeers
} from './peer-queries.js'
import { resolveTrialHealthPolicy } from '../state/policy.js'
import {
  findClassUpgrade,
  findInstarUpdate,
  findSupersedingVersion,
  type VersionLog
} from '../version-log/version-log.js'
import { createClosedGate, formatShortPeerIds, type GateState, openGateState } from '../state/gate.js'
import { embedReasonInSentence } from '../reason.js'
import { channelOf } from '../version-log/channels.js'
import { findFailedPeerPausingRollOut } from '../announcement/announcement.js'
import { concatSequences, type Sequence, type SortedList } from '../roster/sorted-list.js'

const untriedPhases: ReadonlySet<Phase> = new Set<Phase>([
  'known',
  'fetching',
  'rehearsing',
  'superseded',
  'halted',
  'forked',
  'diverged'
])

/**
 * The health gate blocks a version that has failed at this peer (§1). It also blocks the version if enough other peers of one class report
 * a failure, and the version changes that class. All of these conditions must hold:
 *
 * - At least two peers have failed.
 * - At least `abortPercent` of the peers that tried the version have failed.
 * - The failed peers are a large enough share of their class (see `findClassesBlockingUpgrade`).
 *
 * Before the upgrade, the gate also counts peers that have moved on to a later version that this peer does not know. They may have done so
 * because this version was halted.
 *
 * Failures before a `resume` are ignored. Each version has its own gate, so a failed version does not block the version that fixes it.
 */
export function evaluateHealthGate(
  state: PeerState,
  version: number,
  now: Now,
  own = state.versions.get(version)
): GateState {
  // Updates of Instar and versions of the service share one sequence of numbers. A failed update must not keep the service from moving past
  // the update's number.
  if (findInstarUpdate(state.log, version) !== undefined && !own?.isUpdate) return openGateState
  if (own !== undefined && isFailurePhase(own.phase)) {
    const cause = own.cause ?? 'no cause is known'
    const failed = `version ${version} failed here (${describePhase(own.phase)})`
    const why = embedReasonInSentence(
      cause,
      clause => `${failed}: ${clause}; \`instar resume --local ${version}\` tries it again`
    )
    return createClosedGate('health', '§1', why, [state.config.peer], { kind: 'failures' })
  }
  if (isCheckWaivedByOperator(own, 'pause')) return openGateState
  const failed = findWidespreadFailure(state, now, failedPeersQuery(state, version))
  if (failed !== undefined) {
    const { peers, tried } = failed
    const reason = `version ${version} failed at ${peers.length} of ${tried} peers that tried it (${formatShortPeerIds(peers)}): waiting for a repair or \`instar resume ${version}\``
    return createClosedGate('health', '§1', reason, peers, { kind: 'failures' })
  }
  if (
    own?.isUpdate ||
    version <= state.running ||
    isCheckWaivedByOperator(own, 'wait') ||
    state.resumedHere.has(version)
  )
    return openGateState
  const left = findWidespreadFailure(state, now, abandoningPeersQuery(state, version))
  if (left === undefined) return openGateState
  const reason = `${left.peers.length} peers have given up version ${version}, or have moved to a version that this peer does not know (${formatShortPeerIds(left.peers)}): waiting for newer trust documents`
  return createClosedGate('health', '§1', reason, left.peers, { kind: 'condition' })
}

/** Finds a class in which enough peers match the query to close the health gate. Returns those peers, and how many peers tried the version. */
function findWidespreadFailure(state: PeerState, now: Now, objections: RosterQuery<string>) {
  const policy = resolveTrialHealthPolicy(state, objections.version)
  for (const [key, peers] of findClassesBlockingUpgrade(state, now, objections)) {
    const tried = queryRollOutPeers(state, now, triedPeersQuery(state.log, objections)).get(key)?.length ?? 0
    if (hasReachedAbortThreshold(peers.length, tried, policy)) return { peers, tried }
  }
  return undefined
}

/** Returns a roster query for the peers that have tried the version. It also matches every peer that the query `objections` matches. */
function triedPeersQuery(log: VersionLog, objections: RosterQuery<string>): RosterQuery<string> {
  const { name, version, keyOf } = objections
  return {
    ...objections,
    name: `tried or ${name}`,
    keyOf: peer => (hasTried(peer, log, version) ? peer.objectsIn : keyOf(peer))
  }
}

function hasTried({ announcement, committed }: AdmittedPeerSnapshot, log: VersionLog, version: number): boolean {
  // A peer that has committed the repair of a version may have skipped that version.
  if (committed >= (findSupersedingVersion(log, version, channelOf(announcement)) ?? Infinity)) return false
  const phase = findAnnouncedPhase(announcement, version, committed)
  return phase !== undefined && !untriedPhases.has(phase)
}

/**
 * Returns a roster query for the peers at which the version has failed, and for those that have moved on to a later version that this peer
 * does not know.
 */
function abandoningPeersQuery(state: PeerState, version: number): RosterQuery<string> {
  const { log } = state
  const newest = newestKnownVersion(state)
  const failed = failedPeersQuery(state, version)
  const hasMovedOn = ({ announcement, objectsAs }: AdmittedPeerSnapshot): boolean => {
    if (objectsAs === undefined || findClassUpgrade(log, objectsAs, version) === undefined) return false
    // Ignore a diverged peer, which runs a version that the root key holders have rejected. Otherwise this peer would wait forever for the
    // trust documents of that version.
    if (announcement.versions.some(each => each.phase === 'diverged')) return false
    return findAnnouncedPhase(announcement, version) === 'superseded' || announcement.running.version > newest
  }
  return {
    name: 'left',
    version,
    parameter: newest,
    keyOf: peer => (hasMovedOn(peer) ? peer.objectsIn : failed.keyOf(peer)),
    listing: peerIdListFormat
  }
}

// Failures at other peers pause a roll-out through the schedule or through the health gate. An inconclusive trial pauses the later waves of
// its class in the same way. Such a pause continues even after the deadline.

/** Whether failures or inconclusive results at other peers keep this peer from upgrading to a version, or from committing it. */
export function isRollOutPaused(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (isFailurePhase(progress.phase)) return false
  const gate = evaluateHealthGate(state, progress.version, now, progress)
  return (!gate.open && gate.cause.kind === 'failures') || isPausedBySchedule(progress)
}

/**
 * Whether the last decision was to wait because of failures or inconclusive results. The decision comes from the schedule, or from the
 * waves in which peers introduce the version.
 */
export function isPausedBySchedule({ schedule, loading }: VersionProgress): boolean {
  return (schedule?.decision === 'wait' ? schedule.cause : loading?.wait)?.kind === 'failures'
}

/** Whether the schedule has paused the roll-out, or may do so once it has seen the newest announcements. */
export function mayBePausedBySchedule(state: PeerState, progress: VersionProgress, now: Now): boolean {
  const { version } = progress
  const failed = queryRollOutPeers(state, now, failedPeersQuery(state, version))
  if (failed.size === 0 && listInconclusivePeersInOwnClass(state, version, now).length === 0) return false
  return progress.schedule?.rosterRevision !== state.rosterRevision || isPausedBySchedule(progress)
}

/**
 * Returns the other peers at which a version has failed, if the failures are serious enough to alert every operator. Otherwise the list is
 * empty. Failures are serious if they have paused the roll-out at some peer, or if they affect a noticeable share of a class.
 */
export function listPeersWithAlarmingFailures(state: Readonly<PeerState>, version: number, now: Now): Sequence<string> {
  const query = failedPeersQuery(state, version)
  const failed = [...queryRollOutPeers(state, now, query).values()]
  if (failed.length === 0) return []
  return isPausedByPeers(state, version, now, failed) || findClassesBlockingUpgrade(state, now, query).length > 0
    ? concatSequences(failed)
    : []
}

/**
 * Returns the other peers whose trial of a version is inconclusive. The list is empty unless one of these trials has paused the roll-out,
 * here or at another peer.
 */
export function listInconclusivePeersCausingPause(
  state: Readonly<PeerState>,
  version: number,
  now: Now
): Sequence<string> {
  const inconclusive = [...findInconclusivePeers(state, version, now).values()]
  return inconclusive.length > 0 && isPausedByPeers(state, version, now, inconclusive)
    ? concatSequences(inconclusive)
    : []
}

/** Whether the roll-out is paused here, or another peer announces a pause because of one of these peers. */
function isPausedByPeers(
  state: Readonly<PeerState>,
  version: number,
  now: Now,
  causes: ReadonlyArray<SortedList<string>>
): boolean {
  const named = queryRollOutPeers(state, now, {
    name: 'paused by',
    version,
    keyOf({ announcement: { peer, versions } }) {
      const [by] = versions.filter(each => each.version === version).map(findFailedPeerPausingRollOut)
      return by === peer ? undefined : by
    },
    listing: peerIdListFormat
  })
  const own = state.versions.get(version)
  return (
    ((own?.phase === 'waiting' || own?.phase === 'rehearsing') && isPausedBySchedule(own)) ||
    [...named.keys()].some(peer => causes.some(peers => peers.has(peer)))
  )
}
