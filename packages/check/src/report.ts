import { formatNameList } from '@instar/formats'
import { describeForbiddenActions } from '@instar/sandbox/confinement'
import { describeGaps, type CheckGap } from './coverage/gaps.js'
import { roundHistoriesMin } from './history/slices.js'
import { determinismAdvice } from './remedies.js'
import type { CheckViolation } from './violation.js'

/** A mistake that a check has found, and how to reproduce it. */
export interface CheckFailure extends CheckViolation {
  /** What the author can do: how to correct the mistake, and how to declare the behaviour if it is intended. */
  readonly remedy: string
  /** The shortest known sequence of calls and events that shows the mistake, with all states and the first wrong response. */
  readonly transcript: string
  readonly seed: number
  /** The seed and this `path` together identify the generated test that revealed the mistake. */
  readonly path: string
}

/** The numbers of histories, calls and events that a check has run. */
export interface CheckCounts {
  /** The number of generated sequences of calls and events that ran on the real code. */
  readonly histories: number
  readonly calls: number
  readonly events: number
}

/** The result of a check. */
export interface CheckReport extends CheckCounts {
  /** False if the check found a mistake, or has no verdict: its budget allows no history, or its time has run out. */
  readonly passed: boolean
  readonly failure?: CheckFailure
  /** The first failure that did not occur again when the same generated test was repeated. Such a failure does not make the check fail. */
  readonly unrepeated?: CheckFailure
  readonly seed: number
  /** The number of histories that the budget allows. */
  readonly plannedHistories: number
  /** The number of histories that the check of a release runs at most. Fewer histories do not try each part of a large contract. */
  readonly releaseHistories: number
  /** Whether `budget.timeMs` has ended the check before it has run all planned histories. */
  readonly isOutOfTime: boolean
  /** Versions whose upgrade needs a specification and has none. Rules that require a specification were skipped for these versions. */
  readonly unspecified: readonly number[]
  /** The cases that no generated test covered. Empty after a failure, because a failure ends the check early. */
  readonly gaps: readonly CheckGap[]
  /** The forbidden actions that the modules attempted, such as opening a connection. Each item completes the sentence "it tried to …". */
  readonly attempts: readonly string[]
}

/** Formats a report for users. */
export function describeReport(report: CheckReport): string {
  const { attempts, unrepeated } = report
  const once =
    unrepeated === undefined
      ? ''
      : `\n\nHistory ${unrepeated.path} failed once, and then passed every time: ${unrepeated.text}. The code may be non-deterministic. ${determinismAdvice}`
  const refused = attempts.length === 0 ? '' : `\n\nReview the code: ${describeForbiddenActions(attempts)}.`
  const gaps = describeGaps(report.gaps).map(line => `\n- ${line}`)
  const unreached = gaps.length === 0 ? '' : `\n\nThe check did not cover everything:${gaps.join('')}`
  return `${describeResult(report)}${once}${unreached}${refused}`
}

/**
 * Says in one short line how far a check without a failure has got, for example: "12 of 400 histories, because the time ran out; v1.edit
 * never succeeded".
 */
export function describeExtent({ histories, plannedHistories, isOutOfTime, gaps }: CheckReport): string {
  const amount = isOutOfTime
    ? `${histories} of ${plannedHistories} histories, because the time ran out`
    : `${histories} histories`
  const clauses = Object.entries(headlineGaps).flatMap(([kind, predicate]) => {
    const subjects = gaps.filter(gap => gap.kind === kind).map(gap => gap.subject)
    const others = subjects.length > namesMax ? [`${subjects.length - namesMax} more`] : []
    return subjects.length === 0 ? [] : `${formatNameList([...subjects.slice(0, namesMax), ...others])} ${predicate}`
  })
  return [amount, ...clauses].join('; ')
}

/** The gaps that make a pass worth little. A class that rejects a login with a result instead of an error shows as `neverChanged`. */
const headlineGaps = {
  neverUpgraded: 'never ran',
  neverSucceeded: 'never succeeded',
  neverChanged: 'never stored anything'
} as const
const namesMax = 3

function describeResult(report: CheckReport): string {
  const { passed, failure, histories, calls, events, seed, unspecified, isOutOfTime, releaseHistories, gaps } = report
  const amount = `${calls} calls and ${events} events (seed ${seed})`
  if (failure !== undefined) {
    return `${failure.transcript}\n\n${failure.remedy}\n\nFound in ${histories} histories, ${amount}; reproduce it with seed ${failure.seed} and path ${failure.path} (--seed ${failure.seed}:${failure.path}).`
  }
  if (isOutOfTime)
    return `The check has no verdict after ${describeExtent(report)}. Allow more time (--budget), or ask for fewer histories (--histories).`
  if (!passed) return 'The upgrade was not checked, because no history ran. Allow more histories.'
  const isBlocked = gaps.some(({ kind }) => kind === 'neverSucceeded' || kind === 'neverChanged')
  return [
    `No defect found in ${describeExtent(report)}.`,
    ...(isBlocked
      ? ['If these methods need a login or existing data, give the first calls with `opening` in defineCalls.']
      : []),
    ...(histories < releaseHistories && releaseHistories > roundHistoriesMin
      ? [`This contract needs ${releaseHistories} histories to try each method.`]
      : []),
    ...(unspecified.length === 0
      ? []
      : [`The upgrade to version ${unspecified.join(', ')} has no specification, so only general rules were checked.`]),
    `The check ran ${amount}.`
  ].join(' ')
}

/** Throws if the check has failed, or has no verdict. The error contains the whole report. Use this function in tests. */
export function assertPassed(report: CheckReport): void {
  if (report.passed) return
  throw new Error(`${report.failure === undefined ? '' : 'The upgrade is wrong.\n'}${describeReport(report)}`)
}
