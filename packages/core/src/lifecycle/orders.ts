import {
  chainIdPrefixOf,
  findClassUpgrade,
  findInstarUpdate,
  isFailurePhase,
  isRepairUnreachable,
  isRevertibleToVersion,
  isStoppedPhase,
  isSwitchingOrOnTrial,
  isSwitchingPhase,
  lowestServableVersion,
  omitUndefined,
  type Phase,
  previousVersionInChannel,
  type Reason,
  versionEntryOf
} from '@instar/formats'
import type { JournalEntry, OperatorCommand } from '../state/journal-entries.js'
import { buildAnnouncementFieldsAboutResume } from '../gates/peer-queries.js'
import { areOldAndNewVersionsDown, resetCrashCounts } from '../hosting/supervise.js'
import { detectCrashLoop } from '../health/crashes.js'
import type { Now } from '../now.js'
import {
  cancelRehearsalAndSchedule,
  findDivergedVersion,
  findHistoryConflict,
  findRemovedFeatureNeededByVersion,
  findVersionToRevert,
  lowerRunningVersion,
  refreshPeerLineage,
  resetVersionProgress,
  rollbackTargetOf
} from '../state/history.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import {
  describeRejectedDescriptor,
  findHaltOfServiceVersion,
  findReasonNotToLoadCode,
  findReasonToStopInstarUpdate,
  findReasonToStopVersion,
  findSnapshotRevert,
  isVersionOnHold,
  lacksUpgradePathToRepairVersion,
  needsOperatorConsent,
  type VersionStopReason
} from '../state/stop.js'
import { markInconclusiveTrialNonBlocking } from './trial/health-signals.js'
import { beginRollback, operatorRollbackReason } from './trial/rollback.js'
import { approveTrial, restartTrialChecks } from './trial/trial.js'
import { findFailureAfterCommit, findInconclusiveReason } from '../hosting/monitored-version.js'
import {
  createPeerWaitTimes,
  createVersionProgress,
  progressOf,
  setPhase,
  type StepContext
} from '../state/step-context.js'
import { acceptRehearsalFindings } from '../state/rehearsal-findings.js'
import { explainBlockingFindings } from '../state/rehearsal-summary.js'
import { findInstallationProgress, isNotYetInstalled } from '../state/roll-out-settings.js'
import { ensureUpdateProgress, resumeUpdate, toUpdateEntry } from './progress/update-progress.js'
import { areVersionSkipsFrozen, planVersionSkips } from '../state/skips.js'
import { findOperatorPolicyWait, lacksScheduleApproval } from '../gates/schedule-gate.js'
import { findSlotWait, requestSlot } from '../gates/limit-gate.js'
import { findTrustWait } from '../gates/trust-gate.js'
import { nextUpgradeVersion } from '../hosting/goal.js'
import { retireVersionsBelow } from './retire/retire.js'
import { isRollOutPaused } from '../gates/health-gate.js'
import { setHoldOnAllVersions } from '../state/policy.js'
import { toWaitOfOtherStep, type Wait } from '../state/wait.js'

/**
 * Stops work on halted, forked and superseded versions, and resumes the work once the cause is gone (P1). The result depends only on the
 * halts and forks that are known now, not on the order in which they arrived.
 */
export function stopOrResumeVersions(context: StepContext): void {
  const { state } = context
  const skips = areVersionSkipsFrozen(state) ? undefined : planVersionSkips(state)
  for (const progress of [...state.versions.values()]) {
    if (progress.version <= state.running || isSwitchingPhase(progress.phase)) continue
    const later = skips === undefined ? progress.skippedFor : skips.get(progress.version)
    if (later === undefined) stopOrResumeVersion(context, progress)
    else skipVersion(context, progress, later)
  }
  maybeRollBackStoppedTrial(context)
  maybeRollBackForRepair(context)
  markDiverged(context)
}

function skipVersion(context: StepContext, progress: VersionProgress, skippedFor: number): void {
  const { state } = context
  if (progress.skippedFor === skippedFor) return
  cancelRehearsalAndSchedule(context, progress)
  setPhase(context, progress.version, 'superseded', { skippedFor, ...failureToKeep(state, progress) })
  // Discard the result of any `instar peer rehearse` for the later version. That rehearsal included the version that is now skipped.
  const later = progressOf(state, skippedFor)
  if (later.rehearsal.passed === undefined) return
  cancelRehearsalAndSchedule(context, later)
  resetVersionProgress(context, later)
}

function stopOrResumeVersion(context: StepContext, progress: VersionProgress): void {
  const { version, phase, cause, pastFailure } = progress
  const stop = findReasonToStopVersion(context.state, version)
  // The version had failed here before it was superseded. Restore that failure if the version is no longer superseded. This happens if the
  // root key holders reject the repair, or if this peer stops skipping the version.
  if (pastFailure !== undefined && stop?.phase !== 'superseded')
    return setPhase(context, version, pastFailure.phase, omitUndefined({ cause }))
  if (stop === undefined) {
    if (isStoppedPhase(phase)) resetVersionProgress(context, progress)
    return
  }
  const isInForce = phase === stop.phase && progress.skippedFor === undefined
  if (isInForce || !stopChangesPhase(context.state, progress, stop)) return
  cancelRehearsalAndSchedule(context, progress)
  setPhase(context, version, stop.phase, failureToKeep(context.state, progress))
}

function failureToKeep(state: PeerState, { version, phase, cause, pastFailure }: VersionProgress) {
  if (pastFailure !== undefined) return omitUndefined({ cause, pastFailure })
  return isFailurePhase(phase)
    ? omitUndefined({ cause, pastFailure: { phase, ...buildAnnouncementFieldsAboutResume(state, version) } })
    : {}
}

function stopChangesPhase(state: PeerState, { version, phase }: VersionProgress, stop: VersionStopReason): boolean {
  if (stop.phase === 'superseded') return true
  // A version leaves a failure phase only when it is resumed (§4). A halt does not change that phase.
  if (isFailurePhase(phase)) return false
  // If the peer has already loaded the version, it keeps serving the version during a halt, unless the halt has the flag `unload`. The
  // upgrade cannot begin in either case, because the halt closes the trust gate.
  const isIntroduced = phase === 'introduced' || phase === 'waiting'
  const unloads =
    state.halted.get(version)?.unload === true ||
    findReasonNotToLoadCode(state, version) !== undefined ||
    lacksUpgradePathToRepairVersion(state, version)
  return stop.phase !== 'halted' || !isIntroduced || unloads
}

/**
 * Rolls back from a trial if the version is halted or the root key holders have rejected it. During an unresolved fork, the trial continues
 * (R20).
 */
function maybeRollBackStoppedTrial(context: StepContext): void {
  const { state } = context
  const { running } = state
  if (state.versions.get(running)?.phase !== 'trial') return
  const at = findHistoryConflict(state)
  const halt = findHaltOfServiceVersion(state, running)
  if (at !== undefined && at <= running)
    beginRollback(context, running, { code: 'rejected', words: describeRejectedDescriptor(state, at) })
  else if (halt !== undefined)
    beginRollback(context, running, { code: 'halted', words: `it was halted: ${halt.reason}` })
}

/** Marks a committed version as `diverged` if the root key holders have rejected it. Clears the mark if they reverse their decision. */
function markDiverged(context: StepContext): void {
  const { state } = context
  const at = findDivergedVersion(state)
  for (const { version, phase } of [...state.versions.values()]) {
    if (phase === 'diverged' && version !== at) setPhase(context, version, 'committed')
  }
  if (at === undefined) return
  const progress = state.versions.get(at) ?? createVersionProgress(at, 'committed', context.now.wallMs)
  state.versions.set(at, progress)
  setPhase(context, at, 'diverged')
}

/**
 * Applies the signed orders to resume a version (§4). A resume has three effects:
 *
 * - The peer retries the version if it has failed.
 * - The peer repeats the health checks of a failed trial that was not rolled back.
 * - The peer ignores earlier failures at other peers (§1).
 *
 * The peer sees all orders again at every start, so this function skips the orders that it has already applied.
 */
export function applyResumeOrders(context: StepContext): void {
  const { state } = context
  for (const [version, order] of state.resumed) {
    if (version > state.log.length || state.resumedHere.get(version)?.order === order) continue
    recordResume(context, version, order)
  }
}

/** Resumes a version at this peer. Without `order`, the resume comes from the peer's own operator instead of a signed order. */
function recordResume(context: StepContext, version: number, order?: string): void {
  const { state, now } = context
  const isExcused = (order !== undefined && hasFailedHere(context, version)) || undefined
  const chainId = chainIdPrefixOf(state.log, version) ?? ''
  const entry = { type: 'resumed', version, chainId, atMs: now.wallMs, ...omitUndefined({ order, isExcused }) } as const
  context.entries.push(entry)
  applyResumeEntry(state, entry, now)
  const progress = findInstallationProgress(state, version)
  if (progress === undefined) return
  // After a resume, the schedule no longer sees the peers that had failed, so it must be evaluated again. Resetting `waited` also
  // invalidates the cached list of members.
  state.rosterRevision++
  progress.waited = createPeerWaitTimes()
  if (order !== undefined) {
    markInconclusiveTrialNonBlocking(context, progress)
    acceptRehearsalFindings(context, progress, 'resume')
  }
  if (findFailureAfterCommit(state)?.version === version || progress.trial?.failure !== undefined)
    restartTrialChecks(context, progress)
  if (progress.isUpdate) resumeUpdate(context, version)
  else if (version > state.running && isFailurePhase(phaseToResume(state, progress)))
    resetVersionProgress(context, progress)
}

/**
 * Returns the phase by which a resume decides whether to retry a version. That is normally the current phase. If this peer skips the
 * version after a failure, it is the phase of that failure, but only until the switch to the later version begins.
 */
function phaseToResume(state: PeerState, { phase, skippedFor, pastFailure }: VersionProgress): Phase {
  return skippedFor === undefined || areVersionSkipsFrozen(state) ? phase : (pastFailure?.phase ?? phase)
}

/** Applies the journal entry of a resume to the state. */
export function applyResumeEntry(state: PeerState, entry: Extract<JournalEntry, { type: 'resumed' }>, now: Now): void {
  const { version, order, atMs } = entry
  const before = state.resumedHere.get(version)
  state.resumedHere.set(version, {
    order: order ?? before?.order,
    isByOperator: order === undefined,
    isExcused: entry.isExcused ?? before?.isExcused ?? false,
    wallMs: atMs,
    monoMs: now.monoMs - Math.max(0, now.wallMs - atMs)
  })
}

function hasFailedHere({ state, now }: StepContext, version: number): boolean {
  if (areOldAndNewVersionsDown(state, version)) return true
  if (version === state.running && detectCrashLoop(state, now.monoMs) !== undefined) return true
  if (findFailureAfterCommit(state)?.version === version) return true
  const { phase = 'known', cause, trial, skippedFor, pastFailure } = findInstallationProgress(state, version) ?? {}
  if (skippedFor !== undefined) return pastFailure !== undefined
  // A trial that was rolled back because of a halt does not count as a failure of the version.
  if (isFailurePhase(phase) || phase === 'rollingBack') return cause?.code !== 'halted'
  return trial?.failure !== undefined
}

/**
 * Rolls back the running version if a repair supersedes it, but cannot be installed on top of it (§4). The peer then installs the repair
 * from the previous version. If the running version is already committed, the peer rolls back only for a signed revert. That rollback keeps
 * the current data, unless the operator agrees to return to the snapshot.
 */
function maybeRollBackForRepair(context: StepContext): void {
  const { state, now } = context
  const repair = findRepairThatNeedsRollback(state, now)
  if (repair === undefined) return
  if (state.versions.get(state.running)?.phase === 'trial')
    beginRollback(context, state.running, {
      code: 'replaced',
      words: `version ${repair} supersedes it, and has no upgrade from it`
    })
  else if (isRevertDue(state, repair, now) && requestSlot(context, 'restart') === undefined)
    beginRevert(context, repair)
}

function findRepairThatNeedsRollback(state: PeerState, now: Now): number | undefined {
  const repair = nextUpgradeVersion(state)
  return repair !== undefined && lacksUpgradePathToRepairVersion(state, repair) && !findTrustWait(state, repair, now)
    ? repair
    : undefined
}

/** Returns the wait of a revert for the permission to go down, which its rollback needs. */
export function findRevertWait(state: PeerState, version: number, now: Now): Wait | undefined {
  if (findRepairThatNeedsRollback(state, now) !== version || !isRevertDue(state, version, now)) return undefined
  return toWaitOfOtherStep(findSlotWait(state, 'restart', now), `version ${state.running} is rolled back first, but `)
}

/**
 * Whether a revert is blocked by an operator's hold, by a closed maintenance window or by a missing approval. These block a revert just as
 * they block an upgrade.
 */
function isRevertHeld(state: PeerState, repair: number, now: Now): boolean {
  const progress = progressOf(state, repair)
  return versionEntryOf(state.log, repair).descriptor.classes.some(
    ({ schedule }) =>
      findOperatorPolicyWait(state, progress, schedule, now) !== undefined ||
      lacksScheduleApproval(state, progress, schedule)
  )
}

/** Whether `repair` is a revert for which the peer can and may roll its committed version back. */
function isRevertDue(state: PeerState, repair: number, now: Now): boolean {
  const { log, lineage, running } = state
  const { descriptor } = versionEntryOf(log, repair)
  if (state.versions.get(running)?.phase !== 'committed' || descriptor.reverts === undefined) return false
  if (lineage === undefined || isRevertHeld(state, repair, now)) return false
  const reverted = findVersionToRevert(state, lineage)
  if (reverted === state.joinedAt || !isRepairUnreachable(log, lineage, reverted, repair)) return false
  const upgrade = findClassUpgrade(log, lineage, reverted)
  const target = rollbackTargetOf(state, reverted)
  if (findRemovedFeatureNeededByVersion(state, reverted, target) !== undefined) return false
  // After a twin upgrade, the old version has a state of its own. That state receives no more commands once the old version is retired, so
  // the peer can no longer roll back to it.
  if (upgrade?.past === 'twin' && target < state.lowest) return false
  const toSnapshot = findSnapshotRevert(state, repair)
  // If a program never starts, no host can list its snapshots. So in a crash loop, try the rollback anyway: the rollback itself looks for
  // the snapshot.
  if (toSnapshot !== undefined)
    return toSnapshot.isApproved && (toSnapshot.hasSnapshot ?? detectCrashLoop(state, now.monoMs) !== undefined)
  return (
    upgrade !== undefined &&
    isRevertibleToVersion(log, upgrade, reverted, previousVersionInChannel(descriptor, lineage.channel))
  )
}

function beginRevert(context: StepContext, repair: number): void {
  const { state, now } = context
  returnToVersionToRevert(context)
  const { log, lineage, running } = state
  if (lineage === undefined) return
  const target = rollbackTargetOf(state, running)
  const cause: Reason = { code: 'replaced', words: `version ${repair} reverts it` }
  // First retire the old versions that the running version cannot serve. The rollback cannot bring them back, because the commit has
  // deleted the states of their simulation objects.
  const lowestIntact = Math.min(target, lowestServableVersion(log, lineage, running))
  retireVersionsBelow(context, lowestIntact, {
    code: 'missedCommands',
    words: `it has missed the commands of version ${running}`
  })
  if (!state.versions.has(target)) state.versions.set(target, createVersionProgress(target, 'retired', now.wallMs))
  setPhase(context, target, 'committed')
  state.lowest = Math.min(state.lowest, target)
  context.entries.push({ type: 'served', low: state.lowest })
  // Reset the restart delay of a crash loop, because the rollback needs a running host.
  resetCrashCounts(context)
  setPhase(context, running, 'rollingBack', { cause })
}

/**
 * Leaves the versions that have followed the reverted one without changing the class, such as updates of Instar. The revert supersedes
 * them too. Only the version number changes, and an installed update stays installed.
 */
function returnToVersionToRevert(context: StepContext): void {
  const { state, now } = context
  const { lineage, running, versions } = state
  if (lineage === undefined) return
  const reverted = findVersionToRevert(state, lineage)
  if (reverted === running) return
  // An upgrade through several versions leaves no record of the versions in between.
  if (!versions.has(reverted)) versions.set(reverted, createVersionProgress(reverted, 'retired', now.wallMs))
  setPhase(context, reverted, 'committed')
  lowerRunningVersion(context, lineage, reverted)
  for (const { version } of versions.values())
    if (version > reverted && version <= running) setPhase(context, version, 'superseded')
  refreshPeerLineage(state)
}

/**
 * Applies a command from this peer's operator. Commands override the schedule, but not a halt or the availability limit. They persist
 * across restarts.
 */
export function applyOperatorCommand(context: StepContext, word: OperatorCommand, version: number | undefined): void {
  const { state } = context
  if (version === undefined) {
    if (word === 'hold' || word === 'resume') setHoldOnAllVersions(context, word === 'hold')
    return
  }
  if (word === 'approve' && needsOperatorConsent(state, version))
    return applyOperatorCommand(context, 'consent', version)
  const wasHeld = isVersionOnHold(state, version)
  const isUpdate = findInstarUpdate(state.log, version) !== undefined
  const { phase = 'known' } = findInstallationProgress(state, version) ?? {}
  // Also put the version on hold. Otherwise a signed resume would install it again.
  if (word === 'rollBack' && isSwitchingOrOnTrial(phase)) applyOperatorCommand(context, 'hold', version)
  if (word === 'hold') state.holds.set(version, { chainId: chainIdPrefixOf(state.log, version), isUpdate })
  if (word === 'resume') state.holds.delete(version)
  if (isUpdate) {
    const update = ensureUpdateProgress(context, version)
    executeCommand(context, update, word, wasHeld)
    context.entries.push(toUpdateEntry(state, update))
    return
  }
  context.entries.push({
    type: 'operator',
    word,
    version,
    ...omitUndefined({ chainId: chainIdPrefixOf(state.log, version) })
  })
  const progress = state.versions.get(version)
  if (state.lineage === undefined) storeOperatorCommand(state, version, word, context.now.wallMs)
  else if (progress !== undefined) executeCommand(context, progress, word, wasHeld)
}

function executeCommand(
  context: StepContext,
  progress: VersionProgress,
  word: OperatorCommand,
  wasHeld: boolean
): void {
  const { state } = context
  const { version, phase } = progress
  // An approval overrides only a pause of the roll-out or an inconclusive result that already exists. The operator cannot have meant to
  // approve a problem that appears later.
  const isApproval = word === 'approve' || word === 'goNow'
  const isInconclusive = isApproval && findInconclusiveReason(progress) !== undefined
  const lacksCode = state.lostCode !== undefined && !progress.isUpdate
  if (isInconclusive && explainBlockingFindings(progress.rehearsal.passed))
    acceptRehearsalFindings(context, progress, 'approval')
  else if ((isInconclusive || (isApproval && lacksCode)) && isNotYetInstalled(state, progress))
    applyOperatorCommand(context, 'passDoubt', version)
  if (isApproval && isRollOutPaused(state, progress, context.now)) applyOperatorCommand(context, 'passPause', version)
  const endsOnlyHold =
    wasHeld && isNotYetInstalled(state, progress) && !isFailurePhase(progress.pastFailure?.phase ?? phase)
  // Discard the result of any running schedule evaluation, because it predates the operator's command.
  state.rosterRevision++
  state.schedulesRestMonoMs = -Infinity
  progress.schedule = undefined
  recordApproval(progress, word)
  if (word === 'approve' || isInconclusive) approveTrial(context, progress)
  if (word === 'rollBack') beginRollback(context, version, operatorRollbackReason)
  if (word !== 'resume' || endsOnlyHold) return
  // The `resume` has just ended the hold. But during a rollback, `resume` is only meant to retry the rollback. So put the version back on
  // hold, or the peer would install it again.
  if (wasHeld && phase === 'rollingBack') applyOperatorCommand(context, 'hold', version)
  restartTrialChecks(context, progress)
  progress.attempt = 0
  progress.retryMonoMs = progress.rehearsal.retryMonoMs = 0
  // A failed version is retried only after a `resume` (§4), and only if it is not halted.
  const stop = progress.isUpdate
    ? findReasonToStopInstarUpdate(state, version)
    : findReasonToStopVersion(state, version)
  if (isNotYetInstalled(state, progress) && stop === undefined) recordResume(context, version)
}

/**
 * Stores an operator's command for a version, even if the peer does not know the version yet. Used before the peer joins the network and
 * during journal replay.
 */
export function storeOperatorCommand(
  { versions }: PeerState,
  version: number,
  word: OperatorCommand,
  wallMs: number
): void {
  // Do not store `hold` and `resume` here. They are stored in `PeerState.holds`, because they can also apply to versions that this peer has
  // already passed.
  if (word === 'hold' || word === 'resume') return
  const progress = versions.get(version) ?? createVersionProgress(version, 'known', wallMs)
  versions.set(version, progress)
  recordApproval(progress, word)
}

function recordApproval(progress: VersionProgress, word: OperatorCommand): void {
  if (word !== 'hold' && word !== 'resume' && word !== 'rollBack') progress.approval.add(word)
  // After the operator approves an inconclusive rehearsal, rehearse once more, because the operator may have fixed the cause. Otherwise the
  // switch would succeed thanks to that fix, and the peer would wrongly conclude that the rehearsal was a false alarm.
  if (word === 'passDoubt') Object.assign(progress.rehearsal, { doubt: undefined, retryMonoMs: 0 })
}
