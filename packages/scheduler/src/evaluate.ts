import type { FunctionStrategy, ScheduleDecision, ScheduleInputs, Strategy } from '@instar/core'
import { factsOf, type ScheduleFunction, type TimeIn } from './facts.js'
import { afterClass } from './strategies/after-class.js'
import { at } from './strategies/at.js'
import { bigFlip } from './strategies/big-flip.js'
import { canary } from './strategies/canary.js'
import { all, any, firstThen } from './strategies/combined.js'
import { eager } from './strategies/eager.js'
import { gradual } from './strategies/gradual.js'
import { manual } from './strategies/manual.js'
import { minimizeStateLoss } from './strategies/minimize-state-loss.js'
import { rolling } from './strategies/rolling.js'
import { waves } from './strategies/waves.js'
import { whenIdle } from './strategies/when-idle.js'
import { window } from './strategies/window.js'

/**
 * Returns the decision of a custom scheduling function. The caller supplies this callback, because such functions must run in a sandbox.
 */
export type AnswerOf = (part: FunctionStrategy) => ScheduleDecision

/**
 * Evaluates a strategy to decide whether this peer should upgrade now. Reads only its arguments, so the same inputs give the same decision
 * on every peer (R15). The core separately checks the deadline (R16), the operator's holds and all other conditions.
 *
 * @throws Error if the strategy contains an author's function, and `answerOf` is missing
 */
export function evaluate(
  strategy: Strategy,
  inputs: ScheduleInputs,
  timeIn: TimeIn,
  answerOf: AnswerOf = noAnswer
): ScheduleDecision {
  return functionOf(strategy, answerOf)(factsOf(inputs, timeIn))
}

function noAnswer({ entry }: FunctionStrategy): never {
  throw new Error(`the scheduling function ${entry} needs a sandbox: pass answerOf`)
}

function functionOf(strategy: Strategy, answerOf: AnswerOf): ScheduleFunction {
  const partOf = (part: Strategy): ScheduleFunction => functionOf(part, answerOf)
  switch (strategy.type) {
    case 'eager':
      return eager()
    case 'waves':
      return waves()
    case 'rolling':
      return rolling(strategy)
    case 'at':
      return at(strategy)
    case 'manual':
      return manual()
    case 'window':
      return window(strategy)
    case 'gradual':
      return gradual(strategy)
    case 'canary':
      return canary(strategy)
    case 'bigFlip':
      return bigFlip(strategy)
    case 'afterClass':
      return afterClass(strategy)
    case 'whenIdle':
      return whenIdle(strategy)
    case 'minimizeStateLoss':
      return minimizeStateLoss()
    case 'function':
      return () => answerOf(strategy)
    case 'all':
      return all(...strategy.of.map(partOf))
    case 'any':
      return any(...strategy.of.map(partOf))
    case 'firstThen':
      return firstThen(strategy.peers, partOf(strategy.first), partOf(strategy.others))
  }
}
