import { isFailurePhase, phaseWords, type Phase } from '../phase.js'
import { hasFailedWidely } from '../health/judge.js'
import type { Now } from '../now.js'
import { isWaived, newestKnown, type PeerState, type VersionProgress } from '../state/state.js'
import { byId, type CountedPeer, type RosterQuery } from '../roster/tally.js'
import { phaseAt } from '../roster/entry.js'
import { countInRollOut, inconclusiveInOwnClass, inconclusivePeers, stoppingClasses, whoFailed } from './count.js'
import { trialPolicy } from '../state/policy.js'
import { supersederOf, updateAt, upgradeAt, type VersionLog } from '../version-log/version-log.js'
import { closed, namePeers, open, type GateState } from '../state/gate.js'
import { inSentence } from '../reason.js'
import { channelOf } from '../version-log/channels.js'
import { pausedByOf } from '../announcement/announcement.js'
import { joined, type Sequence, type SortedList } from '../roster/sorted-list.js'

const untried: ReadonlySet<Phase> = new Set<Phase>([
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
 * - The failed peers are a large enough share of their class (see `stoppingClasses`).
 *
 * Before the upgrade, the gate also counts peers that have left the version for an unknown later one, because it may have been halted.
 *
 * Failures before a `resume` are ignored. Each version has its own gate, so a failed version does not block the version that fixes it.
 */
export function healthGate(state: PeerState, version: number, now: Now, own = state.versions.get(version)): GateState {
  // A failed update of Instar must not keep the service from moving past the update's version number.
  if (updateAt(state.log, version) !== undefined && !own?.isUpdate) return open
  if (own !== undefined && isFailurePhase(own.phase)) {
    const cause = own.cause ?? 'no cause is known'
    const failed = `version ${version} failed here (${phaseWords(own.phase)})`
    const why = inSentence(cause, clause => `${failed}: ${clause}; \`instar resume --local ${version}\` tries it again`)
    return closed('health', '§1', why, [state.config.peer], { kind: 'failures' })
  }
  if (isWaived(own, 'pause')) return open
  const failed = tooMany(state, now, whoFailed(state, version))
  if (failed !== undefined) {
    const { peers, tried } = failed
    const reason = `version ${version} failed at ${peers.length} of ${tried} peers that tried it (${namePeers(peers)}): waiting for a repair or \`instar resume ${version}\``
    return closed('health', '§1', reason, peers, { kind: 'failures' })
  }
  if (own?.isUpdate || version <= state.running || isWaived(own, 'wait') || state.resumedHere.has(version)) return open
  const left = tooMany(state, now, whoLeft(state, version))
  if (left === undefined) return open
  const reason = `${left.peers.length} peers have given up version ${version}, or have moved to a version that this peer does not know (${namePeers(left.peers)}): waiting for newer trust documents`
  return closed('health', '§1', reason, left.peers, { kind: 'condition' })
}

/** Finds a class in which enough peers match the query to close the health gate. Returns those peers, and how many peers tried the version. */
function tooMany(state: PeerState, now: Now, objections: RosterQuery<string>) {
  const policy = trialPolicy(state, objections.version)
  for (const [key, peers] of stoppingClasses(state, now, objections)) {
    const tried = countInRollOut(state, now, whoTried(state.log, objections)).get(key)?.length ?? 0
    if (hasFailedWidely(peers.length, tried, policy)) return { peers, tried }
  }
  return undefined
}

/** Returns a roster query for the peers that have tried the version, or that match `objections`. */
function whoTried(log: VersionLog, objections: RosterQuery<string>): RosterQuery<string> {
  const { name, version, keyOf } = objections
  return {
    ...objections,
    name: `tried or ${name}`,
    keyOf: peer => (hasTried(peer, log, version) ? peer.objectsIn : keyOf(peer))
  }
}

function hasTried({ announcement, committed }: CountedPeer, log: VersionLog, version: number): boolean {
  // A peer that has committed the repair of a version may have skipped that version.
  if (committed >= (supersederOf(log, version, channelOf(announcement)) ?? Infinity)) return false
  const phase = phaseAt(announcement, version, committed)
  return phase !== undefined && !untried.has(phase)
}

/** Returns a roster query for the peers that have failed, or have left the version for a later one that this peer does not know. */
function whoLeft(state: PeerState, version: number): RosterQuery<string> {
  const { log } = state
  const newest = newestKnown(state)
  const failed = whoFailed(state, version)
  const hasMovedOn = ({ announcement, objectsAs }: CountedPeer): boolean => {
    if (objectsAs === undefined || upgradeAt(log, objectsAs, version) === undefined) return false
    // Ignore a diverged peer. The root keys have rejected the version that it runs, so this peer would wait for that version's documents forever.
    if (announcement.versions.some(each => each.phase === 'diverged')) return false
    return phaseAt(announcement, version) === 'superseded' || announcement.running.version > newest
  }
  return {
    name: 'left',
    version,
    parameter: newest,
    keyOf: peer => (hasMovedOn(peer) ? peer.objectsIn : failed.keyOf(peer)),
    listing: byId
  }
}

// Failures at other peers pause a roll-out through the schedule or through the health gate. An inconclusive trial pauses the later waves of
// its class in the same way. Such a pause continues even after the deadline.

/** Whether failures or inconclusive results at other peers keep this peer from upgrading to a version, or from committing it. */
export function isPaused(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (isFailurePhase(progress.phase)) return false
  const gate = healthGate(state, progress.version, now, progress)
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
export function mayBePaused(state: PeerState, progress: VersionProgress, now: Now): boolean {
  const { version } = progress
  const failed = countInRollOut(state, now, whoFailed(state, version))
  if (failed.size === 0 && inconclusiveInOwnClass(state, version, now).length === 0) return false
  return progress.schedule?.rosterRevision !== state.rosterRevision || isPausedBySchedule(progress)
}

/**
 * Returns the other peers at which a version has failed, if the failures are serious enough to alert every operator. They are if they have
 * paused the roll-out at some peer, or affect a noticeable share of a class. Otherwise the list is empty.
 */
export function alarmingFailures(state: Readonly<PeerState>, version: number, now: Now): Sequence<string> {
  const query = whoFailed(state, version)
  const failed = [...countInRollOut(state, now, query).values()]
  if (failed.length === 0) return []
  return hasPaused(state, version, now, failed) || stoppingClasses(state, now, query).length > 0 ? joined(failed) : []
}

/** Returns the other peers whose trial of a version is inconclusive, if that has paused the roll-out at some peer. Otherwise the list is empty. */
export function pausingPeers(state: Readonly<PeerState>, version: number, now: Now): Sequence<string> {
  const inconclusive = [...inconclusivePeers(state, version, now).values()]
  return inconclusive.length > 0 && hasPaused(state, version, now, inconclusive) ? joined(inconclusive) : []
}

/** Whether the roll-out is paused here, or another peer announces a pause because of one of these peers. */
function hasPaused(
  state: Readonly<PeerState>,
  version: number,
  now: Now,
  causes: ReadonlyArray<SortedList<string>>
): boolean {
  const named = countInRollOut(state, now, {
    name: 'paused by',
    version,
    keyOf({ announcement: { peer, versions } }) {
      const [by] = versions.filter(each => each.version === version).map(pausedByOf)
      return by === peer ? undefined : by
    },
    listing: byId
  })
  const own = state.versions.get(version)
  return (
    ((own?.phase === 'waiting' || own?.phase === 'rehearsing') && isPausedBySchedule(own)) ||
    [...named.keys()].some(peer => causes.some(peers => peers.has(peer)))
  )
}
