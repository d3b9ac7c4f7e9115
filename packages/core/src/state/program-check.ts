import type { Reason } from '@instar/formats'
import type { ProgramCheckOutcome } from './input.js'

/** The latest result of the running program's checks: `ready`, and then `caughtUp` or `settled`. */
export interface LastProgramCheck {
  readonly result: 'passed' | Extract<ProgramCheckOutcome, { ok: false }>['result']
  readonly cause: Reason | undefined
  /** The monotonic time since which every check has returned this result. */
  readonly sinceMonoMs: number
  readonly monoMs: number
}

/**
 * The state of the running program's `settled` check, which reports whether the program has finished its work in progress. An upgrade waits
 * for this check to pass. This state is not persisted.
 */
export interface ProgramSettledCheckState {
  /** The effect id of the check that is running now. */
  effect?: number | undefined
  last?: LastProgramCheck | undefined
  /** The monotonic time since which no check has passed. */
  busySinceMonoMs?: number | undefined
}

/** The interval between checks: `short` just after the result has changed, and `long` afterwards. */
const checkIntervalMs = { short: 500, long: 5000 }

/** Returns the record of the latest check after a new outcome. If the result is unchanged, the record keeps its `sinceMonoMs`. */
export function updateLastProgramCheck(
  last: LastProgramCheck | undefined,
  outcome: ProgramCheckOutcome,
  monoMs: number
): LastProgramCheck {
  const { result, cause } = outcome.ok ? ({ result: 'passed', cause: undefined } as const) : outcome
  return { result, cause, sinceMonoMs: last?.result === result ? last.sinceMonoMs : monoMs, monoMs }
}

/** Whether the checks have continuously returned this result for at least `durationMs`. */
export function isCheckResultStableFor(
  last: LastProgramCheck | undefined,
  result: LastProgramCheck['result'],
  durationMs: number
): boolean {
  return last?.result === result && last.monoMs - last.sinceMonoMs >= durationMs
}

/** Returns when the next check is due. Checks run more often for `newMs` after the result has changed. */
export function nextProgramCheckMonoMs({ monoMs, sinceMonoMs }: LastProgramCheck, newMs: number): number {
  return monoMs + (monoMs - sinceMonoMs <= newMs ? checkIntervalMs.short : checkIntervalMs.long)
}
