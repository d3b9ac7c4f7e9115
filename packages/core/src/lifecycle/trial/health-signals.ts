// Records the health signals of a trial: calls, responses, crashes and unreadable data (§15).

import { type FailedCall, fullTextOf, type Reason } from '@instar/formats'
import {
  emptyCallStats,
  hasElevatedErrorRate,
  wasPreviousVersionInCrashLoop,
  type CallHealthSignals,
  type CallReport,
  type TrialMonitor
} from '../../health/evaluate-health.js'
import type { CoreEvent } from '../../state/input.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from '../../state/state.js'
import { appendTrialEntry, toCallStatsJournalFields } from './trial-journal.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import type { StepContext } from '../../state/step-context.js'
import { findMonitoredVersion } from '../../hosting/monitored-version.js'
import { servingMs } from '../../hosting/serving-clock.js'
import { evaluateHealthAfterCommit } from './after-commit.js'
import { evaluateFailingRoutes, evaluateResponseStats, type InconclusiveTrial } from '../../health/inconclusive.js'

/** Records that the version on trial has written data that the previous version cannot read (§8). */
export function recordUnreadableData(context: StepContext, plan: number, cause: Reason): void {
  const { versions, running, host } = context.state
  const progress = versions.get(running)
  // The report can arrive before the host switch finishes and the trial begins. Keep it until then.
  if (host.switching?.plan.plan === plan) host.switching.unreadable = cause
  if (host.plan?.plan !== plan || progress?.phase !== 'trial' || progress.trial === undefined) return
  if (progress.trial.unreadable !== undefined) return
  progress.trial.unreadable = cause
  appendTrialEntry(context, running, { unreadable: fullTextOf(cause) })
}

/** Stores the latest call statistics of a version. Also writes the baseline of a trial to the journal, once. */
export function recordCallStats(context: StepContext, fact: Extract<CoreEvent, { fact: 'health' }>): void {
  const { state } = context
  const { version, outgoing = { figures: emptyCallStats } } = fact
  const progress = state.versions.get(version)
  if (progress !== undefined && version > state.running) {
    Object.assign(progress.probation, toCallSignals(fact))
    Object.assign(progress.probation.outgoing, toCallSignals(outgoing))
  }
  const watch = progress?.trial ?? state.afterCommit?.watch
  if (version !== findMonitoredVersion(state)?.version || watch === undefined) return
  recordTrialCallStats(context, watch, fact)
  if (progress?.trial === undefined) evaluateHealthAfterCommit(context, version, watch)
}

/** Stores a report on the calls of a trial. */
export function recordTrialCallStats(
  context: StepContext,
  watch: TrialMonitor,
  fact: Extract<CoreEvent, { fact: 'health' }>
): void {
  const { state } = context
  const { version, round, outgoing = { figures: emptyCallStats } } = fact
  /** Stores the report on incoming or outgoing calls, and returns whether the journal needs an update. */
  const record = <Call>(signals: CallHealthSignals<Call>, report: CallReport<Call>): boolean => {
    const { before, wasSuspect } = signals
    // If the peer was killed during its switch, it has lost the baseline (the old version's call statistics). Assume a baseline without
    // errors. That may cause a rollback, which is safer than a commit without any comparison.
    signals.before ??= report.before ?? emptyCallStats
    if (round === watch.round) {
      signals.figures = report.figures
      signals.lastError = report.lastError
      signals.wasSuspect ||= hasElevatedErrorRate(signals, resolveTrialHealthPolicy(state, version))
    }
    return signals.before !== before || signals.wasSuspect !== wasSuspect
  }
  recordResponseStats(context, watch, fact)
  if (round === watch.round) watch.answered = fact.answered
  if ([record(watch, fact), record(watch.outgoing, outgoing)].includes(true))
    appendTrialEntry(context, version, toCallStatsJournalFields(watch))
}

function toCallSignals<Call>({
  figures,
  lastError,
  before = emptyCallStats
}: CallReport<Call>): Partial<CallHealthSignals<Call>> {
  return { figures, lastError, before }
}

/** Counts a crash against the version on trial, and starts its `stableMs` period again. Does nothing if the trial ignores crashes. */
export function recordTrialCrash(context: StepContext, cause: Reason, call?: FailedCall, isFirstStart = false): void {
  const { state } = context
  const trial = state.versions.get(state.running)?.trial
  if (
    trial === undefined ||
    isCheckWaivedByOperator(state.versions.get(state.running), 'health') ||
    trial.failure !== undefined
  )
    return
  if (wasPreviousVersionInCrashLoop(trial) || resolveTrialHealthPolicy(state, state.running).off) return
  trial.lastCrash = { cause, call, ...(isFirstStart && { isFirstStart }) }
  appendTrialEntry(context, state.running, { crashes: ++trial.crashes })
  restartStablePeriod(context)
}

/**
 * Restarts the period (`stableMs`) for which a version on trial must run without faults. The period also restarts after a failure that does
 * not count against the version, such as a kill from outside. The version may still have caused it, for example by using too much memory.
 */
export function restartStablePeriod({ state, now }: StepContext): void {
  const progress = state.versions.get(state.running)
  if (progress?.phase === 'trial') progress.stableSinceMs = servingMs(state, now)
}

/**
 * Processes a report on the service's responses during a trial, and decides whether the trial is inconclusive. Writes that decision to the
 * journal. Also writes the previous version's response statistics, which are the baseline for the comparison.
 */
function recordResponseStats(
  context: StepContext,
  trial: TrialMonitor,
  report: Extract<CoreEvent, { fact: 'health' }>
): void {
  const { version, round, answers, answersBefore, failingRoutes = [], refusingRoutes = [] } = report
  const { off, minCalls } = resolveTrialHealthPolicy(context.state, version)
  if (trial.answersBefore === undefined && answersBefore !== undefined) {
    trial.answersBefore = answersBefore
    appendTrialEntry(context, version, { answersBefore })
  }
  if (off || round !== trial.round || answers === undefined || trial.answersBefore === undefined) return
  const failing = failingRoutes.filter(route => !isRouteFailureAccepted(context.state, version, route))
  const doubt =
    evaluateResponseStats(answers, trial.answersBefore, minCalls, trial.doubt) ??
    evaluateFailingRoutes(failing, refusingRoutes, trial.doubt)
  setInconclusive(context, version, trial, doubt)
}

/**
 * Whether a person has accepted that a route fails. The authors accept that by resuming the version. The operator accepts it by approving
 * the upgrade after the replay has reported the route.
 */
function isRouteFailureAccepted(state: Readonly<PeerState>, version: number, route: string): boolean {
  const replay = state.versions.get(version)?.rehearsal.passed?.replay
  return (
    state.resumed.has(version) ||
    replay?.findings.some(each => each.acceptedBy !== undefined && each.subject === route) === true
  )
}

function setInconclusive(
  context: StepContext,
  version: number,
  trial: TrialMonitor,
  doubt: InconclusiveTrial | undefined
): void {
  if (doubt === trial.doubt) return
  countInconclusiveTime(context, trial)
  trial.doubt = doubt
  appendTrialEntry(context, version, { doubt: doubt ?? false })
}

/** Adds the elapsed time to `doubtedMs`, the total time for which the trial has been inconclusive. */
export function countInconclusiveTime({ now }: StepContext, trial: TrialMonitor): void {
  if (trial.doubt !== undefined) trial.doubtedMs += now.monoMs - trial.countedMonoMs
  trial.countedMonoMs = now.monoMs
}

/**
 * After a `resume`, clears an inconclusive result that was caused by a single failing route. Waiting for a successful call to that route
 * could take days, because the route may be rarely used.
 */
export function acceptFailingRoute(context: StepContext, { version, trial }: VersionProgress): void {
  if (trial?.doubt?.kind === 'failingRoute') setInconclusive(context, version, trial, undefined)
}

/**
 * Makes other peers stop waiting for an inconclusive trial, after the authors have signed a `resume`. If the trial later becomes
 * inconclusive again, other peers wait again.
 */
export function markInconclusiveTrialNonBlocking(context: StepContext, progress: VersionProgress): void {
  const { version, trial } = progress
  acceptFailingRoute(context, progress)
  if (trial?.doubt !== undefined) setInconclusive(context, version, trial, { ...trial.doubt, isExcused: true })
}
