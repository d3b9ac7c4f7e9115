import { describeForbiddenActions } from '@instar/simulator-runtime/confinement'
import { describeGaps, type CheckGap } from './coverage/gaps.js'
import type { CheckViolation } from './violation.js'

/** A mistake that a check has found, and how to reproduce it. */
export interface CheckFailure extends CheckViolation {
  /** The shortest known sequence of calls and events that shows the mistake, with all states and the first wrong response. */
  readonly transcript: string
  readonly seed: number
  /** The seed and this `path` together identify the generated test that revealed the mistake. */
  readonly path: string
}

/** The numbers of histories (generated tests), calls and events that a check has run. */
export interface CheckCounts {
  /** The number of generated sequences of calls and events that ran on the real code. */
  readonly histories: number
  readonly calls: number
  readonly events: number
}

/** The result of a check. */
export interface CheckReport extends CheckCounts {
  /** False if the check found a mistake, or if its budget was too small to run any test. */
  readonly passed: boolean
  readonly failure?: CheckFailure
  /** The first failure that did not occur again when the same generated test was repeated. Such a failure does not make the check fail. */
  readonly unrepeated?: CheckFailure
  readonly seed: number
  /** Versions whose upgrade needs a specification and has none. Rules that require a specification were skipped for these versions. */
  readonly unspecified: readonly number[]
  /** The cases that no generated test covered. Empty after a failure, because a failure ends the check early. */
  readonly gaps: readonly CheckGap[]
  /** The forbidden actions that the modules attempted, such as opening a connection. Each item completes the sentence "it tried to …". */
  readonly attempts: readonly string[]
}

/** The advice for an author whose code gives different results in two runs of the same generated test. */
export const determinismAdvice =
  'Replace Math.random and the random functions of crypto with ctx.random(), ctx.randomBytes() or ctx.randomUUID(). Take the time from ctx.now(), and keep all data in ctx.state.'

/** Formats a report for users. */
export function describeReport(report: CheckReport): string {
  const { attempts, unrepeated } = report
  const once =
    unrepeated === undefined
      ? ''
      : `\n\nHistory ${unrepeated.path} failed once, and then passed every time: ${unrepeated.text}. The machine may have been busy, or the code may be non-deterministic. ${determinismAdvice}`
  const refused = attempts.length === 0 ? '' : `\n\nReview the code: ${describeForbiddenActions(attempts)}.`
  const gaps = describeGaps(report.gaps).map(line => `\n- ${line}`)
  const unreached = gaps.length === 0 ? '' : `\n\nThe check did not cover everything:${gaps.join('')}`
  return `${describeResult(report)}${once}${unreached}${refused}`
}

function describeResult({ passed, failure, histories, calls, events, seed, unspecified }: CheckReport): string {
  const amount = `${histories} histories, ${calls} calls and ${events} events (seed ${seed})`
  if (failure !== undefined) {
    return `${failure.transcript}\n\nFound in ${amount}; reproduce it with seed ${failure.seed} and path ${failure.path} (--seed ${failure.seed}:${failure.path}).`
  }
  if (!passed) return 'The upgrade was not checked, because no history ran. Allow more histories or more time.'
  const partly =
    unspecified.length === 0
      ? ''
      : ` The upgrade to version ${unspecified.join(', ')} has no specification, so only general rules were checked.`
  return `No defect found in ${amount}.${partly}`
}

/** Throws if the check has failed, or has run no generated test. The error contains the whole report. Use this function in tests. */
export function assertPassed(report: CheckReport): void {
  if (report.passed) return
  throw new Error(`${report.failure === undefined ? '' : 'The upgrade is wrong.\n'}${describeReport(report)}`)
}
