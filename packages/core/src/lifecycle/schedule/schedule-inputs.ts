import { defined } from '../../primitives/defined.js'
import { placeOf } from '../../roster/roll-out-position.js'
import type { ScheduleInputs, SelfFacts } from '../../state/schedule-inputs.js'
import { hasWaves, patienceMs } from '../../gates/waves.js'
import { entryOf } from '../../version-log/version-log.js'
import type { Now } from '../../now.js'
import { effectivePolicy } from '../../state/policy.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { expandSamples, schedulePeers } from './schedule-peers.js'
import { standstillMs } from './standstill.js'
import { beginMs } from './wait-times.js'
import { rollOutClassAt, termsOf, type Terms } from '../../state/terms.js'
import { isWaived } from '../../state/approval.js'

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
 * Returns the pause between two decisions that read every peer: one second with 10,000 known peers. The pause is safe, because an outdated
 * decision starts nothing.
 */
export function restMsOf({ roster }: Readonly<PeerState>): number {
  return Math.floor(roster.size / 100) * 10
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

/** Other peers wait `patienceMs` for a peer to get ready, and `beginMs` for it to start. Neither wait can begin before the build. */
function isPunctual(
  { log }: Readonly<PeerState>,
  { version, freeSinceMs = Infinity }: VersionProgress,
  now: Now
): boolean {
  const builtMs = Date.parse(entryOf(log, version).descriptor.createdAt)
  return Math.abs(freeSinceMs - builtMs) < patienceMs && now.wallMs - builtMs < beginMs
}
