import {
  messageOf,
  timeIn,
  type CodeRef,
  type ScheduleDecision,
  type ScheduleInputs,
  type Strategy,
  toReason,
  type Outcome
} from '@instar/core'
import { evaluate, wait } from '@instar/scheduler'

export { ScheduleSandbox } from './sandbox.js'

/** The decision of a schedule, or why it has none. */
export type Evaluated = Extract<Outcome, { of: 'evaluateSchedule' }>

const unanswered = wait('the scheduling function has not answered')

/**
 * Evaluates an upgrade's strategy to decide whether this peer should upgrade now (R15). A custom scheduling function that fails is treated
 * as if it had returned "wait". Its error is returned, unless the strategy allows the upgrade anyway. Never rejects.
 *
 * @param decide runs a custom scheduling function
 */
export async function evaluateSchedule(
  strategy: Strategy,
  inputs: ScheduleInputs,
  decide: (code: CodeRef, inputs: ScheduleInputs) => Promise<ScheduleDecision>
): Promise<Evaluated> {
  const of = 'evaluateSchedule'
  try {
    // `evaluate` is synchronous and cannot await the sandbox. Run it once to collect the custom functions it needs, and again with their
    // results.
    const needed: CodeRef[] = []
    const first = evaluate(strategy, inputs, timeIn, code => {
      needed.push(code)
      return unanswered
    })
    if (first.decision === 'upgrade' || needed.length === 0) return { of, ok: true, decision: first }

    const answers = new Map<CodeRef, ScheduleDecision>()
    let cause: string | undefined
    for (const code of needed) {
      try {
        answers.set(code, await decide(code, inputs))
      } catch (thrown) {
        cause ??= `${code.entry}: ${messageOf(thrown)}`
      }
    }
    const decision = evaluate(strategy, inputs, timeIn, code => answers.get(code) ?? unanswered)
    return cause === undefined || decision.decision === 'upgrade' || decision.kind === 'failures'
      ? { of, ok: true, decision }
      : { of, ok: false, cause: toReason('failed', cause) }
  } catch (thrown) {
    return { of, ok: false, cause: toReason('failed', messageOf(thrown)) }
  }
}
