import { pausedByOf } from '../announcement/announcement.js'
import type { Now } from '../now.js'
import { isFailurePhase } from '../phase.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { countInRollOut, stoppingClasses } from './count.js'
import { inconclusiveInOwnClass, inconclusivePeers, whoFailed } from './failures.js'
import { joined, type Sequence, type SortedList } from '../roster/sorted-list.js'
import { byId } from '../roster/tally.js'
import { healthGate } from './health-gate.js'

// Failures at other peers pause a roll-out through the schedule or through the health gate. An inconclusive trial pauses the later
// waves of its class in the same way. The deadline ends no such pause.

/** Whether failures or inconclusive results at other peers keep this peer from upgrading to a version, or from committing it. */
export function isPaused(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (isFailurePhase(progress.phase)) return false
  const gate = healthGate(state, progress.version, now, progress)
  return (!gate.open && gate.cause.kind === 'failures') || isPausedBySchedule(progress)
}

/** Whether the last decision of the schedule, or of the introduction's waves, was to wait because of failures or inconclusive results. */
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
 * Returns the other peers at which a version has failed, if every operator should know: the failures have paused the roll-out at some peer,
 * or are a noticeable share of a class. Otherwise the list is empty.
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
