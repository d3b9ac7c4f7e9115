// Decides whether a version on trial commits, fails or keeps waiting (§15).

import { formatHintToRaiseTimeout } from '../../time-limits.js'
import { formatDuration, stripFullStop } from '../../format.js'
import type { Now } from '../../now.js'
import { serviceTraitsOf } from '../../service-traits.js'
import { evaluateHealthGate } from '../../gates/health-gate.js'
import { evaluateTrustGate } from '../../gates/trust-gate.js'
import { findClassUpgrade } from '../../version-log/version-log.js'
import {
  evaluateHealth,
  findTrialCommitBlocker,
  resetTrialCallCounts,
  wasPreviousVersionInCrashLoop,
  type TrialMonitor
} from '../../health/evaluate-health.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from '../../state/state.js'
import { findHeldVersionOnPath, findOperatorRestriction } from '../../state/stop.js'
import { appendTrialEntry, maybePersistTrialDuration, toCallStatsJournalFields } from './trial-journal.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import { setPhase, wakeAtMonotonicTime, type StepContext } from '../../state/step-context.js'
import { omitUndefined } from '../../primitives/defined.js'
import { findFailureAfterCommit, findInconclusiveReason } from '../../hosting/monitored-version.js'
import { restartMonitoringAfterCommit, startMonitoringAfterCommit, stopMonitoringAfterCommit } from './after-commit.js'
import {
  embedReasonInSentence,
  fullTextOf,
  publicTextOf,
  reasonCodeOf,
  toStoredReason,
  type Reason,
  type ReasonOrText
} from '../../reason.js'
import { findRollOutSettings, resolveHealthPolicyForVersionOrUpdate } from '../../state/roll-out-settings.js'
import { describeFirstStartInterruptions, firstStartWaitReason, recordFirstStartState } from './first-start.js'
import { describeInconclusiveVersion, findApprovalBlocker } from '../../problems/command-blockers.js'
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

/**
 * Decides the outcome of the current trial (§15).
 *
 * - If the version is unhealthy, the peer rolls back or waits for the operator's decision.
 * - If the trial is inconclusive, the peer neither commits nor rolls back.
 * - If the version is healthy, the peer commits it after `stableMs`, provided that the trust and health gates are open (P1). The commit
 *   also waits for enough successful calls, but at most for `idleCommitMs`.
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
  const missing = findCommitBlocker(state, progress, trial, now)
  if (missing === undefined) {
    setPhase(context, state.running, 'committed')
    return startMonitoringAfterCommit(context, state.running, trial)
  }
  const rollbackBlocker = findAutoRollbackBlocker(state, progress.version, trial)
  progress.reason = rollbackBlocker === undefined ? missing : withRollbackBlocker(rollbackBlocker, missing)
  maybePersistTrialDuration(context, progress, trial)
  const { timeoutMs, idleCommitMs } = resolveTrialHealthPolicy(state, progress.version)
  for (const atMs of [timeoutMs, idleCommitMs].map(ms => trial.begunMonoMs + ms))
    if (atMs > now.monoMs) wakeAtMonotonicTime(context, atMs)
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

function withRollbackBlocker(rollbackBlocker: ReasonOrText, missing: ReasonOrText): ReasonOrText {
  const lead = 'it does not roll back by itself'
  const code = reasonCodeOf(missing) ?? reasonCodeOf(rollbackBlocker)
  const words = `${lead}: ${publicTextOf(rollbackBlocker)}; ${publicTextOf(missing)}`
  return code === undefined
    ? words
    : { code, words, withOutput: `${lead}: ${fullTextOf(rollbackBlocker)}; ${fullTextOf(missing)}` }
}

/** Marks a trial as failed if it is unhealthy or has timed out. A failure can start a rollback, so the caller must check the phase afterwards. */
export function evaluateTrial(context: StepContext, progress: VersionProgress, watch: TrialMonitor): void {
  const { state, now } = context
  const policy = resolveHealthPolicyForVersionOrUpdate(state, progress)
  const isKept = isCheckWaivedByOperator(progress, 'health')
  // A version that does not change the class cannot be unhealthy.
  const cause = findRollOutSettings(state, progress) === undefined || isKept ? undefined : evaluateHealth(watch, policy)
  if (cause !== undefined) failTrial(context, progress, cause)
  if (progress.phase !== 'trial' || describeFailedTrial(state, progress, watch) !== undefined) return
  const stableMonoMs = progress.watchedMonoMs + stableMsOf(state, progress)
  if (now.monoMs < stableMonoMs) wakeAtMonotonicTime(context, stableMonoMs)
  const missing = findLocalCommitBlocker(state, progress, watch, now)
  if (missing === undefined && findInconclusiveReason(progress) !== undefined && !watch.wasInTime) {
    watch.wasInTime = true
    appendTrialEntry(context, progress.version, { wasInTime: true })
  }
  const isLate = policy.timeoutMs > 0 && now.monoMs - watch.begunMonoMs >= policy.timeoutMs
  if (missing === undefined || !isLate || isKept || watch.wasInTime) return
  const words = `it could not be committed within ${formatDuration(policy.timeoutMs)} ${formatHintToRaiseTimeout('limitFactor', 'the timeout of --health')}`
  failTrial(context, progress, { code: 'trialTimeout', words, withOutput: `${words}: ${fullTextOf(missing)}` })
}

/** Explains why a version on trial cannot be committed yet. Returns undefined if it is ready. */
export function findCommitBlocker(
  state: PeerState,
  progress: VersionProgress,
  watch: TrialMonitor,
  now: Now
): ReasonOrText | undefined {
  const doubt = describeInconclusiveVersion(state, progress)
  return (
    describeFailedTrial(state, progress, watch) ??
    (doubt && embedReasonInSentence(doubt, clause => `it is ${clause}`)) ??
    findLocalCommitBlocker(state, progress, watch, now) ??
    (progress.firstStart && embedReasonInSentence(firstStartWaitReason, clause => `not committed yet: ${clause}`)) ??
    findExternalCommitBlocker(state, progress, now)
  )
}

/**
 * Returns what a failed trial is waiting for: a database, or the operator's decision. A failed version must not be committed even if it
 * cannot be rolled back, because other peers would count the commit as a success.
 */
function describeFailedTrial(
  state: PeerState,
  { version }: VersionProgress,
  watch: TrialMonitor
): ReasonOrText | undefined {
  if (watch.outage !== undefined) return describeOutage(watch.outage.silent)
  return watch.failure === undefined || rollsBackAutomatically(state, version, watch)
    ? undefined
    : describeHeldTrial(state, version, watch.failure)
}

function describeOutage(silent: string | undefined): string {
  return silent === undefined
    ? 'the peer checks whether its databases answer'
    : `it waits for its database ${silent}, which does not answer; its trial then begins afresh`
}

/** Returns the first condition for a commit that the trial at this peer has not met yet, such as its minimum duration. */
function findLocalCommitBlocker(
  state: PeerState,
  progress: VersionProgress,
  watch: TrialMonitor,
  now: Now
): ReasonOrText | undefined {
  // The host must be up, with one exception: an update of Instar may be committed if the service already kept crashing before the update.
  if (state.host.status !== 'up' && !(progress.isUpdate && wasPreviousVersionInCrashLoop(watch)))
    return embedReasonInSentence(state.host.lastError ?? 'it is starting', clause => `host process is down: ${clause}`)
  const stableMs = stableMsOf(state, progress)
  if (now.monoMs < progress.watchedMonoMs + stableMs)
    return `its trial must last ${formatDuration(stableMs)} before the commit`
  if (findRollOutSettings(state, progress) === undefined || isCheckWaivedByOperator(progress, 'health'))
    return undefined
  const evidence = findTrialCommitBlocker(
    watch,
    resolveHealthPolicyForVersionOrUpdate(state, progress),
    now.monoMs - watch.begunMonoMs
  )
  return evidence && embedReasonInSentence(evidence, clause => `not committed yet: ${clause}`)
}

function stableMsOf(state: PeerState, progress: VersionProgress): number {
  return (
    (findRollOutSettings(state, progress)?.stableMs ?? 0) +
    resolveHealthPolicyForVersionOrUpdate(state, progress).waitMs
  )
}

/**
 * Returns an external reason that blocks the commit: the operator's hold, expired trust documents, or failures at other peers. The trial
 * does not time out while it waits for these, because a peer never rolls back on another peer's report.
 */
function findExternalCommitBlocker(state: PeerState, progress: VersionProgress, now: Now): string | undefined {
  const { version } = progress
  const held = findHeldVersionOnPath(state, version)
  if (held !== undefined) {
    const back = canRollBack(state, version) ? `, and \`instar halt --local ${version}\` rolls it back` : ''
    return `not committed yet: ${findOperatorRestriction(state, held)?.reason}${back}`
  }
  const gate = [evaluateHealthGate(state, version, now, progress), evaluateTrustGate(state, version, now)].find(
    each => !each.open
  )
  return gate === undefined ? undefined : `not committed yet: ${gate.reason}`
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
    sinceMonoMs: context.now.monoMs,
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
  trial.begunMonoMs = context.now.monoMs
  trial.failure = undefined
  progress.cause = undefined
  progress.watchedMonoMs = context.now.monoMs
  appendTrialEntry(context, version, { failure: '', lastedMs: 0, crashes: 0, ...toCallStatsJournalFields(trial) })
}

/** Applies the operator's approval to a trial: clears its failure, and stops evaluating its health. */
export function approveTrial(context: StepContext, progress: VersionProgress): void {
  const { trial, version } = progress
  if (findFailureAfterCommit(context.state)?.version === version) stopMonitoringAfterCommit(context)
  if (progress.phase !== 'trial' || trial === undefined) return
  progress.approval.add('keepTrial')
  if (progress.firstStart === 'interrupted') recordFirstStartState(context, progress, undefined)
  trial.failure = trial.outage = undefined
  progress.cause = undefined
  appendTrialEntry(context, version, { approved: true, failure: '' })
}
