import { evidenceOf } from '../../health/inconclusive.js'
import { hasPassedCalls, judgeCalls, restartCallCounts, type TrialWatch } from '../../health/judge.js'
import { afterCommitOf } from '../../hosting/judged-version.js'
import { trialPolicy } from '../../state/policy.js'
import type { Turn } from '../../state/turn.js'
import { upgradeAt } from '../../version-log/version-log.js'
import { applyVerdict, compactTrial, note } from './trial-journal.js'
import { isWaived } from '../../state/state.js'

// An idle peer commits a version even if no call has tested it. It then keeps the trial's health signals, and continues to evaluate the
// calls (§15). A good verdict ends the monitoring. A bad verdict is announced as a failure until the figures recover, but starts no
// rollback.

/** Continues to monitor the calls of a version that has just been committed, unless they need no further verdict. */
export function keepJudging(turn: Turn, version: number, watch: TrialWatch): void {
  const { state } = turn
  if (state.lineage === undefined || upgradeAt(state.log, state.lineage, version) === undefined) return
  const policy = trialPolicy(state, version)
  if (policy.off || isWaived(state.versions.get(version), 'health')) return stopJudging(turn)
  const earlier = state.afterCommit
  if (earlier?.watch.failure !== undefined && earlier.version < version) {
    // The previous version had a bad verdict, so the trial has only shown that this version is no worse. Compare with the older baseline,
    // so that the failure is not cleared wrongly.
    watch.before = earlier.watch.before
    watch.outgoing.before = earlier.watch.outgoing.before
    watch.answersBefore = earlier.watch.answersBefore
    restartCallCounts(watch)
  } else if (hasPassedCalls(watch, policy)) return decide(turn, version, 'passed')
  keep(turn, version, watch)
}

/**
 * Evaluates the newest call statistics of a committed version. Rejected calls and high latency count as failures here, because no rollback
 * follows.
 */
export function judgeAfterCommit(turn: Turn, version: number, watch: TrialWatch): void {
  const policy = trialPolicy(turn.state, version)
  if (hasPassedCalls(watch, policy)) return decide(turn, version, 'passed')
  // Keep the first recorded failure, so that the announcement does not change with each call.
  if (watch.failure !== undefined) return
  const { doubt } = watch
  const failure = judgeCalls(watch, policy) ?? (doubt && evidenceOf(doubt))
  if (failure === undefined) return
  watch.failure = failure
  keep(turn, version, watch)
}

/** Stops monitoring a committed version without a verdict. */
export function stopJudging(turn: Turn): void {
  const { afterCommit } = turn.state
  if (afterCommit !== undefined) decide(turn, afterCommit.version, 'waived')
}

/** Clears a bad verdict on this version after a `resume`, and counts its calls from zero. */
export function judgeAgain(turn: Turn, version: number): void {
  const judged = afterCommitOf(turn.state)
  if (judged?.version !== version || judged.watch.failure === undefined) return
  const { watch } = judged
  restartCallCounts(watch)
  watch.failure = watch.doubt = undefined
  keep(turn, version, watch)
}

function keep(turn: Turn, version: number, watch: TrialWatch): void {
  applyVerdict(turn.state, version, 'open', watch)
  note(turn, version, { ...compactTrial(watch, turn.now), verdict: 'open' })
}

function decide(turn: Turn, version: number, verdict: 'passed' | 'waived'): void {
  applyVerdict(turn.state, version, verdict)
  note(turn, version, { verdict })
}
