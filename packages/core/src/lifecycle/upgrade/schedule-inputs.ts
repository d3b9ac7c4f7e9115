import { defined } from '../../defined.js'
import { scheduleOf } from '../../gates/schedule-gate.js'
import { placeOf } from '../../roster/roll-out-position.js'
import type { ScheduleInputs, SelfFacts } from '../../state/schedule-inputs.js'
import type { ClassUpgrade } from '../../descriptor/descriptor.js'
import { readsWholeClass } from '../../descriptor/schedule.js'
import { classNameAt, entryOf } from '../../version-log/version-log.js'
import type { Now } from '../../now.js'
import { effectivePolicy } from '../../state/policy.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { expandSamples, schedulePeers } from './schedule-peers.js'
import { standstillMs } from './standstill.js'

/** Collects everything that the schedule of a version may read (R15). Reads only its arguments. */
export function scheduleInputs(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  { schedule: { strategy }, stableMs }: Pick<ClassUpgrade, 'schedule' | 'stableMs'>,
  now: Now
): ScheduleInputs {
  const { version } = progress
  const self = selfFacts(state, progress, now)
  const isWholeClass = readsWholeClass(strategy)
  return {
    version,
    nowMs: now.wallMs,
    approved: progress.approved || effectivePolicy(state).approve,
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
  const schedule = scheduleOf(state, progress.version)
  if (schedule === undefined) return []
  const inputs = { self: selfFacts(state, progress, now), isWholeClass: readsWholeClass(schedule.strategy) }
  return expandSamples(state, progress, inputs, now)
}

function selfFacts(state: Readonly<PeerState>, progress: VersionProgress, now: Now): SelfFacts {
  const { config, running, machine, log, lineage } = state
  const { version, phase, readyMs } = progress
  return {
    peer: config.peer,
    class: (lineage === undefined ? undefined : classNameAt(log, lineage, version)) ?? '',
    groups: config.groups,
    labels: config.labels,
    running,
    phase,
    place: placeOf(config.peer, entryOf(log, version).chainId),
    callsPerSecond: state.callsPerSecond,
    ...defined({ stateBytes: machine.facts?.stateBytes, freeSinceMs: progress.freeSinceMs }),
    readyMs: (readyMs ?? now.wallMs) + Math.round(standstillMs(progress, now))
  }
}
