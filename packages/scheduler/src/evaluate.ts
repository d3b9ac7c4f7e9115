import type { FunctionStrategy, ScheduleDecision, ScheduleInputs, SimpleStrategy, Strategy } from '@instar/formats'
import { buildUpgradeWaveOrder, isInStage } from '@instar/formats/for-schedules'
import { factsOf, type ScheduleFunction, type TimeIn } from './facts.js'
import { afterClass, at, bigFlip, eager, gradual, manual, whenIdle, window } from './strategies/conditions.js'
import { all, any } from './strategies/combined.js'
import { inWaves } from './strategies/waves.js'

/** Returns the decision of a custom scheduling function. The caller supplies this callback, because custom functions must run in a sandbox. */
export type AnswerOf = (part: FunctionStrategy) => ScheduleDecision

/**
 * Evaluates a strategy to decide whether this peer should upgrade now. Reads only its arguments, so the same inputs give the same decision
 * on every peer (R15). The peer separately checks the deadline (R16), whether its operator has put the upgrade on hold, and all other
 * conditions.
 *
 * @throws Error if the strategy contains an author's function, and `answerOf` is missing
 */
export function evaluate(
  strategy: Strategy,
  inputs: ScheduleInputs,
  timeIn: TimeIn,
  answerOf: AnswerOf = throwNeedsSandbox
): ScheduleDecision {
  return toScheduleFunction(strategy, answerOf)(factsOf(inputs, timeIn))
}

function throwNeedsSandbox({ entry }: FunctionStrategy): never {
  throw new Error(`the scheduling function ${entry} needs a sandbox: pass answerOf`)
}

function toScheduleFunction(strategy: Strategy, answerOf: AnswerOf): ScheduleFunction {
  if (strategy.type === 'any') return any(...strategy.of.map(part => toScheduleFunction(part, answerOf)))
  const [order, conditions] = [buildUpgradeWaveOrder(strategy), compileConditions(strategy, answerOf)]
  if (order.length === 0) return conditions
  return facts => {
    const wave = inWaves(order)(facts)
    // Choose which reason for waiting to report. If failures have paused the roll-out, report that first, because an operator must act.
    // Next comes any other condition, such as a closed time window. Waiting for earlier waves comes last, because the other conditions
    // delay those waves too.
    if (wave.decision === 'wait' && wave.kind === 'failures') return wave
    const decision = conditions(facts)
    return decision.decision === 'wait' ? decision : wave
  }
}

/** Builds a scheduling function that checks all conditions of a strategy, except whether this peer's wave has begun. */
function compileConditions(strategy: Exclude<Strategy, { type: 'any' }>, answerOf: AnswerOf): ScheduleFunction {
  const compilePart = (part: SimpleStrategy): ScheduleFunction => compileConditions(part, answerOf)
  switch (strategy.type) {
    case 'eager':
    case 'waves':
    case 'canary':
    case 'rolling':
      return eager()
    case 'at':
      return at(strategy)
    case 'manual':
      return manual()
    case 'window':
      return window(strategy)
    case 'gradual':
      return gradual(strategy)
    case 'bigFlip':
      return bigFlip(strategy)
    case 'afterClass':
      return afterClass(strategy)
    case 'whenIdle':
      return whenIdle(strategy)
    case 'function':
      return () => answerOf(strategy)
    case 'all':
      return all(...strategy.of.map(compilePart))
    case 'firstThen':
      return facts => compilePart(isInStage(strategy.peers, facts.self) ? strategy.first : strategy.others)(facts)
  }
}
