// A program can postpone an interruption while it has work in progress. Its `settled` check must pass before a rehearsal, an upgrade, or
// the restart for an update of Instar.
//
// The peer runs the check only when it is about to take such a step. After a failure, `evaluateSettledGate` is closed, and the peer repeats the
// check until it passes. A job can still begin while the switch is being prepared, so the switch checks once more; see `planSwitchPreconditions`.

import { serviceTraitsOf } from '../service-traits.js'
import { isServiceRestarting } from '../hosting/availability.js'
import type { HostPlan } from '../host-plan/host-plan.js'
import type { Now } from '../now.js'
import type { ProgramCheckOutcome } from '../state/input.js'
import { nextProgramCheckMonoMs, updateLastProgramCheck } from '../state/program-check.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { allocateEffectId, wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'
import { isRepairOfLocalVersion, needsSettledCheck } from './schedule-gate.js'

/** The reason that is shown while the peer waits for the result of the `settled` check. */
export const settledCheckPendingText = 'it asks the running program whether it is settled'

/** How long a passed check stays valid. */
const passValidMs = 5000
/** Requests that are still transferring a body may delay a switch by up to this multiple of `drainMs`. */
const transferDrainFactor = 30

/**
 * Whether the running program has recently passed its `settled` check, or needs none, so that the next step towards a version may begin.
 * Starts the check if the last pass is too old.
 */
export function ensureProgramSettled(turn: StepContext, progress: VersionProgress): boolean {
  const { state, now } = turn
  if (!needsSettledCheck(state, progress, now)) return true
  const { last } = state.settled
  if (last?.result === 'passed' && now.monoMs - last.monoMs <= passValidMs) return true
  if (last === undefined || last.result === 'passed') startCheck(turn)
  return false
}

/** Repeats a failed `settled` check while a version waits for its upgrade. Clears the results when the program restarts, or when no version waits. */
export function repeatSettledCheck(turn: StepContext): void {
  const { state, now } = turn
  const { last, effect } = state.settled
  if (last === undefined && effect === undefined) return
  const isWaiting = [...state.versions.values(), ...state.update.versions.values()].some(
    ({ phase }) => phase === 'waiting'
  )
  if (!isWaiting || isServiceRestarting(state)) state.settled = {}
  else if (last !== undefined && last.result !== 'passed') {
    const dueMonoMs = nextProgramCheckMonoMs(last, passValidMs)
    if (now.monoMs < dueMonoMs) wakeAtMonotonicTime(turn, dueMonoMs)
    else startCheck(turn)
  }
}

/** Records the result of a `settled` check. */
export function recordSettledCheck({ state, now: { monoMs } }: StepContext, outcome: ProgramCheckOutcome): void {
  const { last, busySinceMonoMs = monoMs } = state.settled
  state.settled = { last: updateLastProgramCheck(last, outcome, monoMs), ...(!outcome.ok && { busySinceMonoMs }) }
}

/** Returns what a prepared switch still waits for while the old program runs: active transfers and the `settled` check. A repair does not wait. */
export function planSwitchPreconditions(state: PeerState, progress: VersionProgress, now: Now): HostPlan['patience'] {
  const { host, config } = state
  if (
    host.status !== 'up' ||
    !serviceTraitsOf(host.plan?.object).restartsService ||
    isRepairOfLocalVersion(state, progress)
  )
    return undefined
  return {
    transfersMs: transferDrainFactor * config.timing.drainMs,
    mustSettle: needsSettledCheck(state, progress, now)
  }
}

function startCheck(turn: StepContext): void {
  const { settled } = turn.state
  if (settled.effect !== undefined) return
  settled.effect = allocateEffectId(turn)
  turn.effects.push({ effect: 'checkProgram', id: settled.effect, check: 'settled' })
}
