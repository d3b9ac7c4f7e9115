import { defined } from '../../primitives/defined.js'
import { placeOf } from '../../roster/roll-out-position.js'
import type { ScheduleInputs, SelfFacts } from '../../state/schedule-inputs.js'
import { hasWaves, patienceMs } from '../../gates/waves.js'
import { entryOf } from '../../version-log/version-log.js'
import type { Now } from '../../now.js'
import { effectivePolicy } from '../../state/policy.js'
import { isWaived, type PeerState, type VersionProgress } from '../../state/state.js'
import { beginMs, expandSamples, schedulePeers } from './schedule-peers.js'
import { rollOutClassAt, termsOf, type Terms } from '../../state/terms.js'
import { healthGate, isPausedBySchedule } from '../../gates/health-gate.js'
import { othersServe } from '../../gates/schedule-gate.js'
import { trustGate } from '../../gates/trust-gate.js'
import { nextVersion } from '../../hosting/goal.js'
import type { Turn } from '../../state/turn.js'
import { isUpdateBlocked } from '../progress/update-progress.js'
import { isBlockedHere } from '../../problems/problems.js'

/** Collects everything that the schedule of a version may read (R15). Reads only its arguments. */
export function scheduleInputs(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  { schedule: { strategy }, stableMs }: Terms,
  now: Now
): ScheduleInputs {
  const { version } = progress
  const self = selfFacts(state, progress, now)
  const isWholeClass = hasWaves(strategy)
  return {
    version,
    nowMs: now.wallMs,
    approved: isWaived(progress, 'question') || effectivePolicy(state).approve,
    stableMs,
    isWholeClass,
    ...schedulePeers(state, progress, { self, isWholeClass }, now)
  }
}

/** Returns all peers for which the last decision of a version's schedule waits (R18). The decision itself may name only a sample. */
export function waitedForBySchedule(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now
): readonly string[] {
  const schedule = termsOf(state, progress)?.schedule
  if (schedule === undefined) return []
  const inputs = { self: selfFacts(state, progress, now), isWholeClass: hasWaves(schedule.strategy) }
  return expandSamples(state, progress, inputs, now)
}

/**
 * Returns the minimum interval between two decisions that read every peer. It grows with the network, up to one second at 10,000 known
 * peers. An outdated decision never starts an upgrade, so the interval only delays the announcement that a failure has paused this peer.
 */
export function restMsOf({ roster }: Readonly<PeerState>): number {
  return Math.min(Math.floor(roster.size / 100) * 10, 1000)
}

/** Returns what a schedule may read about this peer. */
export function selfFacts(state: Readonly<PeerState>, progress: VersionProgress, now: Now): SelfFacts {
  const { config, running, machine, log, lineage } = state
  const { version, phase, readyMs } = progress
  return {
    peer: config.peer,
    class: rollOutClassAt(log, lineage, version) ?? '',
    groups: config.groups,
    labels: config.labels,
    running,
    phase,
    place: placeOf(config.peer, entryOf(log, version).chainId),
    callsPerSecond: state.callsPerSecond,
    ...defined({ stateBytes: machine.facts?.stateBytes, freeSinceMs: progress.freeSinceMs }),
    ...(isPunctual(state, progress, now) && { isPunctual: true }),
    readyMs: (readyMs ?? now.wallMs) + Math.round(standstillMs(progress, now))
  }
}

/**
 * Whether this peer is so early that no other peer can have stopped waiting for it. Other peers wait `patienceMs` for a peer to get ready,
 * and `beginMs` for it to start. Neither wait can begin before the release was built.
 */
function isPunctual(
  { log }: Readonly<PeerState>,
  { version, freeSinceMs = Infinity }: VersionProgress,
  now: Now
): boolean {
  const builtMs = Date.parse(entryOf(log, version).descriptor.createdAt)
  return Math.abs(freeSinceMs - builtMs) < patienceMs && now.wallMs - builtMs < beginMs
}

// Schedules such as `gradual` give each peer a delay, counted from the time when the peer became ready. The delay stops running while the
// whole roll-out is paused, for example by a halt. Otherwise all delays would expire during the halt, and all peers would upgrade at once
// afterwards.

/** Adds up the time for which the whole roll-out is paused, for example by a halt, after this peer has become ready to upgrade. */
export function countStandstill({ state, now }: Turn, progress = state.versions.get(nextVersion(state) ?? 0)): void {
  if (progress?.readyMs === undefined) return
  const { version } = progress
  const isOpen =
    trustGate(state, version, now).open &&
    healthGate(state, version, now, progress).open &&
    othersServe(state, progress, now).open
  const isFree =
    isOpen && !(progress.isUpdate ? isUpdateBlocked(state, progress, now) : isBlockedHere(state, version, now))
  // A clock that is set back must not prolong the wait.
  progress.freeSinceMs = isFree ? Math.min(progress.freeSinceMs ?? Infinity, now.wallMs) : undefined
  const isMoving = isOpen && !isPausedBySchedule(progress)
  progress.standstill = { endedMs: standstillMs(progress, now), sinceMonoMs: isMoving ? undefined : now.monoMs }
}

/** Returns how long the whole roll-out has been paused so far. */
function standstillMs({ standstill }: VersionProgress, { monoMs }: Now): number {
  return standstill === undefined ? 0 : standstill.endedMs + monoMs - (standstill.sinceMonoMs ?? monoMs)
}
