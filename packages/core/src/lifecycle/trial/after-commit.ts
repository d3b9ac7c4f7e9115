import { describeInconclusiveTrial } from '../../health/inconclusive.js'
import {
  evaluateErrorRates,
  hasPassedWithRealCalls,
  restartCallCounts,
  type TrialMonitor
} from '../../health/evaluate-health.js'
import { activeAfterCommitMonitor } from '../../hosting/monitored-version.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import type { StepContext } from '../../state/step-context.js'
import { findClassUpgrade } from '../../version-log/version-log.js'
import { appendTrialEntry, applyAfterCommitVerdict, toCompactTrialEntry } from './trial-journal.js'
import { isCheckWaivedByOperator } from '../../state/state.js'

// An idle peer commits a version even if no call has tested it. It then keeps the trial's health signals, and continues to evaluate the
// calls (§15). A good verdict ends the monitoring. A bad verdict is announced as a failure until the figures recover, but starts no
// rollback.

/** Continues to monitor the calls of a version that has just been committed, unless they need no further verdict. */
export function startMonitoringAfterCommit(turn: StepContext, version: number, watch: TrialMonitor): void {
  const { state } = turn
  if (state.lineage === undefined || findClassUpgrade(state.log, state.lineage, version) === undefined) return
  const policy = resolveTrialHealthPolicy(state, version)
  if (policy.off || isCheckWaivedByOperator(state.versions.get(version), 'health'))
    return stopMonitoringAfterCommit(turn)
  const earlier = state.afterCommit
  if (earlier?.watch.failure !== undefined && earlier.version < version) {
    // The previous version had a bad verdict, so the trial has only shown that this version is no worse. Compare with the older baseline,
    // so that the failure is not cleared wrongly.
    watch.before = earlier.watch.before
    watch.outgoing.before = earlier.watch.outgoing.before
    watch.answersBefore = earlier.watch.answersBefore
    restartCallCounts(watch)
  } else if (hasPassedWithRealCalls(watch, policy)) return recordFinalVerdict(turn, version, 'passed')
  recordOpenVerdict(turn, version, watch)
}

/**
 * Evaluates the newest call statistics of a committed version. Rejected calls and high latency count as failures here, because no rollback
 * follows.
 */
export function evaluateAfterCommit(turn: StepContext, version: number, watch: TrialMonitor): void {
  const policy = resolveTrialHealthPolicy(turn.state, version)
  if (hasPassedWithRealCalls(watch, policy)) return recordFinalVerdict(turn, version, 'passed')
  // Keep the first recorded failure, so that the announcement does not change with each call.
  if (watch.failure !== undefined) return
  const { doubt } = watch
  const failure = evaluateErrorRates(watch, policy) ?? (doubt && describeInconclusiveTrial(doubt))
  if (failure === undefined) return
  watch.failure = failure
  recordOpenVerdict(turn, version, watch)
}

/** Stops monitoring a committed version without a verdict. */
export function stopMonitoringAfterCommit(turn: StepContext): void {
  const { afterCommit } = turn.state
  if (afterCommit !== undefined) recordFinalVerdict(turn, afterCommit.version, 'waived')
}

/** Clears a bad verdict on this version after a `resume`, and counts its calls from zero. */
export function restartMonitoringAfterCommit(turn: StepContext, version: number): void {
  const monitored = activeAfterCommitMonitor(turn.state)
  if (monitored?.version !== version || monitored.watch.failure === undefined) return
  const { watch } = monitored
  restartCallCounts(watch)
  watch.failure = watch.doubt = undefined
  recordOpenVerdict(turn, version, watch)
}

function recordOpenVerdict(turn: StepContext, version: number, watch: TrialMonitor): void {
  applyAfterCommitVerdict(turn.state, version, 'open', watch)
  appendTrialEntry(turn, version, { ...toCompactTrialEntry(watch, turn.now), verdict: 'open' })
}

function recordFinalVerdict(turn: StepContext, version: number, verdict: 'passed' | 'waived'): void {
  applyAfterCommitVerdict(turn.state, version, verdict)
  appendTrialEntry(turn, version, { verdict })
}
