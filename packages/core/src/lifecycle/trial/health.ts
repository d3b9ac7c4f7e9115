import { originalCaller } from '../../call/timer-caller.js'
import { durationWords } from '../../descriptor/duration-words.js'
import type { HealthPolicy } from '../../descriptor/health.js'

// Decides whether a version on trial is healthy (§15), from the numbers of calls, errors, crashes and probes.
//
// A single caller must never be able to make a peer roll back. So the check leaves out each failing caller in turn, computes the error rate
// of the others, and uses the lowest result. It also ignores one caller when it counts host crashes.
//
// Each error rate is the lower of two averages: one weights all calls equally, and the other weights all callers equally. This keeps a few
// busy callers from dominating the result.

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
}

/** The results of one caller's calls. */
export interface CallerFigures {
  readonly caller: string
  readonly calls: number
  readonly errors: number
  /** How many of the errors came from an overloaded program. Any other caller can have caused them. Default: 0. */
  readonly overloads?: number
}

/** The results of calls before the upgrade. The journal keeps them during the trial. */
export interface Before {
  readonly calls: number
  readonly callers: number
  /** The baseline error rate, from 0 to 1; see {@link baselineErrorRate}. */
  readonly share: number
}

/** Everything that a peer knows about the current trial. */
export interface TrialWatch {
  /** When the trial began, on the monotonic clock. After a restart, this is the restart time minus the trial's duration so far. */
  begunMonoMs: number
  /** The wall clock time at which the trial began, for display. */
  readonly beganAtMs: number
  /** The monotonic time at which the trial's duration was last written to the journal. */
  writtenMonoMs: number
  /** The call statistics from before the upgrade. The error rate is judged only after this baseline has arrived. */
  before: Before | undefined
  /**
   * Whether the host crashed repeatedly even before the upgrade. If so, the trial ignores crashes. Likewise, the trial ignores missed
   * probes if `missedBefore` is set.
   */
  readonly crashedBefore: boolean
  readonly missedBefore: boolean
  figures: CallFigures | undefined
  /** The number of successful calls of all callers since the trial began. */
  answered: number
  /**
   * Counts how often the object crashed its host or failed to serve an older version.
   * - `callers` lists the callers that triggered a failure.
   * - `own` counts the failures without a known caller.
   * - `isOutsideCalls` is true if any failure happened while no call was running.
   * `witnesses` lists those of the callers whose own call certainly caused a failure.
   */
  readonly crashes: {
    own: number
    isOutsideCalls: boolean
    readonly callers: Set<string>
    readonly witnesses: Set<string>
    cause: string | undefined
  }
  /**
   * The number of probes missed in a row, the number of all answered probes, and the last error. `isUncertain` is true if other callers may
   * have caused the last miss.
   */
  readonly probes: { missed: number; answered: number; cause: string | undefined; isUncertain: boolean }
  /** Why the trial failed. Used if the peer keeps running the failed version instead of rolling back. */
  failure: string | undefined
  /** Describes a state entry that the previous version cannot read. While this is set, the peer does not roll back automatically (§8). */
  unreadable: string | undefined
  /** Whether an operator has approved the version, which turns off the trial's health checks. */
  approved: boolean
  /** Increases each time an operator restarts the trial's health check. Results from earlier rounds are ignored. */
  round: number
}

export type Judgement =
  | { readonly is: 'healthy' }
  /** `byOne` is set if the trial is undecided only because of a single caller's errors. Such a trial does not time out. */
  | { readonly is: 'undecided'; readonly missing: string; readonly byOne?: true }
  | { readonly is: 'unhealthy'; readonly cause: string }

export function createTrialWatch(
  { wallMs, monoMs }: { readonly wallMs: number; readonly monoMs: number },
  before: { readonly crashed?: boolean; readonly missed?: boolean } = {}
): TrialWatch {
  return {
    begunMonoMs: monoMs,
    beganAtMs: wallMs,
    writtenMonoMs: monoMs,
    before: undefined,
    crashedBefore: before.crashed === true,
    missedBefore: before.missed === true,
    figures: undefined,
    answered: 0,
    crashes: { own: 0, isOutsideCalls: false, callers: new Set(), witnesses: new Set(), cause: undefined },
    probes: { missed: 0, answered: 0, cause: undefined, isUncertain: false },
    failure: undefined,
    unreadable: undefined,
    approved: false,
    round: 0
  }
}

/** The maximum number of crash-causing callers that a trial records. More would not change its verdict. */
const crashCallersMax = 8

/** Counts a crash. Several crashes by the same caller count as one. */
export function countCrash(
  { crashes }: TrialWatch,
  cause: string,
  caller: string | undefined,
  isUncertain = false
): void {
  crashes.cause = cause
  if (caller === undefined) crashes.own++
  else if (crashes.callers.size < crashCallersMax) {
    crashes.callers.add(originalCaller(caller))
    if (!isUncertain) crashes.witnesses.add(originalCaller(caller))
  }
}

export function crashesOf(
  crashes: ReadonlyArray<{ readonly caller: string | undefined }>
): Pick<TrialWatch['crashes'], 'own' | 'callers'> {
  const callers = crashes.flatMap(({ caller }) => (caller === undefined ? [] : [originalCaller(caller)]))
  return { own: crashes.length - callers.length, callers: new Set(callers) }
}

/** Returns the crash count with one caller excluded, so that no single caller can make a version fail. */
export function crashesExceptOneCaller({ own, callers }: Pick<TrialWatch['crashes'], 'own' | 'callers'>): number {
  return own + Math.max(0, callers.size - 1)
}

/** A version is unhealthy after this many crashes. A single crash might be unrelated to the version. */
export const crashesMax = 2

/** Judges the health of a version on trial from the results so far. The calling code checks the trial's minimum duration. */
export function judgeTrial(watch: TrialWatch, policy: HealthPolicy, elapsedMs: number): Judgement {
  if (watch.approved) return { is: 'healthy' }
  const cause = crashCause(watch) ?? probeCause(watch, policy) ?? errorCause(watch, policy, policy.minCalls)
  if (cause !== undefined) return { is: 'unhealthy', cause }
  const missing = missingProbe(watch, policy) ?? missingCalls(watch, policy, elapsedMs)
  if (missing !== undefined) return { is: 'undecided', missing }
  const alone = unvouched(watch, policy)
  return alone === undefined ? { is: 'healthy' } : { is: 'undecided', missing: alone, byOne: true }
}

function crashCause({ crashes, crashedBefore }: TrialWatch): string | undefined {
  const times = crashesExceptOneCaller(crashes)
  return crashedBefore || times < crashesMax
    ? undefined
    : `it crashed its host or broke an older version ${times} times; the last time: ${crashes.cause ?? 'no cause is known'}`
}

function probeCause({ probes, missedBefore }: TrialWatch, { probe }: HealthPolicy): string | undefined {
  if (probe === undefined || missedBefore || probes.missed < probe.missesMax) return undefined
  return `it missed ${probes.missed} probes of ${probe.method} in a row: ${probes.cause ?? 'no cause is known'}`
}

function errorCause(watch: TrialWatch, policy: HealthPolicy, minCalls: number): string | undefined {
  const { figures, before } = watch
  const allowed = allowedShare(watch, policy, minCalls)
  if (figures === undefined || before === undefined || allowed === undefined) return undefined
  const standing = standingShare(figures, minCalls)
  if (standing === undefined || standing.share <= allowed) return undefined
  const { failing } = figures
  // The message shows the overall error rate, so that it matches the call counts in the same message. The verdict above used a lower rate,
  // which leaves out one caller.
  const share = figures.errors / figures.calls
  return `${percent(share)} of its calls failed, ${percent(before.share)} before the switch (${figures.errors} of ${figures.calls} calls, ${failing.length} of ${figures.callers} callers)`
}

/** Returns the highest error rate allowed during the trial, or undefined if errors are not judged. */
function allowedShare({ before }: TrialWatch, policy: HealthPolicy, minCalls: number): number | undefined {
  if (before === undefined || wasUnhealthy(before, policy)) return undefined
  // The baseline error rate gets less weight if it comes from only a few calls.
  return before.share * Math.min(1, before.calls / minCalls) + policy.errorPercent / 100
}

/**
 * Returns a reason to wait if one caller gets many errors and the other callers have made too few calls. The fault could lie with the
 * version or with that caller, so the trial stays undecided.
 */
function unvouched(watch: TrialWatch, policy: HealthPolicy): string | undefined {
  for (const caller of oftenFailing(watch, policy)) {
    const others = (watch.figures?.calls ?? 0) - caller.calls
    if (others < policy.minCalls)
      return `one caller (…${caller.caller.slice(-8)}) has many errors, but other callers made fewer than ${policy.minCalls} calls to compare with: waiting for more, or for \`instar upgrade approve\``
  }
  return undefined
}

/** Returns the callers whose own error rate is above the rate that the trial allows. */
export function oftenFailing(
  watch: TrialWatch,
  policy: HealthPolicy,
  errorsOf = ({ errors }: CallerFigures) => errors
): readonly CallerFigures[] {
  const allowed = allowedShare(watch, policy, 1) ?? Infinity
  return watch.figures?.failing.filter(each => errorsOf(each) / each.calls > allowed) ?? []
}

/** Whether the previous version already had too many errors. If so, errors of the new version are not judged. */
export function wasUnhealthy({ share, calls }: Before, { errorPercent, minCalls }: HealthPolicy): boolean {
  return calls >= minCalls && share > errorPercent / 100
}

function missingProbe({ probes, missedBefore }: TrialWatch, { probe }: HealthPolicy): string | undefined {
  if (probe === undefined || missedBefore) return undefined
  if (probes.missed > 0) return `its last probe of ${probe.method} was missed: ${probes.cause ?? 'no cause is known'}`
  return probes.answered === 0 ? `its first probe of ${probe.method} has not been answered` : undefined
}

function missingCalls(watch: TrialWatch, policy: HealthPolicy, elapsedMs: number): string | undefined {
  const early = errorCause(watch, policy, 1)
  // The text omits live call counts, because each change would trigger a new announcement.
  if (early !== undefined)
    return `fewer than ${policy.minCalls} calls so far, and too many of them failed: waiting for more calls or \`instar upgrade approve\``
  if (watch.answered >= policy.minCalls || elapsedMs >= policy.idleCommitMs) return undefined
  return `fewer than ${policy.minCalls} calls have succeeded; it can be committed anyway ${durationWords(policy.idleCommitMs)} after the switch`
}

/**
 * Returns the lowest error rate that results from excluding any one caller.
 *
 * @returns undefined if too few calls remain to judge
 */
function standingShare(
  figures: CallFigures,
  minCalls: number
): { readonly share: number; readonly calls: number } | undefined {
  let least: { share: number; calls: number } | undefined
  for (const caller of figures.failing) {
    const rest = withoutCaller(figures, caller)
    if (rest.callers < 1 || rest.calls < minCalls) return undefined
    const share = Math.min(rest.errors / rest.calls, rest.shares / rest.callers)
    if (least === undefined || share < least.share) least = { share, calls: rest.calls }
  }
  return least
}

/**
 * Returns the baseline error rate before the upgrade. With several callers, the caller with the highest rate is excluded, because an
 * inflated baseline could hide a bad new version.
 */
export function baselineErrorRate(figures: CallFigures): number {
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
