import {
  appendProcessName,
  type CallErrorCode,
  embedReasonInSentence,
  type FailedCall,
  formatDuration,
  fullTextOf,
  type HealthPolicy,
  type Reason,
  type ReasonOrText,
  shortenPeerId,
  toCallerNameSeenByService
} from '@instar/formats'
import { crashLoopThreshold } from './crashes.js'
import type { Now } from '../now.js'
import type { InconclusiveTrial, ResponseStats } from './inconclusive.js'

// Evaluates the health of a version that is not committed yet (docs/concepts/health.md). The same rules apply before the upgrade, to the
// version's simulation object, and afterwards, to the object on trial. The signals are crashes, probes, and the error rates of incoming and
// outgoing calls. Each signal is compared with the same signal of the previous version at this peer.
//
// The evaluation ignores who has made a call, so it cannot tell a bad version from bad input.

/** The health measurements of either the incoming or the outgoing calls of a version. */
export interface CallHealthSignals<Call = unknown> {
  figures: CallStats | undefined
  lastError: Call | undefined
  /** The call statistics of the previous version. The error rate is evaluated only once this baseline is available. */
  before: CallStats | undefined
  /**
   * Whether the error rate has been too high at any time since the trial began, or since the operator last reset its health check. This
   * flag survives a restart, whereas the call counts in `figures` do not.
   */
  wasSuspect: boolean
}

const noCallSignals = { figures: undefined, lastError: undefined, before: undefined, wasSuspect: false }

/**
 * The health measurements that a peer has taken of a new version, with the previous version's as a baseline. The fields inherited from
 * `CallHealthSignals` describe incoming calls.
 */
export interface HealthSignals extends CallHealthSignals<FailedCall> {
  /** The number of crashes. A blocked event loop, running out of memory and a failed simulation object count as crashes too. */
  crashes: number
  lastCrash: { readonly cause: Reason; readonly call: FailedCall | undefined; readonly isFirstStart?: true } | undefined
  /** The number of recent crashes of the previous version. */
  crashesBefore: number
  readonly probes: ProbeCounts
  /** Whether the previous version also failed to respond to the health probe. */
  missedBefore: boolean
  readonly outgoing: CallHealthSignals<FailedOutgoingCall>
}

/** The health signals and the timing of the current trial. */
export interface TrialMonitor extends HealthSignals {
  /**
   * When the trial began, on the serving clock. After a restart, the value is recomputed as the time of the restart minus the time that
   * the trial had already run.
   */
  begunMs: number
  /** The wall clock time at which the trial began, for display. */
  readonly beganAtMs: number
  /** The monotonic time at which the trial's duration was last written to the journal. */
  writtenMonoMs: number
  /** The number of successful calls since the trial began. */
  answered: number
  /** Why the trial failed. Used if the peer keeps running the failed version instead of rolling back. */
  failure: Reason | undefined
  /**
   * Set if the current state contains an entry that the previous version cannot read. The value describes that entry. While this field is
   * set, the peer does not roll back automatically (§8).
   */
  unreadable: Reason | undefined
  /** A counter that increases each time an operator restarts the trial's health check. Results that carry an older number are ignored. */
  round: number
  /** The baseline for this trial: the response statistics of the most recent version whose trial was not inconclusive. */
  answersBefore: ResponseStats | undefined
  doubt: InconclusiveTrial | undefined
  /** How long the trial has been inconclusive in total, up to the monotonic time `countedMonoMs`. */
  doubtedMs: number
  countedMonoMs: number
  /**
   * Whether the trial has ever reached a point at which only its inconclusive result prevented the commit. Once this flag is set, the trial
   * can no longer time out.
   */
  wasInTime: boolean
  /**
   * Set if the trial has failed, possibly because a database is down. The field stays set while the peer checks the database, and while it
   * waits for the database to return.
   */
  outage?: DatabaseOutage | undefined
  /**
   * Whether the peer has already ignored one failure of this trial because a database was down. Only one failure per trial is ignored for
   * that reason.
   */
  hadOutage?: boolean
  /** The regular check of the program's databases. `silent` names a database that has not responded to the last check. */
  readonly databaseCheck: { effect?: number | undefined; silent?: string | undefined; lastMonoMs: number }
}

/** Records that a program has failed its trial, possibly only because its database was down. */
interface DatabaseOutage {
  readonly cause: Reason
  /** Whether the trial's failure was that the program did not start. */
  readonly isUnstarted: boolean
  step: 'asking' | 'stopping' | 'waiting'
  /** The name of the unreachable database. Set while the peer waits for the database to respond again. */
  silent?: string
  effect: number | undefined
  nextMonoMs: number
}

export function createHealthSignals(): HealthSignals {
  return {
    crashes: 0,
    lastCrash: undefined,
    crashesBefore: 0,
    probes: { missed: 0, answered: 0, cause: undefined },
    missedBefore: false,
    ...noCallSignals,
    outgoing: { ...noCallSignals }
  }
}

/** Creates the monitor of a trial that begins at `begunMs` on the serving clock. At the peer's start, that is the monotonic time. */
export function createTrialMonitor({ wallMs, monoMs }: Now, begunMs = monoMs): TrialMonitor {
  return {
    ...createHealthSignals(),
    begunMs,
    beganAtMs: wallMs,
    writtenMonoMs: monoMs,
    answered: 0,
    failure: undefined,
    unreadable: undefined,
    round: 0,
    answersBefore: undefined,
    doubt: undefined,
    doubtedMs: 0,
    countedMonoMs: monoMs,
    wasInTime: false,
    databaseCheck: { lastMonoMs: -Infinity }
  }
}

/** A version fails once it has crashed this many times. A single crash might be unrelated to the version. */
export const crashesToFailTrial = 2

/** Returns why the version has failed, or undefined if it has not. */
export function evaluateHealth(signals: HealthSignals, policy: HealthPolicy): Reason | undefined {
  if (policy.off) return undefined
  return findCrashFailure(signals) ?? findProbeFailure(signals, policy) ?? evaluateErrorRates(signals, policy)
}

/** Returns why the error rate of the incoming or outgoing calls is too high, or undefined if it is not. */
export function evaluateErrorRates(signals: HealthSignals, policy: HealthPolicy): Reason | undefined {
  return (
    findErrorRateFailure(signals, policy, 'calls', describeFailedCall) ??
    findErrorRateFailure(signals.outgoing, policy, 'outgoing calls', describeFailedOutgoingCall)
  )
}

/** Whether the previous version was in a crash loop too. Crashes then do not count against the new version. */
export function wasPreviousVersionInCrashLoop({ crashesBefore }: HealthSignals): boolean {
  return crashesBefore >= crashLoopThreshold.times
}

function findCrashFailure(signals: HealthSignals): Reason | undefined {
  const { crashes, crashesBefore, lastCrash } = signals
  // During its first start after an upgrade, the service may be migrating its data. A single crash in that period fails the version, even
  // if the previous version has crashed too. Restarting the service would be unsafe, because it might skip the rest of the interrupted
  // migration.
  const excused = lastCrash?.isFirstStart ? 0 : Math.max(crashesToFailTrial - 1, crashesBefore)
  if (crashes <= excused || wasPreviousVersionInCrashLoop(signals)) return undefined
  const words = lastCrash?.isFirstStart ? 'it ended during its first start' : `it crashed ${crashes} times`
  const cause = fullTextOf(lastCrash?.cause ?? 'no cause is known')
  return {
    code: 'crashes',
    words: appendProcessName(words, lastCrash?.cause),
    withOutput: `${words}${describeFailedCall(lastCrash?.call)}: ${cause}`
  }
}

function findProbeFailure({ probes, missedBefore }: HealthSignals, { probe }: HealthPolicy): Reason | undefined {
  if (probe === undefined || missedBefore || probes.missed < probe.missesMax) return undefined
  const words = `it missed ${probes.missed} probes of ${probe.method} in a row`
  return {
    code: 'missedProbes',
    words: appendProcessName(words, probes.cause),
    withOutput: `${words}: ${fullTextOf(probes.cause ?? 'no cause is known')}`
  }
}

function findErrorRateFailure<Call>(
  { figures, before, lastError }: CallHealthSignals<Call>,
  policy: HealthPolicy,
  noun: string,
  describe: (call: Call | undefined) => string
): Reason | undefined {
  if (figures === undefined || before === undefined) return undefined
  const { calls, errors } = figures
  if (calls < policy.minCalls || errors < errorsMin || !hasErrorRateRisen(figures, before, policy)) return undefined
  const usual = before.calls === 0 ? 'no calls' : `${errorPercentOf(before)} %`
  const words = `${errorPercentOf(figures)} % of its ${noun} failed`
  return {
    code: 'errorRate',
    words,
    withOutput: `${words} (${errors} of ${calls}; before: ${usual})${describe(lastError)}`
  }
}

function describeFailedCall(call: FailedCall | undefined): string {
  return call === undefined ? '' : `, last in ${call.method} called by ${toCallerNameSeenByService(call.caller)}`
}

function describeFailedOutgoingCall(call: FailedOutgoingCall | undefined): string {
  return call === undefined ? '' : `, last in ${call.method} at ${shortenPeerId(call.receiver)} with ${call.code}`
}

/**
 * Whether the error rate has risen too much so far. This check ignores `minCalls`, so it can be true before there are enough calls to fail
 * the version.
 */
export function hasElevatedErrorRate({ figures, before }: CallHealthSignals, policy: HealthPolicy): boolean {
  return figures !== undefined && before !== undefined && hasErrorRateRisen(figures, before, policy)
}

/**
 * Whether real traffic has shown the version to be healthy: at least `minCalls` calls have succeeded, the error rates are normal, and the
 * trial is not inconclusive.
 */
export function hasPassedWithRealCalls(watch: TrialMonitor, policy: HealthPolicy): boolean {
  const looksBad =
    watch.doubt !== undefined || hasElevatedErrorRate(watch, policy) || hasElevatedErrorRate(watch.outgoing, policy)
  return watch.answered >= policy.minCalls && !looksBad
}

/** Resets the trial's call counts to zero, and increments `round`. The previous version's statistics are kept as the baseline. */
export function resetTrialCallCounts(watch: TrialMonitor): void {
  watch.round++
  watch.figures = watch.outgoing.figures = undefined
  watch.wasSuspect = watch.outgoing.wasSuspect = false
  watch.answered = 0
}

/**
 * Returns why a trial cannot be committed yet although it has not failed, for example because too few calls have succeeded. This function
 * does not check the trial's minimum duration, so the caller must do that.
 */
export function findTrialCommitBlocker(
  watch: TrialMonitor,
  policy: HealthPolicy,
  elapsedMs: number
): ReasonOrText | undefined {
  if (policy.off) return undefined
  return findProbeBlocker(watch, policy) ?? findCallsBlocker(watch, policy, elapsedMs)
}

function findProbeBlocker({ probes, missedBefore }: TrialMonitor, { probe }: HealthPolicy): ReasonOrText | undefined {
  if (probe === undefined || missedBefore) return undefined
  if (probes.missed > 0)
    return embedReasonInSentence(
      probes.cause ?? 'no cause is known',
      clause => `its last probe of ${probe.method} was missed: ${clause}`
    )
  return probes.answered === 0 ? `its first probe of ${probe.method} has not been answered` : undefined
}

/**
 * How long a trial may delay its commit because of a raised error rate that is based on fewer than `errorsMin` errors. Without this limit,
 * one failed call at a peer with little traffic could stall the roll-out.
 */
const suspectMsMax = 10 * 60_000

function awaitsVerdict(signals: CallHealthSignals, policy: HealthPolicy, elapsedMs: number): boolean {
  const { calls = 0, errors = 0 } = signals.figures ?? {}
  const looksBad = hasElevatedErrorRate(signals, policy) || (signals.wasSuspect && calls < policy.minCalls)
  return looksBad && (errors >= errorsMin || elapsedMs < suspectMsMax)
}

/**
 * Whether a trial has many errors, but too few calls to evaluate the error rate reliably. Such a trial waits, without a time limit, for
 * more calls or for the operator's approval.
 */
export function hasManyErrorsButTooFewCalls(watch: TrialMonitor, policy: HealthPolicy): boolean {
  if (policy.off || watch.failure !== undefined) return false
  return [watch, watch.outgoing].some(signals => awaitsVerdict(signals, policy, Infinity))
}

function findCallsBlocker(watch: TrialMonitor, policy: HealthPolicy, elapsedMs: number): string | undefined {
  // Do not put the current call counts into this text, because the peer sends a new announcement whenever the text changes.
  const tooFew = 'calls have failed, but too few for a verdict: waiting for more calls or `instar peer approve`'
  if (awaitsVerdict(watch, policy, elapsedMs)) return tooFew
  if (awaitsVerdict(watch.outgoing, policy, elapsedMs)) return `outgoing ${tooFew}`
  if (watch.answered >= policy.minCalls || elapsedMs >= policy.idleCommitMs) return undefined
  return `fewer than ${policy.minCalls} calls have succeeded; it can be committed anyway ${formatDuration(policy.idleCommitMs)} after the switch`
}

/** How many other peers must fail before the health gate closes. A single failure must never stop the whole network. */
const abortCountMin = 2

/**
 * Whether the version's failure rate is high enough to abort its roll-out. The rate is the number of peers that `failed`, divided by the
 * number that `tried` the version.
 */
export function hasReachedAbortThreshold(failed: number, tried: number, { abortPercent }: HealthPolicy): boolean {
  return failed >= abortCountMin && failed >= (abortPercent / 100) * tried
}

/** The results of one version's recent incoming or outgoing calls. Only successes and errors are counted (§15). */
export interface CallStats {
  /** The number of calls that ended with a result, with an error that the contract declares, or with an unexpected error. */
  readonly calls: number
  /** The number of calls that ended with an unexpected error. */
  readonly errors: number
}

/** An outgoing call that has ended with an error. */
export interface FailedOutgoingCall {
  readonly receiver: string
  readonly method: string
  readonly code: string
}

/** A report on the incoming or outgoing calls of a version. */
export interface CallReport<Call> {
  readonly figures: CallStats
  /** The results of the previous version, if they were measured. */
  readonly before?: CallStats | undefined
  readonly lastError?: Call | undefined
}

/** The statistics if there were no calls. */
export const emptyCallStats: CallStats = { calls: 0, errors: 0 }

/** Fewer errors than this never make a version fail. */
const errorsMin = 5

/**
 * The error rate must rise by this many standard deviations to count as significant. The test is repeated after every error, so the usual
 * threshold of two or three would often be crossed by chance.
 */
const deviationsMin = 4

/**
 * Whether the error rate has risen by the policy's `errorPercent` points, and the rise is statistically significant. No minimum number of
 * calls applies here.
 */
function hasErrorRateRisen(now: CallStats, before: CallStats, { errorPercent }: HealthPolicy): boolean {
  const usual = errorRate(before)
  if (100 * (errorRate(now) - usual) < errorPercent) return false
  if (usual === 0) return true
  // This is a z-test for two proportions. It uses the baseline's variance or the pooled variance, whichever is smaller. Otherwise, if the
  // baseline had few calls, the variance could be so large that no error rate would be significant.
  const pooled = errorRate({ calls: now.calls + before.calls, errors: now.errors + before.errors })
  const variance = Math.min(usual * (1 - usual), pooled * (1 - pooled)) * (1 / now.calls + 1 / before.calls)
  // Subtract the newest error. This check runs only right after an error, so counting that error would bias the rate upwards.
  return (now.errors - 1) / now.calls - usual > deviationsMin * Math.sqrt(variance)
}

/** Returns the share of calls that failed, in percent with one decimal. */
export function errorPercentOf(figures: CallStats): number {
  return Math.round(errorRate(figures) * 1000) / 10
}

function errorRate({ calls, errors }: CallStats): number {
  return calls === 0 ? 0 : errors / calls
}

/** The result of one call to the health probe (§15). */
export type ProbeOutcome =
  | { readonly of: 'probe'; readonly ok: true }
  | {
      readonly of: 'probe'
      readonly ok: false
      readonly code: CallErrorCode
      readonly cause: Reason
    }

/** The number of consecutive missed probes, the total number of successful probes, and the last error. */
interface ProbeCounts {
  missed: number
  answered: number
  cause: Reason | undefined
}

/** These errors come from the peer rather than the object, so they do not count as missed probes. */
const peerErrorCodes: ReadonlySet<CallErrorCode> = new Set(['Upgrading', 'Busy', 'NotYet', 'Unreachable'])
/**
 * Before the upgrade, these errors do not count as missed probes. The old version may lack the probe's method, and a simulation object may
 * disallow it.
 */
const notComparableCodes: ReadonlySet<CallErrorCode> = new Set(['UnknownMethod', 'InvalidInput', 'Disallowed'])

/** Whether the outcome of a probe counts towards the version's health. Errors that the version itself has not caused do not count. */
export function isProbeConclusive(outcome: ProbeOutcome, isOnTrial: boolean): boolean {
  return outcome.ok || (!peerErrorCodes.has(outcome.code) && (isOnTrial || !notComparableCodes.has(outcome.code)))
}

/** Adds the outcome of a probe to the counts. A success resets the number of consecutive misses. */
export function recordProbeOutcome(counts: ProbeCounts, outcome: ProbeOutcome): void {
  if (outcome.ok) {
    counts.missed = 0
    counts.answered++
  } else {
    counts.missed++
    counts.cause = outcome.cause
  }
}
