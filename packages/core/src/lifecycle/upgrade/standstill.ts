import { healthGate } from '../../gates/health-gate.js'
import { othersServe } from '../../gates/schedule-gate.js'
import { trustGate } from '../../gates/trust-gate.js'
import { nextVersion } from '../host/goal.js'
import type { Now } from '../input.js'
import type { VersionProgress } from '../state.js'
import type { Turn } from '../turn.js'

// Schedules such as `gradual` count from the moment at which a peer was ready. If they also counted the hours of a halt, the turns of all
// peers would pass meanwhile, and all would upgrade together afterwards (decision 91).

/** Adds up the time in which a ready peer sees an obstacle that delays all peers alike. */
export function countStandstill({ state, now }: Turn): void {
  const progress = state.versions.get(nextVersion(state) ?? 0)
  if (progress?.readyMs === undefined) return
  const { version, schedule } = progress
  const isMoving =
    schedule?.cause.kind !== 'failures' &&
    trustGate(state, version, now).open &&
    healthGate(state, version, now).open &&
    othersServe(state, progress, now).open
  progress.standstill = { endedMs: standstillMs(progress, now), sinceMonoMs: isMoving ? undefined : now.monoMs }
}

/** Returns how long the roll-out has stood still so far. */
export function standstillMs({ standstill }: VersionProgress, { monoMs }: Now): number {
  return standstill === undefined ? 0 : standstill.endedMs + monoMs - (standstill.sinceMonoMs ?? monoMs)
}
