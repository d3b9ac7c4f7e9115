// Separates lost data from a bug fix. Both make a result differ from that of the old class. So the check repeats the calls of the history in
// a control run, which upgrades before the first call, and never rolls back. There the new class reads only its own data. A bug fix changes
// the results of the control run too, but a change of the stored form does not.

import { isList, isPlainObject, valueAtPath } from '../arguments/nested-values.js'
import type { ObservedResponse } from '../history/result.js'
import { isLifecycleEvent, type HistoryStep, type TestHistory } from '../history/steps.js'
import { areSameResponses, toCheckedCallKey } from '../reference/calls.js'
import { isWrongResult } from '../violation.js'

/** The steps of a history that have run, and all responses. */
export interface ObservedRun {
  readonly steps: readonly HistoryStep[]
  readonly responses: readonly ObservedResponse[]
}

/** A response that shows lost data, and the switch that has caused the loss. */
export interface LostData {
  readonly observed: ObservedResponse
  readonly at: 'upgrade' | 'rollBack'
}

/** Returns the history of the control run. */
export function toControlHistory(history: TestHistory): TestHistory {
  const calls = history.steps.filter(step => !isLifecycleEvent(step))
  return { ...history, steps: [{ event: 'upgrade', by: 1 }, ...calls] }
}

/** Returns the history of a run that serves the new version, but never upgrades. */
export function toUnswitchedHistory(history: TestHistory): TestHistory {
  const calls = history.steps.filter(step => !isLifecycleEvent(step))
  return { ...history, steps: [{ event: 'introduce' }, ...calls] }
}

/** Whether another run of the same calls has given the same response at the same point. */
export function respondsAlike(run: ObservedRun, observed: ObservedResponse, other: ObservedRun): boolean {
  const calls = countCalls(run, observed)
  const same = other.responses.findLast(each => keyOf(each) === keyOf(observed) && countCalls(other, each) === calls)
  return same !== undefined && isSame(same, observed)
}

interface LostDataRules {
  /** Whether the old class has predicted each result in both runs. */
  readonly isPredicted: boolean
  /** Whether the transform may give values a new meaning, as a migration that corrects prices does. Only missing data is then a loss. */
  readonly mayChangeValues: boolean
}

/** Yields the responses of a run that show lost data. Both runs must have the same probes after each step. */
export function* listLostData(
  run: ObservedRun,
  control: ObservedRun,
  { isPredicted, mayChangeValues }: LostDataRules
): Generator<LostData> {
  const [ownResponses, controlResponses] = [run, control].map(each => Map.groupBy(each.responses, keyOf))
  const behavesAlike = isPredicted && control.responses.every(each => each.violation === undefined)
  for (const observed of run.responses.filter(each => isWrongResult(each.violation))) {
    const steps = run.steps.slice(0, observed.stepCount)
    const lastSwitch = steps.findLast(isSwitch)
    const [own = [], others = []] = [ownResponses, controlResponses].map(each => each?.get(keyOf(observed)))
    // Take the last response, because the first probes of the control run precede its upgrade.
    const controlAfter = (calls: number) => others.findLast(each => countCalls(control, each) === calls)
    const fresh = controlAfter(countCalls(run, observed))
    if (lastSwitch === undefined || fresh === undefined || isSame(fresh, observed)) continue
    if (mayChangeValues && !lacksPart(observed.response, fresh.response)) continue
    const lost = { observed, at: lastSwitch.event === 'upgrade' ? 'upgrade' : 'rollBack' } as const
    // If the classes differ in behaviour, a state that both have written can give any result. Then only the switch itself can be judged.
    if (behavesAlike) {
      yield lost
      continue
    }
    const before = own[own.indexOf(observed) - 1]
    if (steps.at(-1) !== lastSwitch || before === undefined || isSame(before, observed)) continue
    const blanks = [own[0]?.stepCount === 0 && own[0], controlAfter(0)]
    const isBlank = (some: ObservedResponse) => blanks.some(each => each && isSame(each, some))
    const isOldResult = before.violation === undefined && (isPredicted || lost.at === 'upgrade')
    // Both classes return the same for their own data.
    if (isOldResult && isSame(before, fresh)) yield lost
    // The result had shown data, and is now that of an empty state.
    else if (isBlank(observed) && !isBlank(before) && !isBlank(fresh)) yield lost
  }
}

/** Whether the new version runs after these steps. */
export function hasUpgraded(steps: readonly HistoryStep[]): boolean {
  return steps.findLast(isSwitch)?.event === 'upgrade'
}

/** Whether a value lacks a field or an item of the complete value, or has an empty value or another type in its place. */
function lacksPart(value: unknown, complete: unknown): boolean {
  if (isList(complete) || isPlainObject(complete))
    return Object.entries(complete).some(([key, each]) => lacksPart(valueAtPath(value, [key]), each))
  return Boolean(complete) && (typeof value !== typeof complete || !value)
}

const keyOf = ({ call }: ObservedResponse): string => toCheckedCallKey(call)
const isSame = (a: ObservedResponse, b: ObservedResponse): boolean => areSameResponses(a.response, b.response)

function isSwitch(step: HistoryStep): step is Extract<HistoryStep, { event: string }> {
  return isLifecycleEvent(step) && (step.event === 'upgrade' || step.event === 'rollBack')
}

function countCalls({ steps }: ObservedRun, { stepCount }: ObservedResponse): number {
  return steps.slice(0, stepCount).filter(step => !isLifecycleEvent(step)).length
}
