import { pausedByOf } from '../announcement/announcement.js'
import type { Now } from '../now.js'
import { isFailurePhase } from '../phase.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { countPeers, stoppingClasses } from './count.js'
import { whoFailed } from './failures.js'
import { joined, type Sequence } from '../roster/sorted-list.js'
import { byId } from '../roster/tally.js'
import { healthGate } from './health-gate.js'

// Failures at other peers pause a roll-out through the schedule or through the health gate. Only people end such a pause.

/** Whether failures at other peers keep this peer from upgrading to a version, or from committing it. */
export function isPaused(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (isFailurePhase(progress.phase)) return false
  const gate = healthGate(state, progress.version, now)
  return (!gate.open && gate.cause.kind === 'failures') || isPausedBySchedule(progress)
}

/** Whether the last decision of the schedule, or of the introduction's waves, was to wait because of failures. */
export function isPausedBySchedule({ schedule, loading }: VersionProgress): boolean {
  return (schedule?.decision === 'wait' ? schedule.cause : loading?.wait)?.kind === 'failures'
}

/** Whether the schedule has paused the roll-out, or may do so once it has seen the newest announcements. */
export function mayBePaused(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (countPeers(state, now, whoFailed(state, progress.version)).size === 0) return false
  return progress.schedule?.rosterRevision !== state.rosterRevision || isPausedBySchedule(progress)
}

/**
 * Returns the other peers at which a version has failed, if every operator should know: the failures have paused the roll-out at some peer,
 * or are a noticeable share of a class. Otherwise the list is empty.
 */
export function alarmingFailures(state: Readonly<PeerState>, version: number, now: Now): Sequence<string> {
  const query = whoFailed(state, version)
  const failed = [...countPeers(state, now, query).values()]
  if (failed.length === 0) return []
  const named = countPeers(state, now, {
    name: 'paused by',
    version,
    keyOf({ announcement: { peer, versions } }) {
      const [by] = versions.filter(each => each.version === version).map(pausedByOf)
      return by === peer ? undefined : by
    },
    listing: byId
  })
  const own = state.versions.get(version)
  const isAlarming =
    ((own?.phase === 'waiting' || own?.phase === 'rehearsing') && isPausedBySchedule(own)) ||
    [...named.keys()].some(peer => failed.some(peers => peers.has(peer))) ||
    stoppingClasses(state, now, query).length > 0
  return isAlarming ? joined(failed) : []
}
