import { upgradeSharesState, type ClassUpgrade } from '../../descriptor/descriptor.js'
import { formatHintToRaiseTimeout } from '../../time-limits.js'
import { formatDuration, stripFullStop } from '../../format.js'
import type { Now } from '../../now.js'
import { serviceTraitsOf } from '../../service-traits.js'
import { evaluateHealthGate } from '../../gates/health-gate.js'
import { evaluateTrustGate } from '../../gates/trust-gate.js'
import { chainIdPrefixOf, findClassUpgrade } from '../../version-log/version-log.js'
import {
  emptyCallStats,
  evaluateHealth,
  findTrialCommitBlocker,
  hasElevatedErrorRate,
  resetTrialCallCounts,
  wasPreviousVersionInCrashLoop,
  type CallHealthSignals,
  type CallReport,
  type FailedCall,
  type TrialMonitor
} from '../../health/evaluate-health.js'
import { effectiveRollbackMode, hasAbandonedRollback } from '../../hosting/goal.js'
import { resetCrashCounts } from '../../hosting/supervise.js'
import type { CoreEvent } from '../../state/input.js'
import { isSwitchingPhase } from '../../phase.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from '../../state/state.js'
import { findHeldVersionOnPath, findOperatorRestriction, findReasonToStopVersion } from '../../state/stop.js'
import {
  appendTrialEntry,
  maybePersistTrialDuration,
  toCallStatsJournalFields,
  toCompactTrialEntry
} from './trial-journal.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import { setPhase, wakeAtMonotonicTime, type StepContext } from '../../state/step-context.js'
import { omitUndefined } from '../../primitives/defined.js'
import {
  findFailureAfterCommit,
  findInconclusiveReason,
  findMonitoredVersion
} from '../../hosting/monitored-version.js'
import {
  evaluateHealthAfterCommit,
  restartMonitoringAfterCommit,
  startMonitoringAfterCommit,
  stopMonitoringAfterCommit
} from './after-commit.js'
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
import { setUpdatePhase } from '../progress/update-progress.js'
import { describeInconclusiveVersion, findApprovalBlocker } from '../../problems/command-blockers.js'
import {
  autoRollbackCutoffWhileInconclusiveMs,
  evaluateFailingRoutes,
  evaluateResponseStats,
  type InconclusiveTrial
} from '../../health/inconclusive.js'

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

/**
 * Rolls back to the snapshot if a repair arrives while the running version may still be migrating its data (R25). The repair does not wait
 * for the end of that migration, so without a rollback it would start on half-migrated data. Does nothing if no rollback is allowed.
 * Returns whether the rollback has begun.
 */
export function maybeRollBackBeforeRepair(context: StepContext, repair: number): boolean {
  const { state } = context
  const progress = state.versions.get(state.running)
  if (progress?.phase !== 'trial' || progress.firstStart !== 'running' || !mayUndoFirstStart(state, progress))
    return false
  recordFirstStartState(context, progress, 'undone')
  beginRollback(context, state.running, {
    code: 'replaced',
    words: `version ${repair} supersedes it during its first start`
  })
  return true
}

function mayUndoFirstStart(state: PeerState, { version, undoNeedsOperator }: VersionProgress): boolean {
  const back = findRollbackMode(state, version)
  return undoNeedsOperator !== true && (back === 'copy' || back === 'none')
}

/** Returns how this peer rolls a version back. Undefined if the version does not change the class. */
export function findRollbackMode(state: PeerState, version: number): ClassUpgrade['back'] | undefined {
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  return upgrade && effectiveRollbackMode(state, version, upgrade)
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

function rollsBackAutomatically(state: PeerState, version: number, watch: TrialMonitor): boolean {
  if (watch.failure?.code === 'interrupted' || findAutoRollbackBlocker(state, version, watch) !== undefined)
    return false
  return resolveTrialHealthPolicy(state, version).onFailure === 'back' && canRollBack(state, version)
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

/** The cause of a rollback that an operator has asked for. */
export const operatorRollbackReason: Reason = { code: 'operator', words: 'an operator requested a rollback' }

/** Starts to roll back from a trial if the upgrade allows it (§8). Otherwise the peer keeps the version and reports the failure. */
export function beginRollback(context: StepContext, version: number, cause: Reason): void {
  const { state } = context
  const update = state.update.versions.get(version)
  if (update?.phase === 'trial') return setUpdatePhase(context, update, 'rollingBack', cause)
  const progress = state.versions.get(version)
  if (progress?.phase !== 'trial' || version !== state.running || state.lineage === undefined) return
  // No rollback is needed if the peer is already upgrading to a later version with a fix (§4).
  if (isSwitchingToLater(state)) return
  // The trial may be waiting because the version's first start was interrupted, possibly during a data migration. If the operator rolls
  // back then, also mark that first start as undone, which returns to the snapshot. Only the operator may discard writes that the authors
  // have promised to keep.
  const { code } = cause.code === 'operator' ? (progress.trial?.failure ?? cause) : cause
  if (code === 'interrupted') recordFirstStartState(context, progress, 'undone')
  // A version that did not change the class can always be rolled back, because only the version number changes.
  if (!canRollBack(state, version)) {
    progress.cause = cause
    progress.reason = embedReasonInSentence(
      cause,
      clause => `the upgrade cannot be rolled back, so it runs until another version replaces it: ${clause}`
    )
    return
  }
  // Reset the restart backoff, so that the old version starts at once even if the new version has kept crashing.
  resetCrashCounts(context)
  setPhase(context, version, 'rollingBack', { cause, reason: cause })
}

/**
 * Handles and reports a failed attempt to roll back (R18). The new version keeps serving until a retry succeeds. A failure caused by the
 * machine rather than the code does not increase the attempt count.
 */
export function handleRollbackFailure(context: StepContext, cause: Reason, isResourceShortage: boolean): void {
  const { state } = context
  const progress = state.versions.get(state.running)
  if (progress?.phase !== 'rollingBack') return
  if (!isResourceShortage) progress.attempt++
  const first = progress.cause ?? 'it rolls back'
  const isRetried = !hasAbandonedRollback(state)
  const withOutput = `${stripFullStop(fullTextOf(first))}; the rollback failed: ${stripFullStop(fullTextOf(cause))}${isRetried ? '; it is retried' : ''}`
  const reason = { code: 'rollbackFailed', words: `${publicTextOf(first)}; the rollback failed` } as const
  progress.reason = { ...reason, withOutput }
  if (isRetried) return
  const { version, phase, attempt } = progress
  const chainId = chainIdPrefixOf(state.log, version) ?? ''
  context.entries.push({ type: 'phase', version, chainId, phase, attempt, cause: withOutput, reason })
}

/** Cancels a rollback and continues the trial, if neither the new program nor the old program starts. Returns whether the rollback was cancelled. */
export function maybeCancelRollbackAndResumeTrial(context: StepContext): boolean {
  const { state, now } = context
  const progress = state.versions.get(state.running)
  const trial = progress?.unstartedTrial
  if (progress === undefined || trial === undefined || findReasonToStopVersion(state, state.running) !== undefined)
    return false
  setPhase(context, state.running, 'trial')
  Object.assign(progress, { trial, cause: undefined, watchedMonoMs: now.monoMs })
  appendTrialEntry(context, state.running, toCompactTrialEntry(trial, now, progress))
  state.host.startingMonoMs = now.monoMs
  state.host.downSince = state.running
  return true
}

/** Whether the peer has tried to roll back and failed. In that case, a later version with a fix may replace the running version. */
export function isStuckRollingBack({ versions, running }: PeerState): boolean {
  const progress = versions.get(running)
  return progress?.phase === 'rollingBack' && progress.attempt > 0
}

function isSwitchingToLater({ versions, running }: PeerState): boolean {
  return [...versions.values()].some(({ version, phase }) => version > running && isSwitchingPhase(phase))
}

/** Whether the upgrade to a version has a rollback. A version that does not change the class always has one. */
function canRollBack(state: PeerState, version: number): boolean {
  return state.lineage !== undefined && findRollbackMode(state, version) !== 'none'
}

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
 * Restarts the period (`stableMs`) for which a version on trial must run without faults. The period also restarts after a fault of the
 * machine, although such a fault does not count against the version.
 */
export function restartStablePeriod({ state, now }: StepContext): void {
  const progress = state.versions.get(state.running)
  if (progress?.phase === 'trial') progress.watchedMonoMs = now.monoMs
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

/**
 * Processes a report on the service's responses during a trial, and decides whether the trial is inconclusive. Writes that decision to the
 * journal. Also writes the previous version's response statistics, which are the baseline for the comparison.
 */
function recordResponseStats(
  context: StepContext,
  trial: TrialMonitor,
  report: Extract<CoreEvent, { fact: 'health' }>
): void {
  const { version, round, answers, answersBefore, failingRoutes = [] } = report
  const { off, minCalls } = resolveTrialHealthPolicy(context.state, version)
  if (trial.answersBefore === undefined && answersBefore !== undefined) {
    trial.answersBefore = answersBefore
    appendTrialEntry(context, version, { answersBefore })
  }
  if (off || round !== trial.round || answers === undefined || trial.answersBefore === undefined) return
  const failing = failingRoutes.filter(route => !isRouteFailureAccepted(context.state, version, route))
  const doubt =
    evaluateResponseStats(answers, trial.answersBefore, minCalls, trial.doubt) ??
    evaluateFailingRoutes(failing, trial.doubt)
  setInconclusive(context, version, trial, doubt)
}

/**
 * Whether a person has accepted that a route fails. The authors accept that by resuming the version. The operator accepts it by approving
 * the upgrade after the replay has reported the route.
 */
function isRouteFailureAccepted(state: Readonly<PeerState>, version: number, route: string): boolean {
  const replay = state.versions.get(version)?.rehearsal.passed?.replay
  return state.resumed.has(version) || replay?.differences.some(each => each.isCaught && each.route === route) === true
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
function countInconclusiveTime({ now }: StepContext, trial: TrialMonitor): void {
  if (trial.doubt !== undefined) trial.doubtedMs += now.monoMs - trial.countedMonoMs
  trial.countedMonoMs = now.monoMs
}

/**
 * Returns why this trial must not roll back automatically, or undefined if it may. For example, a trial that has been inconclusive for a
 * long time must not. Without that rule, a malicious caller could keep a trial open for days and then make it fail, so that the rollback
 * undoes days of writes.
 */
function findAutoRollbackBlocker(
  state: Readonly<PeerState>,
  version: number,
  trial: TrialMonitor
): ReasonOrText | undefined {
  if (trial.unreadable !== undefined || trial.doubtedMs < autoRollbackCutoffWhileInconclusiveMs) return trial.unreadable
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  if (upgrade === undefined || upgrade.back === 'none') return undefined
  return effectiveRollbackMode(state, version, upgrade) !== 'exact' || !upgradeSharesState(upgrade)
    ? 'it was inconclusive for an hour, and a rollback would set writes aside'
    : undefined
}

/**
 * After a `resume`, clears an inconclusive result that was caused by a single failing route. Waiting for a successful call to that route
 * could take days, because the route may be rarely used.
 */
function acceptFailingRoute(context: StepContext, { version, trial }: VersionProgress): void {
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
