// A program can declare a `settled` check, which fails while the program has work in progress. The check must pass before the peer
// interrupts the program for a rehearsal, an upgrade, or an update of Instar.
//
// The peer runs the check only just before such an interruption. If the check fails, `findBusyProgramWait` returns a wait, and the
// peer retries the check until it passes. The program could begin new work while the peer prepares the switch. So the peer checks once more
// before it stops the program; see `planSwitchPreconditions`.

import { type HostPlan, serviceTraitsOf } from '@instar/formats'
import { isServiceRestarting } from '../hosting/availability.js'
import type { Now } from '../now.js'
import type { ProgramCheckOutcome } from '../state/input.js'
import { nextProgramCheckMonoMs, updateLastProgramCheck } from '../state/program-check.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { allocateEffectId, wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'
import { needsSettledCheck, repairsInstalledOrFailedVersion } from './schedule-gate.js'
import type { Wait } from '../state/wait.js'

/** How long a passed check stays valid. */
const passValidMs = 5000
/** Uploads and downloads that are still running may delay a switch by at most `drainMs` times this factor. */
const transferDrainFactor = 30

/**
 * Returns the wait for the program's `settled` check. The peer may interrupt the running program only if it has recently passed that check,
 * or needs no such check.
 */
export function findSettledCheckWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const { last } = state.settled
  const hasPassed = last?.result === 'passed' && now.monoMs - last.monoMs <= passValidMs
  if (hasPassed || !needsSettledCheck(state, progress, now)) return undefined
  return { code: 'asking', reason: 'it asks the running program whether it is settled' }
}

/** Returns whether the peer may interrupt the running program. Starts the `settled` check if it has no result, or its success is too old. */
export function ensureProgramSettled(context: StepContext, progress: VersionProgress): boolean {
  const { state, now } = context
  if (findSettledCheckWait(state, progress, now) === undefined) return true
  if ((state.settled.last?.result ?? 'passed') === 'passed') startCheck(context)
  return false
}

/** Repeats a failed `settled` check while a version waits for its upgrade. Clears the results when the program restarts, or when no version waits. */
export function retryFailedSettledCheck(context: StepContext): void {
  const { state, now } = context
  const { last, effect } = state.settled
  if (last === undefined && effect === undefined) return
  const isWaiting = [...state.versions.values(), ...state.update.versions.values()].some(
    ({ phase }) => phase === 'waiting'
  )
  if (!isWaiting || isServiceRestarting(state)) state.settled = {}
  else if (last !== undefined && last.result !== 'passed') {
    const dueMonoMs = nextProgramCheckMonoMs(last, passValidMs)
    if (now.monoMs < dueMonoMs) wakeAtMonotonicTime(context, dueMonoMs)
    else startCheck(context)
  }
}

/** Records the result of a `settled` check. */
export function recordSettledCheck({ state, now: { monoMs } }: StepContext, outcome: ProgramCheckOutcome): void {
  const { last, busySinceMonoMs = monoMs } = state.settled
  state.settled = { last: updateLastProgramCheck(last, outcome, monoMs), ...(!outcome.ok && { busySinceMonoMs }) }
}

/**
 * Returns the conditions that must hold before the peer stops the old program: uploads and downloads have finished, and the `settled` check
 * passes. There are no conditions if the new version repairs a bad one, because a repair is urgent.
 */
export function planSwitchPreconditions(state: PeerState, progress: VersionProgress, now: Now): HostPlan['patience'] {
  const { host, config } = state
  if (
    host.status !== 'up' ||
    !serviceTraitsOf(host.plan?.object).restartsService ||
    repairsInstalledOrFailedVersion(state, progress)
  )
    return undefined
  return {
    transfersMs: transferDrainFactor * config.timing.drainMs,
    mustSettle: needsSettledCheck(state, progress, now)
  }
}

function startCheck(context: StepContext): void {
  const { settled } = context.state
  if (settled.effect !== undefined) return
  settled.effect = allocateEffectId(context)
  context.effects.push({ effect: 'checkProgram', id: settled.effect, check: 'settled' })
}
