import {
  channelOf,
  concatSequences,
  describePhase,
  embedReasonInSentence,
  findClassUpgrade,
  findInstarUpdate,
  findPeerWhoseFailurePausesRollOut,
  findSupersedingVersion,
  formatShortPeerIds,
  isFailurePhase,
  type Phase,
  type Sequence,
  type SortedList,
  type VersionLog
} from '@instar/formats'
import { hasReachedAbortThreshold } from '../health/evaluate-health.js'
import type { Now } from '../now.js'
import { isCheckWaivedByOperator, newestKnownVersion, type PeerState, type VersionProgress } from '../state/state.js'
import { type AdmittedPeerSnapshot, peerIdListFormat, type RosterQuery } from '../roster/roster-queries.js'
import { findAnnouncedPhase } from '../roster/entry.js'
import {
  failedPeersQuery,
  findClassesBlockingUpgrade,
  findPeersWithInconclusiveTrial,
  listInconclusivePeersInOwnClass,
  queryRollOutPeers
} from './peer-queries.js'
import { resolveTrialHealthPolicy } from '../state/policy.js'
import { createGateWait, type Wait } from '../state/wait.js'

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
 * The health gate blocks a version that has failed at this peer (§1). It also blocks a version that has failed at too many other peers of a
 * class that the version changes. "Too many" means that all of these conditions hold:
 *
 * - At least two peers have failed.
 * - At least `abortPercent` of the peers that tried the version have failed.
 * - The failed peers are a large enough share of their class (see `findClassesBlockingUpgrade`).
 *
 * Until this peer has upgraded, another peer also counts as failed if it has moved on to a later version that this peer does not know. The
 * reason for its move may be a halt that this peer has not received yet.
 *
 * Failures that happened before a `resume` are ignored. Each version has its own gate, so a failed version does not block the version that
 * fixes it.
 */
export function findHealthWait(
  state: PeerState,
  version: number,
  now: Now,
  own = state.versions.get(version)
): Wait | undefined {
  // Updates of Instar and versions of the service are numbered in one sequence. If this number belongs to an update, the service only has
  // to step over it, so a failure of the update must not block the service.
  if (findInstarUpdate(state.log, version) !== undefined && !own?.isUpdate) return undefined
  if (own !== undefined && isFailurePhase(own.phase)) {
    const cause = own.cause ?? 'no cause is known'
    const failed = `version ${version} failed here (${describePhase(own.phase)})`
    const reason = embedReasonInSentence(
      cause,
      clause => `${failed}: ${clause}; \`instar resume --local ${version}\` tries it again`
    )
    return createGateWait('health', { code: 'failed', reason, peers: [state.config.peer], kind: 'failures' })
  }
  if (isCheckWaivedByOperator(own, 'pause')) return undefined
  const failed = findWidespreadFailure(state, now, failedPeersQuery(state, version))
  if (failed !== undefined) {
    const { peers, tried } = failed
    const reason = `version ${version} failed at ${peers.length} of ${tried} peers that tried it (${formatShortPeerIds(peers)}): waiting for a repair or \`instar resume ${version}\``
    return createGateWait('health', { code: 'failures', reason, peers, kind: 'failures' })
  }
  if (
    own?.isUpdate ||
    version <= state.running ||
    isCheckWaivedByOperator(own, 'wait') ||
    state.resumedHere.has(version)
  )
    return undefined
  const left = findWidespreadFailure(state, now, abandoningPeersQuery(state, version))
  if (left === undefined) return undefined
  const reason = `${left.peers.length} peers have given up version ${version}, or have moved to a version that this peer does not know (${formatShortPeerIds(left.peers)}): waiting for newer trust documents`
  return createGateWait('health', { code: 'documents', reason, cause: reason, peers: left.peers, kind: 'condition' })
}

/**
 * Finds a class in which so many peers match `objections` that the health gate must close. Returns the matching peers, and the number of
 * peers in that class that have tried the version.
 */
function findWidespreadFailure(state: PeerState, now: Now, objections: RosterQuery<string>) {
  const policy = resolveTrialHealthPolicy(state, objections.version)
  for (const [key, peers] of findClassesBlockingUpgrade(state, now, objections)) {
    const tried = queryRollOutPeers(state, now, triedPeersQuery(state.log, objections)).get(key)?.length ?? 0
    if (hasReachedAbortThreshold(peers.length, tried, policy)) return { peers, tried }
  }
  return undefined
}

/**
 * Returns a query for the peers that have tried the version. The result also includes all peers that match `objections`, so that these
 * peers are always a subset of the result.
 */
function triedPeersQuery(log: VersionLog, objections: RosterQuery<string>): RosterQuery<string> {
  const { name, version, keyOf } = objections
  return {
    ...objections,
    name: `tried or ${name}`,
    keyOf: peer => (hasTried(peer, log, version) ? peer.objectsIn : keyOf(peer))
  }
}

function hasTried({ announcement, committed }: AdmittedPeerSnapshot, log: VersionLog, version: number): boolean {
  // A peer that has committed the replacement of this version may have skipped this version, so do not count it as having tried it.
  if (committed >= (findSupersedingVersion(log, version, channelOf(announcement)) ?? Infinity)) return false
  const phase = findAnnouncedPhase(announcement, version, committed)
  return phase !== undefined && !untriedPhases.has(phase)
}

/**
 * Returns a query for the peers that have abandoned the version. Either the version has failed there, or they have moved on to a later
 * version that this peer does not know.
 */
function abandoningPeersQuery(state: PeerState, version: number): RosterQuery<string> {
  const { log } = state
  const newest = newestKnownVersion(state)
  const failed = failedPeersQuery(state, version)
  const hasMovedOn = ({ announcement, objectsAs }: AdmittedPeerSnapshot): boolean => {
    if (objectsAs === undefined || findClassUpgrade(log, objectsAs, version) === undefined) return false
    // Ignore a diverged peer: after a fork, it runs the version that the holders of the root keys have rejected. This peer will never
    // receive valid trust documents for that version, so it would wait for them forever.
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

// Failures at other peers can pause a roll-out in two ways: the schedule decides to wait, or the health gate closes. An inconclusive trial
// also pauses the roll-out, for the later waves of the same class. The deadline ends none of these pauses.

/** Whether failures or inconclusive results at other peers keep this peer from upgrading to a version, or from committing it. */
export function isRollOutPaused(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (isFailurePhase(progress.phase)) return false
  return findHealthWait(state, progress.version, now, progress)?.kind === 'failures' || isPausedBySchedule(progress)
}

/**
 * Whether the latest scheduling decision was to wait because other peers report failures or inconclusive results. This covers both the wait
 * to upgrade (`schedule`) and the earlier wait to load the new version's code (`loading`).
 */
export function isPausedBySchedule({ schedule, loading }: VersionProgress): boolean {
  return (schedule?.decision === 'wait' ? schedule : loading?.wait)?.kind === 'failures'
}

/** Whether the schedule has paused the roll-out, or may do so once it has seen the newest announcements. */
export function mayBePausedBySchedule(state: PeerState, progress: VersionProgress, now: Now): boolean {
  const { version } = progress
  const failed = queryRollOutPeers(state, now, failedPeersQuery(state, version))
  if (failed.size === 0 && listInconclusivePeersInOwnClass(state, version, now).length === 0) return false
  return progress.schedule?.rosterRevision !== state.rosterRevision || isPausedBySchedule(progress)
}

/**
 * Returns the other peers at which a version has failed, but only if the failures are serious enough to alert every operator. Failures are
 * serious if they have paused the roll-out at some peer, or if they affect at least `peerShareToBlockUpgrade` of the peers in a class.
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
 * Returns the other peers whose trial of a version is inconclusive, but only if one of these trials has paused the roll-out at some peer.
 * Otherwise returns an empty list.
 */
export function listInconclusivePeersCausingPause(
  state: Readonly<PeerState>,
  version: number,
  now: Now
): Sequence<string> {
  const inconclusive = [...findPeersWithInconclusiveTrial(state, version, now).values()]
  return inconclusive.length > 0 && isPausedByPeers(state, version, now, inconclusive)
    ? concatSequences(inconclusive)
    : []
}

/** Whether the roll-out is paused at this peer, or another peer announces that it has paused because of one of the peers in `causes`. */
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
      const [by] = versions.filter(each => each.version === version).map(findPeerWhoseFailurePausesRollOut)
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
