import { healthGate } from '../../gates/health-gate.js'
import { isPausedBySchedule } from '../../gates/pause.js'
import { othersServe } from '../../gates/schedule-gate.js'
import { trustGate } from '../../gates/trust-gate.js'
import { nextVersion } from '../../hosting/goal.js'
import type { Now } from '../../now.js'
import type { VersionProgress } from '../../state/state.js'
import type { Turn } from '../../state/turn.js'
import { isUpdateBlocked } from '../progress/update-progress.js'
import { isBlockedHere } from '../../problems/problems.js'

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
export function standstillMs({ standstill }: VersionProgress, { monoMs }: Now): number {
  return standstill === undefined ? 0 : standstill.endedMs + monoMs - (standstill.sinceMonoMs ?? monoMs)
}
