import { findClassUpgrade } from '@instar/formats'
import { describeInconclusiveTrial } from '../../health/inconclusive.js'
import {
  evaluateErrorRates,
  hasPassedWithRealCalls,
  resetTrialCallCounts,
  type TrialMonitor
} from '../../health/evaluate-health.js'
import { findPostCommitMonitoring } from '../../hosting/monitored-version.js'
import { servingMs } from '../../hosting/serving-clock.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import type { StepContext } from '../../state/step-context.js'
import { appendTrialEntry, applyAfterCommitVerdict, toCompactTrialEntry } from './trial-journal.js'
import { isCheckWaivedByOperator } from '../../state/state.js'

// An idle peer commits a version even if no call has tested it. It then keeps the trial's health signals, and continues to evaluate the
// calls (§15). The monitoring ends if the version proves healthy. If the version proves unhealthy, the peer announces a failure until the
// call statistics recover, but does not roll back.

/**
 * Continues to monitor the calls of a version that has just been committed. No monitoring is needed if the version has already passed with
 * real calls, or if its health checks are off or waived.
 */
export function startMonitoringAfterCommit(context: StepContext, version: number, watch: TrialMonitor): void {
  const { state } = context
  if (state.lineage === undefined || findClassUpgrade(state.log, state.lineage, version) === undefined) return
  const policy = resolveTrialHealthPolicy(state, version)
  if (policy.off || isCheckWaivedByOperator(state.versions.get(version), 'health'))
    return stopMonitoringAfterCommit(context)
  const earlier = state.afterCommit
  if (earlier?.watch.failure !== undefined && earlier.version < version) {
    // The previous version turned out to be unhealthy after its commit, so it is a poor baseline for the new version. Compare the new
    // version with the statistics from before the previous version instead. Otherwise an equally bad version would pass, and clear the
    // failure.
    watch.before = earlier.watch.before
    watch.outgoing.before = earlier.watch.outgoing.before
    watch.answersBefore = earlier.watch.answersBefore
    resetTrialCallCounts(watch)
  } else if (hasPassedWithRealCalls(watch, policy)) return recordFinalVerdict(context, version, 'passed')
  recordOpenVerdict(context, version, watch)
}

/**
 * Evaluates the newest call statistics of a committed version. During a trial, rejected calls and high latency lead only to an inconclusive
 * result. After the commit, they count as a failure, because a failure can no longer cause a rollback.
 */
export function evaluateHealthAfterCommit(context: StepContext, version: number, watch: TrialMonitor): void {
  const policy = resolveTrialHealthPolicy(context.state, version)
  if (hasPassedWithRealCalls(watch, policy)) return recordFinalVerdict(context, version, 'passed')
  // Keep the first recorded failure, so that the announcement does not change with each call.
  if (watch.failure !== undefined) return
  const { doubt } = watch
  const failure = evaluateErrorRates(watch, policy) ?? (doubt && describeInconclusiveTrial(doubt))
  if (failure === undefined) return
  watch.failure = failure
  recordOpenVerdict(context, version, watch)
}

/** Stops monitoring the calls of a committed version, and records neither a pass nor a failure. */
export function stopMonitoringAfterCommit(context: StepContext): void {
  const { afterCommit } = context.state
  if (afterCommit !== undefined) recordFinalVerdict(context, afterCommit.version, 'waived')
}

/** After a `resume`, clears the failure that monitoring has found in a committed version, and resets the version's call statistics. */
export function restartMonitoringAfterCommit(context: StepContext, version: number): void {
  const monitored = findPostCommitMonitoring(context.state)
  if (monitored?.version !== version || monitored.watch.failure === undefined) return
  const { watch } = monitored
  resetTrialCallCounts(watch)
  watch.failure = watch.doubt = undefined
  recordOpenVerdict(context, version, watch)
}

function recordOpenVerdict(context: StepContext, version: number, watch: TrialMonitor): void {
  applyAfterCommitVerdict(context.state, version, 'open', watch)
  appendTrialEntry(context, version, {
    ...toCompactTrialEntry(watch, servingMs(context.state, context.now)),
    verdict: 'open'
  })
}

function recordFinalVerdict(context: StepContext, version: number, verdict: 'passed' | 'waived'): void {
  applyAfterCommitVerdict(context.state, version, verdict)
  appendTrialEntry(context, version, { verdict })
}
