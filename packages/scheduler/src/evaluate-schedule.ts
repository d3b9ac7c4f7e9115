// This file has an entry point of its own, because the sandbox for scheduling functions loads everything that the index imports.

import {
  type CodeRef,
  createFailureReason,
  messageOf,
  type Reason,
  type ScheduleDecision,
  type ScheduleInputs,
  type Strategy,
  toLocalTime
} from '@instar/formats'
import { wait } from './decision.js'
import { evaluate } from './evaluate.js'

/** The decision of a schedule, or why it has none. */
export type ScheduleEvaluation = { readonly of: 'evaluateSchedule' } & (
  | { readonly ok: true; readonly decision: ScheduleDecision }
  | { readonly ok: false; readonly cause: Reason }
)

const noDecisionYet = wait('the scheduling function has not answered')

/**
 * Evaluates an upgrade's schedule to decide whether this peer should upgrade now (R15). Never rejects.
 *
 * If a custom scheduling function fails, the evaluation continues as if the function had returned "wait". The schedule as a whole may still
 * allow the upgrade, and then that decision is returned. Otherwise the result is the function's error.
 *
 * @param decide runs a custom scheduling function
 */
export async function evaluateSchedule(
  strategy: Strategy,
  inputs: ScheduleInputs,
  decide: (code: CodeRef, inputs: ScheduleInputs) => Promise<ScheduleDecision>
): Promise<ScheduleEvaluation> {
  const of = 'evaluateSchedule'
  try {
    // `evaluate` is synchronous and cannot await the sandbox. Run it once to collect the custom functions it needs, and again with their
    // results.
    const needed: CodeRef[] = []
    const first = evaluate(strategy, inputs, toLocalTime, code => {
      needed.push(code)
      return noDecisionYet
    })
    if (first.decision === 'upgrade' || needed.length === 0) return { of, ok: true, decision: first }

    const decisions = new Map<CodeRef, ScheduleDecision>()
    let cause: string | undefined
    for (const code of needed) {
      try {
        decisions.set(code, await decide(code, inputs))
      } catch (thrown) {
        cause ??= `${code.entry}: ${messageOf(thrown)}`
      }
    }
    const decision = evaluate(strategy, inputs, toLocalTime, code => decisions.get(code) ?? noDecisionYet)
    return cause === undefined || decision.decision === 'upgrade' || decision.kind === 'failures'
      ? { of, ok: true, decision }
      : { of, ok: false, cause: createFailureReason('failed', cause) }
  } catch (thrown) {
    return { of, ok: false, cause: createFailureReason('failed', messageOf(thrown)) }
  }
}
