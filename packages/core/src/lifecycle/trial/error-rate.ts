import { defined } from '../../defined.js'
import type { HealthPolicy } from '../../descriptor/health.js'

// Compares the error rate of a version on trial with the rate before the upgrade (§15).
//
// A single caller must never be able to make a peer roll back. So the check leaves out each failing caller in turn, and computes the error
// rate of the others. Every result must be too high.
//
// Each error rate is the lower of two averages: one weights all calls equally, and the other weights all callers equally. This keeps a few
// busy callers from failing a trial.
//
// The check runs twice: for all callers, and for the trusted callers alone. Otherwise strangers could hide a bad version, by their own
// successful calls during the trial or by failed calls before it.

/** The results of recent calls to the object. */
export interface CallFigures {
  /** The number of calls that ended with a result, with an error that the contract declares, or with an unexpected error. */
  readonly calls: number
  /**
   * Calls that ended with an unexpected error. Invalid inputs, disallowed calls and missed deadlines are counted neither here nor in
   * `calls`.
   */
  readonly errors: number
  readonly callers: number
  /** The sum of the error rates of all individual callers. */
  readonly shares: number
  /** The callers that had errors. A long list is truncated, but the totals in the other fields still include all callers. */
  readonly failing: readonly CallerFigures[]
  /** The same results for the trusted callers only. */
  readonly trusted?: CallFigures
  /** The same results for the calls that trusted callers have made directly. Forwarded calls and timers are left out. */
  readonly direct?: CallFigures
}

/** The results if there were no calls. */
export const noCalls: CallFigures = { calls: 0, errors: 0, callers: 0, shares: 0, failing: [] }

/** The results of one caller's calls. */
export interface CallerFigures {
  readonly caller: string
  readonly calls: number
  readonly errors: number
  /** How many of the errors come from an overloaded program, so that another caller may have caused them. Default: 0. */
  readonly uncertain?: number
}

/** The results of calls before the upgrade. The journal keeps them during the trial. */
export interface Before {
  readonly calls: number
  readonly callers: number
  /** The baseline error rate, from 0 to 1; see {@link baselineErrorRate}. */
  readonly share: number
  /** The same results for the trusted callers only. */
  readonly trusted?: Before
  /** The same results for the direct calls of trusted callers. */
  readonly direct?: Before
}

/** The results of one group of callers, during a trial and before it. */
export interface Sample {
  readonly figures: CallFigures | undefined
  readonly before: Before | undefined
}

/** Returns the part of a sample that comes from trusted callers. */
export function ofTrusted({ figures, before }: Sample): Sample {
  return { figures: figures?.trusted, before: before?.trusted }
}

/** Returns the part of a sample that comes from direct calls of trusted callers. Only these calls can blame a version (decision 113). */
export function ofDirect({ figures, before }: Sample): Sample {
  return { figures: figures?.direct, before: before?.direct }
}

/** Explains why the error rate of all callers, or that of the trusted callers, is too high. Returns undefined if neither is. */
export function errorCause(sample: Sample, policy: HealthPolicy): string | undefined {
  return (
    causeIn(sample, policy, policy.minCalls, 'its calls') ??
    causeIn(ofTrusted(sample), policy, policy.minCalls, 'its calls from trusted callers')
  )
}

/** Whether the error rate is too high so far, even if the calls are too few for a verdict. */
export function isSuspect(sample: Sample, policy: HealthPolicy): boolean {
  return causeIn(sample, policy, 1, 'its calls') !== undefined
}

function causeIn(
  { figures, before }: Sample,
  policy: HealthPolicy,
  minCalls: number,
  calls: string
): string | undefined {
  if (figures === undefined || before === undefined) return undefined
  const isTooHighWithout = (caller: CallerFigures): boolean => {
    const rest = withoutCaller(figures, caller)
    if (rest.callers < 1 || rest.calls < minCalls) return false
    const allowed = allowedShare(before, policy, minCalls, rest.calls)
    // Strangers must not make an old bug look new, by many successful calls before the upgrade. So the calls of trusted callers may fail as
    // often as they did before.
    const allowedTrusted = before.trusted === undefined ? 0 : allowedShare(before.trusted, policy, minCalls, rest.calls)
    const trustedWeight = trustedCallsWithout(figures, caller) / rest.calls
    const share = Math.min(rest.errors / rest.calls, rest.shares / rest.callers)
    return share > allowed + trustedWeight * Math.max(0, allowedTrusted - allowed)
  }
  if (figures.failing.length === 0 || !figures.failing.every(isTooHighWithout)) return undefined
  // The message shows the overall error rate, so that it matches the call counts in the same message. The verdict above used a lower rate,
  // which leaves out one caller.
  const share = figures.errors / figures.calls
  const usual = before.calls === 0 ? 'with no calls to compare from' : percent(before.share)
  return `${percent(share)} of ${calls} failed, ${usual} before the switch (${figures.errors} of ${figures.calls} calls, ${figures.failing.length} of ${figures.callers} callers)`
}

/** Returns the highest error rate allowed among this many calls of the trial. From 1 on, no rate is too high. */
export function allowedShare(before: Before, policy: HealthPolicy, minCalls: number, calls = Infinity): number {
  // The baseline error rate gets less weight if it comes from only a few calls.
  const usual = before.share * Math.min(1, before.calls / minCalls)
  const margin = policy.errorPercent / 100
  // A high rate also varies more by chance, so it may double.
  const growth = usual > margin ? usual + margin : margin
  // Among few calls, the usual errors can cluster by chance. Allow for four standard deviations, because the check runs after each error.
  return usual + Math.max(growth, 4 * Math.sqrt((usual * (1 - usual)) / calls))
}

/** Returns the callers whose own error rate is above the rate that the trial allows. */
export function oftenFailing({ figures, before }: Sample, policy: HealthPolicy): readonly CallerFigures[] {
  const allowed = before === undefined ? Infinity : allowedShare(before, policy, 1)
  return figures?.failing.filter(({ calls, errors }) => errors / calls > allowed) ?? []
}

/**
 * Returns the callers whose errors are too many for an old bug that the baseline has missed. A baseline of n calls can miss an error rate
 * of up to 3/n (the "rule of three", for 95 % confidence). Errors that another caller may have caused are left out.
 */
export function newlyFailing({ figures, before }: Sample, policy: HealthPolicy): readonly CallerFigures[] {
  if (figures === undefined || before === undefined) return []
  return figures.failing.filter(
    ({ calls, errors, uncertain = 0 }) =>
      (errors - uncertain) / calls > allowedShare(before, policy, 1, calls) + 3 / before.calls
  )
}

/** Reduces the results of calls before the upgrade to the numbers that the journal keeps. */
export function toBefore(figures: CallFigures): Before {
  const { calls, callers, trusted, direct } = figures
  const groups = defined({ trusted: trusted && toBefore(trusted), direct: direct && toBefore(direct) })
  return { calls, callers, share: baselineErrorRate(figures), ...groups }
}

function trustedCallsWithout({ trusted }: CallFigures, { caller }: CallerFigures): number {
  return (trusted?.calls ?? 0) - (trusted?.failing.find(each => each.caller === caller)?.calls ?? 0)
}

/**
 * Returns the baseline error rate before the upgrade. With several callers, the caller with the highest rate is excluded, because an
 * inflated baseline could hide a bad new version.
 */
function baselineErrorRate(figures: CallFigures): number {
  const [first, ...others] = figures.failing
  if (first === undefined || figures.calls === 0) return 0
  const worst = others.reduce((a, b) => (b.errors / b.calls > a.errors / a.calls ? b : a), first)
  const rest = figures.callers > 1 ? withoutCaller(figures, worst) : figures
  if (rest.calls === 0) return 0
  return Math.max(rest.errors / rest.calls, rest.shares / rest.callers)
}

function withoutCaller(
  { calls, errors, callers, shares }: CallFigures,
  caller: CallerFigures
): Omit<CallFigures, 'failing'> {
  return {
    calls: calls - caller.calls,
    errors: errors - caller.errors,
    callers: callers - 1,
    // Rounding can make this difference slightly negative.
    shares: Math.max(0, shares - caller.errors / caller.calls)
  }
}

function percent(share: number): string {
  return `${Math.round(share * 1000) / 10} %`
}
