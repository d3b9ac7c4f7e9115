import {
  computeRollOutPosition,
  hasWaves,
  type LocalPeerAttributes,
  omitUndefined,
  type ScheduleInputs,
  unreadyPeerGraceMs,
  versionEntryOf
} from '@instar/formats'
import type { Now } from '../../now.js'
import { effectivePolicy } from '../../state/policy.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from '../../state/state.js'
import { buildSchedulePeerInputs, listAwaitedPeersFromSamples, upgradeStartTimeoutMs } from './schedule-peers.js'
import { findClassNameUsedInRollOut, findRollOutSettings, type RollOutSettings } from '../../state/roll-out-settings.js'
import { findHealthWait, isPausedBySchedule } from '../../gates/health-gate.js'
import { findPeerReadinessWait } from '../../gates/schedule-gate.js'
import { findTrustWait } from '../../gates/trust-gate.js'
import { nextUpgradeVersion } from '../../hosting/goal.js'
import type { StepContext } from '../../state/step-context.js'
import { isUpdateBlocked } from '../progress/update-progress.js'
import { isUpgradeBlockedLocally } from '../local-blockers.js'

/** Collects everything that the schedule of a version may read (R15). Reads only its arguments. */
export function buildScheduleInputs(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  { schedule: { strategy }, stableMs }: RollOutSettings,
  now: Now
): ScheduleInputs {
  const { version } = progress
  const self = buildLocalPeerAttributes(state, progress, now)
  const isWholeClass = hasWaves(strategy)
  return {
    version,
    nowMs: now.wallMs,
    approved: isCheckWaivedByOperator(progress, 'question') || effectivePolicy(state).approve,
    stableMs,
    isWholeClass,
    ...buildSchedulePeerInputs(state, progress, { self, isWholeClass }, now)
  }
}

/** Returns all peers for which the last decision of a version's schedule waits (R18). The decision itself may name only a sample of those peers. */
export function listPeersAwaitedBySchedule(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now
): readonly string[] {
  const schedule = findRollOutSettings(state, progress)?.schedule
  if (schedule === undefined) return []
  const inputs = { self: buildLocalPeerAttributes(state, progress, now), isWholeClass: hasWaves(schedule.strategy) }
  return listAwaitedPeersFromSamples(state, progress, inputs, now)
}

/**
 * Returns the minimum interval between two schedule evaluations that read the data of every peer. The interval grows with the network, up
 * to one second at 10,000 known peers. This throttling is safe, because an outdated decision never starts an upgrade. At worst, this peer
 * announces a little later that a failure has paused its upgrade.
 */
export function scheduleThrottleMs({ roster }: Readonly<PeerState>): number {
  return Math.min(Math.floor(roster.size / 100) * 10, 1000)
}

/** Returns what a schedule may read about this peer. */
export function buildLocalPeerAttributes(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now
): LocalPeerAttributes {
  const { config, running, machine, log, lineage } = state
  const { version, phase, readyMs } = progress
  return {
    peer: config.peer,
    class: findClassNameUsedInRollOut(log, lineage, version) ?? '',
    groups: config.groups,
    labels: config.labels,
    running,
    phase,
    place: computeRollOutPosition(config.peer, versionEntryOf(log, version).chainId),
    callsPerSecond: state.callsPerSecond,
    ...omitUndefined({ stateBytes: machine.facts?.stateBytes, freeSinceMs: progress.freeSinceMs }),
    ...(isPunctual(state, progress, now) && { isPunctual: true }),
    readyMs: (readyMs ?? now.wallMs) + Math.round(rollOutPausedMs(progress, now))
  }
}

/**
 * Whether the release is so recent that no other peer can have given up waiting for this peer. Other peers wait `unreadyPeerGraceMs` for a
 * peer to get ready, and `upgradeStartTimeoutMs` for it to start its upgrade. Both timeouts begin, at the earliest, when the release is
 * built.
 */
function isPunctual(
  { log }: Readonly<PeerState>,
  { version, freeSinceMs = Infinity }: VersionProgress,
  now: Now
): boolean {
  const builtMs = Date.parse(versionEntryOf(log, version).descriptor.createdAt)
  return Math.abs(freeSinceMs - builtMs) < unreadyPeerGraceMs && now.wallMs - builtMs < upgradeStartTimeoutMs
}

// Schedules such as `gradual` give each peer a delay, counted from the time when the peer became ready. The delay stops running while the
// whole roll-out is paused, for example by a halt. Otherwise all delays would expire during the halt, and all peers would upgrade at once
// afterwards.

/** Adds up the time for which the whole roll-out is paused, for example by a halt, after this peer has become ready to upgrade. */
export function accumulateRollOutPauseTime(
  { state, now }: StepContext,
  progress = state.versions.get(nextUpgradeVersion(state) ?? 0)
): void {
  if (progress?.readyMs === undefined) return
  const { version } = progress
  const isOpen =
    findTrustWait(state, version, now) === undefined &&
    findHealthWait(state, version, now, progress) === undefined &&
    findPeerReadinessWait(state, progress, now) === undefined
  const isFree =
    isOpen &&
    !(progress.isUpdate ? isUpdateBlocked(state, progress, now) : isUpgradeBlockedLocally(state, version, now))
  // A clock that is set back must not prolong the wait.
  progress.freeSinceMs = isFree ? Math.min(progress.freeSinceMs ?? Infinity, now.wallMs) : undefined
  const isMoving = isOpen && !isPausedBySchedule(progress)
  progress.standstill = { endedMs: rollOutPausedMs(progress, now), sinceMonoMs: isMoving ? undefined : now.monoMs }
}

/** Returns how long the whole roll-out has been paused so far. */
function rollOutPausedMs({ standstill }: VersionProgress, { monoMs }: Now): number {
  return standstill === undefined ? 0 : standstill.endedMs + monoMs - (standstill.sinceMonoMs ?? monoMs)
}
