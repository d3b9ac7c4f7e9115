import type { CallErrorCode } from '../call/call-error.js'
import type { Reason } from '../reason.js'

/** The result of one call to the health probe (§15). */
export type ProbeOutcome =
  | { readonly of: 'probe'; readonly ok: true }
  | {
      readonly of: 'probe'
      readonly ok: false
      readonly code: CallErrorCode
      readonly cause: Reason
    }

/** The number of probes missed in a row, the number of all answered probes, and the last error. */
export interface ProbeCounts {
  missed: number
  answered: number
  cause: Reason | undefined
}

/** These errors come from the peer rather than the object, so they do not count as missed probes. */
const saysNothing: ReadonlySet<CallErrorCode> = new Set(['Upgrading', 'Busy', 'NotYet', 'Unreachable'])
/** Before the upgrade, these errors are no fault. The old version may lack the probe's method, and a simulation object may disallow it. */
const notComparable: ReadonlySet<CallErrorCode> = new Set(['UnknownMethod', 'InvalidInput', 'Disallowed'])

/** Whether the outcome of a probe says something about the version's health. */
export function isEvidence(outcome: ProbeOutcome, isOnTrial: boolean): boolean {
  return outcome.ok || (!saysNothing.has(outcome.code) && (isOnTrial || !notComparable.has(outcome.code)))
}

/** Adds an outcome to the counts. An answer ends a row of misses. */
export function countProbe(counts: ProbeCounts, outcome: ProbeOutcome): void {
  if (outcome.ok) {
    counts.missed = 0
    counts.answered++
  } else {
    counts.missed++
    counts.cause = outcome.cause
  }
}
