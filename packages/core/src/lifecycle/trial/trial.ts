// Decides whether a version on trial commits, fails or keeps waiting (§15).

import {
  embedReasonInSentence,
  findClassUpgrade,
  formatDuration,
  formatHintToRaiseTimeout,
  fullTextOf,
  omitUndefined,
  publicTextOf,
  type Reason,
  reasonCodeOf,
  serviceTraitsOf,
  stripFullStop,
  toStoredReason
} from '@instar/formats'
import type { Now } from '../../now.js'
import { findHealthWait } from '../../gates/health-gate.js'
import { findTrustWait } from '../../gates/trust-gate.js'
import {
  evaluateHealth,
  findTrialCommitBlocker,
  hasManyErrorsButTooFewCalls,
  resetTrialCallCounts,
  type TrialMonitor
} from '../../health/evaluate-health.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from '../../state/state.js'
import { findHeldVersionOnPath, findOperatorRestriction } from '../../state/stop.js'
import { appendTrialEntry, maybePersistTrialDuration, toCallStatsJournalFields } from './trial-journal.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import { setPhase, type StepContext } from '../../state/step-context.js'
import { findFailureAfterCommit, findInconclusiveReason } from '../../hosting/monitored-version.js'
import { restartMonitoringAfterCommit, startMonitoringAfterCommit, stopMonitoringAfterCommit } from './after-commit.js'
import { findRollOutSettings, resolveHealthPolicyForVersionOrUpdate } from '../../state/roll-out-settings.js'
import { describeFirstStartInterruptions, firstStartWaitReason, recordFirstStartState } from './first-start.js'
import { findApprovalBlocker, findInconclusiveWait } from '../../problems/command-blockers.js'
import {
  beginRollback,
  canRollBack,
  findAutoRollbackBlocker,
  findRollbackMode,
  isSwitchingToLater,
  mayUndoFirstStart,
  rollsBackAutomatically
} from './rollback.js'
import { acceptFailingRoute, countInconclusiveTime } from './health-signals.js'
import { findOutageWait } from '../../hosting/outage-wait.js'
import { findTrialOutageWait, computeStablePeriodMs, trialClockMs, wakeAtTrialTime } from './trial-clock.js'
import { toWaitOfOtherStep, type Wait } from '../../state/wait.js'

/**
 * Decides the outcome of the current trial (§15).
 *
 * - If the version is unhealthy, the peer rolls back or waits for the operator's decision.
 * - If the trial is inconclusive, the peer neither commits nor rolls back.
 * - If the version is healthy, the peer commits it after `stableMs`, provided that the trust and health gates are open (P1). The commit
 *   also waits for enough successful calls, but at most for `idleCommitMs`. These times pass only while the peer can serve.
 */
export function advanceTrial(context: StepContext): void {
  const { state, now } = context
  const progress = state.versions.get(state.running)
  if (progress?.phase !== 'trial' || progress.trial === undefined || state.lineage === undefined) return
  if (isSwitchingToLater(state)) return
  const { trial } = progress
  countInconclusiveTime(context, trial)
  evaluateTrial(context, progress, trial)
  if (progress.trial === trial && (progress.firstStart ?? 'running') !== 'running')
    handleInterruption(context, progress, trial)
  if (progress.trial !== trial) return
  if (findCommitWait(state, progress, trial, now) === undefined) {
    setPhase(context, state.running, 'committed')
    return startMonitoringAfterCommit(context, state.running, trial)
  }
  maybePersistTrialDuration(context, progress, trial)
  const { timeoutMs, idleCommitMs } = resolveTrialHealthPolicy(state, progress.version)
  for (const ms of [timeoutMs, idleCommitMs]) wakeAtTrialTime(context, progress, trial.begunMs + ms)
}

/**
 * Handles a new version whose first start was interrupted, so that its data may be only partly migrated (R25). The peer either rolls back
 * to the snapshot, or lets the operator decide.
 */
function handleInterruption(context: StepContext, progress: VersionProgress, watch: TrialMonitor): void {
  const { state } = context
  const { version } = progress
  if (watch.failure !== undefined || watch.outage !== undefined) return
  const [back, cause] = [findRollbackMode(state, version), describeFirstStartInterruptions(progress)]
  if (mayUndoFirstStart(state, progress) && (back === 'none' || rollsBackAutomatically(state, version, watch)))
    beginRollback(context, version, cause)
  else holdTrial(context, progress, watch, cause)
}

/** Returns why the service's version on trial is not committed. The reason also says if the peer would not roll it back by itself. */
export function findTrialWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const { version, trial } = progress
  const wait = trial && findCommitWait(state, progress, trial, now)
  const blocker = trial && findAutoRollbackBlocker(state, version, trial)
  if (wait === undefined || blocker === undefined) return wait
  const lead = 'it does not roll back by itself'
  const code = reasonCodeOf(wait.reason) ?? reasonCodeOf(blocker)
  const words = `${lead}: ${publicTextOf(blocker)}; ${publicTextOf(wait.reason)}`
  const withOutput = `${lead}: ${fullTextOf(blocker)}; ${fullTextOf(wait.reason)}`
  return { ...wait, reason: code === undefined ? words : { code, words, withOutput } }
}

/** Marks a trial as failed if it is unhealthy or has timed out. A failure can start a rollback, so the caller must check the phase afterwards. */
export function evaluateTrial(context: StepContext, progress: VersionProgress, watch: TrialMonitor): void {
  const { state, now } = context
  const policy = resolveHealthPolicyForVersionOrUpdate(state, progress)
  const isKept = isCheckWaivedByOperator(progress, 'health')
  // A version that does not change the class cannot be unhealthy.
  const cause = findRollOutSettings(state, progress) === undefined || isKept ? undefined : evaluateHealth(watch, policy)
  if (cause !== undefined) failTrial(context, progress, cause)
  if (progress.phase !== 'trial' || findFailedTrialWait(state, progress, watch, now) !== undefined) return
  wakeAtTrialTime(context, progress, progress.stableSinceMs + computeStablePeriodMs(state, progress))
  const missing = findLocalCommitWait(state, progress, watch, now)
  if (missing === undefined && findInconclusiveReason(progress) !== undefined && !watch.wasInTime) {
    watch.wasInTime = true
    appendTrialEntry(context, progress.version, { wasInTime: true })
  }
  const isLate = policy.timeoutMs > 0 && trialClockMs(state, progress, now) - watch.begunMs >= policy.timeoutMs
  if (missing === undefined || !isLate || isKept || watch.wasInTime) return
  const words = `it could not be committed within ${formatDuration(policy.timeoutMs)} ${formatHintToRaiseTimeout('limitFactor', 'the timeout of --health')}`
  failTrial(context, progress, { code: 'trialTimeout', words, withOutput: `${words}: ${fullTextOf(missing.reason)}` })
}

/** Returns why a version or an update on trial cannot be committed yet. Returns undefined if it is ready. */
export function findCommitWait(
  state: PeerState,
  progress: VersionProgress,
  watch: TrialMonitor,
  now: Now
): Wait | undefined {
  return (
    findFailedTrialWait(state, progress, watch, now) ??
    findInconclusiveWait(state, progress) ??
    findLocalCommitWait(state, progress, watch, now) ??
    toWaitOfOtherStep(findFurtherCommitWait(state, progress, now), 'not committed yet: ')
  )
}

/**
 * Returns what a failed trial is waiting for: a database, or the operator's decision. A failed version must not be committed even if it
 * cannot be rolled back, because other peers would count the commit as a success.
 */
function findFailedTrialWait(
  state: PeerState,
  { version }: VersionProgress,
  watch: TrialMonitor,
  now: Now
): Wait | undefined {
  const { outage, failure } = watch
  if (outage !== undefined) return findOutageWait(state, now, 'trial')
  if (failure === undefined || rollsBackAutomatically(state, version, watch)) return undefined
  return { code: 'failed', reason: describeHeldTrial(state, version, failure) }
}

/** Returns the first condition for a commit that the trial at this peer has not met yet. An outage explains every such condition. */
function findLocalCommitWait(
  state: PeerState,
  progress: VersionProgress,
  watch: TrialMonitor,
  now: Now
): Wait | undefined {
  const missing = findMissingEvidence(state, progress, watch, trialClockMs(state, progress, now))
  // A service that is down blocks the commit even if its trial is complete.
  if (missing === undefined && state.host.status === 'up') return undefined
  return findTrialOutageWait(state, progress, now) ?? missing
}

function findMissingEvidence(
  state: PeerState,
  progress: VersionProgress,
  watch: TrialMonitor,
  clockMs: number
): Wait | undefined {
  const stableMs = computeStablePeriodMs(state, progress)
  if (clockMs < progress.stableSinceMs + stableMs)
    return { code: 'trial', reason: `its trial must last ${formatDuration(stableMs)} before the commit` }
  if (findRollOutSettings(state, progress) === undefined || isCheckWaivedByOperator(progress, 'health'))
    return undefined
  const policy = resolveHealthPolicyForVersionOrUpdate(state, progress)
  const evidence = findTrialCommitBlocker(watch, policy, clockMs - watch.begunMs)
  if (evidence === undefined) return undefined
  const reason = embedReasonInSentence(evidence, clause => `not committed yet: ${clause}`)
  return { code: hasManyErrorsButTooFewCalls(watch, policy) ? 'verdict' : 'trial', reason, cause: reason }
}

/**
 * Returns the waits in which a trial does not time out: the program's first start, the operator's hold, failures at other peers, and expired
 * trust documents. A peer never rolls back on another peer's report.
 */
function findFurtherCommitWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const { version, firstStart } = progress
  if (firstStart !== undefined) return { code: 'trial', reason: firstStartWaitReason }
  const held = findHeldVersionOnPath(state, version)
  if (held === undefined) return findHealthWait(state, version, now, progress) ?? findTrustWait(state, version, now)
  const back = canRollBack(state, version) ? `, and \`instar halt --local ${version}\` rolls it back` : ''
  return { code: 'hold', reason: `${findOperatorRestriction(state, held)?.reason}${back}` }
}

/**
 * Handles a failed trial. If the program has databases, the peer first checks whether they respond; see database-outage.ts.
 * @param isUnstarted whether the trial has failed because the new program does not start. In that case, the rollback is cancelled if the
 *   old program does not start either
 */
export function failTrial(context: StepContext, progress: VersionProgress, cause: Reason, isUnstarted = false): void {
  const { log, lineage } = context.state
  const { version, trial: watch } = progress
  if (watch === undefined || watch.outage !== undefined) return
  const { hasDatabases } = serviceTraitsOf(lineage && findClassUpgrade(log, lineage, version))
  if (
    !hasDatabases ||
    watch.hadOutage === true ||
    isCheckWaivedByOperator(progress, 'health') ||
    watch.failure !== undefined
  )
    return endFailedTrial(context, progress, cause, isUnstarted)
  watch.outage = {
    cause,
    isUnstarted,
    step: 'asking',
    effect: undefined,
    nextMonoMs: 0
  }
}

/**
 * Either rolls back, or keeps the new version and reports the failure. If the old version cannot read the current state, the peer leaves
 * the decision to the operator, because a rollback would make even more calls fail.
 */
export function endFailedTrial(
  context: StepContext,
  progress: VersionProgress,
  cause: Reason,
  isUnstarted: boolean
): void {
  const { state } = context
  const { version, trial: watch } = progress
  if (watch === undefined) return
  if (rollsBackAutomatically(state, version, watch)) {
    beginRollback(context, version, cause)
    if (isUnstarted && progress.phase === 'rollingBack') progress.unstartedTrial = watch
    return
  }
  if (watch.failure === undefined) holdTrial(context, progress, watch, cause)
}

function holdTrial(context: StepContext, progress: VersionProgress, watch: TrialMonitor, cause: Reason): void {
  watch.failure = progress.cause = cause
  appendTrialEntry(
    context,
    progress.version,
    omitUndefined({ failure: fullTextOf(cause), reason: toStoredReason(cause) })
  )
}

function describeHeldTrial(state: PeerState, version: number, cause: Reason): Reason {
  const [rollsBack, resumeAdvice] =
    cause.code === 'interrupted'
      ? ["returns to the snapshot and sets the trial's writes aside", '']
      : ['rolls it back', `, \`resume ${version}\` checks again`]
  // A halt, a fork or a hold blocks the approval. Name that blocker in place of a command that the peer would refuse.
  const approvalAdvice =
    findApprovalBlocker(state, version) ?? `\`instar peer approve ${version}\` keeps it${resumeAdvice}`
  const remedies = canRollBack(state, version)
    ? `\`instar halt --local ${version}\` ${rollsBack}, ${approvalAdvice}`
    : `it cannot be rolled back, so publish a repair; ${approvalAdvice}`
  const withOutput = `it is held on trial because it failed: ${stripFullStop(fullTextOf(cause))}; it needs a person: ${remedies}`
  return { code: cause.code, words: `${cause.words}; it needs a person`, withOutput }
}

/** Restarts the trial's health checks after a `resume`. */
export function restartTrialChecks(context: StepContext, progress: VersionProgress): void {
  const { trial, version } = progress
  if (progress.phase !== 'trial' || trial === undefined) return restartMonitoringAfterCommit(context, version)
  resetTrialCallCounts(trial)
  acceptFailingRoute(context, progress)
  trial.crashes = 0
  trial.probes.missed = 0
  trial.begunMs = progress.stableSinceMs = trialClockMs(context.state, progress, context.now)
  trial.failure = undefined
  progress.cause = undefined
  appendTrialEntry(context, version, { failure: '', lastedMs: 0, crashes: 0, ...toCallStatsJournalFields(trial) })
}

/** Applies the operator's approval to a trial: clears its failure, and stops evaluating its health. */
export function approveTrial(context: StepContext, progress: VersionProgress): void {
  const { trial, version } = progress
  if (findFailureAfterCommit(context.state)?.version === version) stopMonitoringAfterCommit(context)
  if (progress.phase !== 'trial' || trial === undefined) return
  progress.approval.add('keepTrial')
  if (progress.firstStart === 'interrupted') recordFirstStartState(context, progress, undefined)
  trial.failure = trial.outage = trial.databaseCheck.silent = trial.databaseCheck.effect = undefined
  progress.cause = undefined
  appendTrialEntry(context, version, { approved: true, failure: '' })
}
