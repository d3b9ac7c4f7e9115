// A program can postpone an interruption while it has work in progress. Its `settled` check must pass before a rehearsal, an upgrade, or
// the restart for an update of Instar.
//
// The peer runs the check only when it is about to take such a step. After a failure, `settledGate` is closed, and the peer repeats the
// check until it passes. A job can still begin while the switch is being prepared, so the switch checks once more; see `patienceOf`.

import { traitsOf } from '../traits.js'
import { isRestarting } from '../hosting/standing.js'
import type { HostPlan } from '../host-plan/host-plan.js'
import type { Now } from '../now.js'
import type { CheckOutcome } from '../state/input.js'
import { nextCheckMonoMs, toLastCheck } from '../state/program-check.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { nextEffectId, wakeAtMono, type Turn } from '../state/turn.js'
import { isRepairHere, mustSettle } from './schedule-gate.js'

/** The reason that is shown while the peer waits for the result of the `settled` check. */
export const askingWords = 'it asks the running program whether it is settled'

/** How long a passed check stays valid. */
const freshMs = 5000
/** Requests that are still transferring a body may delay a switch by up to this multiple of `drainMs`. */
const transferDrainsMax = 30

/**
 * Whether the running program has recently passed its `settled` check, or needs none, so that the next step towards a version may begin.
 * Starts the check if the last pass is too old.
 */
export function askSettled(turn: Turn, progress: VersionProgress): boolean {
  const { state, now } = turn
  if (!mustSettle(state, progress, now)) return true
  const { last } = state.settled
  if (last?.result === 'passed' && now.monoMs - last.monoMs <= freshMs) return true
  if (last === undefined || last.result === 'passed') startCheck(turn)
  return false
}

/** Repeats a failed check while a version waits. Clears the results when the program restarts, or when no version waits. */
export function repeatSettledCheck(turn: Turn): void {
  const { state, now } = turn
  const { last, effect } = state.settled
  if (last === undefined && effect === undefined) return
  const isWaiting = [...state.versions.values(), ...state.update.versions.values()].some(
    ({ phase }) => phase === 'waiting'
  )
  if (!isWaiting || isRestarting(state)) state.settled = {}
  else if (last !== undefined && last.result !== 'passed') {
    const dueMonoMs = nextCheckMonoMs(last, freshMs)
    if (now.monoMs < dueMonoMs) wakeAtMono(turn, dueMonoMs)
    else startCheck(turn)
  }
}

/** Records the result of a `settled` check. */
export function recordSettledCheck({ state, now: { monoMs } }: Turn, outcome: CheckOutcome): void {
  const { last, busySinceMonoMs = monoMs } = state.settled
  state.settled = { last: toLastCheck(last, outcome, monoMs), ...(!outcome.ok && { busySinceMonoMs }) }
}

/** Returns what a prepared switch still waits for while the old program runs: active transfers and the `settled` check. A repair does not wait. */
export function patienceOf(state: PeerState, progress: VersionProgress, now: Now): HostPlan['patience'] {
  const { host, config } = state
  if (host.status !== 'up' || !traitsOf(host.plan?.object).restartsService || isRepairHere(state, progress))
    return undefined
  return { transfersMs: transferDrainsMax * config.timing.drainMs, mustSettle: mustSettle(state, progress, now) }
}

function startCheck(turn: Turn): void {
  const { settled } = turn.state
  if (settled.effect !== undefined) return
  settled.effect = nextEffectId(turn)
  turn.effects.push({ effect: 'checkProgram', id: settled.effect, check: 'settled' })
}
