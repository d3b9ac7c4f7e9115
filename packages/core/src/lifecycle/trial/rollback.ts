// Rolls back a version on trial, and decides whether the peer may do that by itself (§8).

import {
  chainIdPrefixOf,
  type ClassUpgrade,
  findClassUpgrade,
  fullTextOf,
  isSwitchingPhase,
  publicTextOf,
  type Reason,
  type ReasonOrText,
  stripFullStop,
  upgradeSharesState
} from '@instar/formats'
import type { TrialMonitor } from '../../health/evaluate-health.js'
import { effectiveRollbackMode, hasAbandonedRollback } from '../../hosting/goal.js'
import { servingMs } from '../../hosting/serving-clock.js'
import { resetCrashCounts } from '../../hosting/supervise.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { findReasonToStopVersion } from '../../state/stop.js'
import { appendTrialEntry, toCompactTrialEntry } from './trial-journal.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import { setPhase, type StepContext } from '../../state/step-context.js'
import { recordFirstStartState } from './first-start.js'
import { setUpdatePhase } from '../progress/update-progress.js'
import { autoRollbackCutoffWhileInconclusiveMs } from '../../health/inconclusive.js'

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
    return
  }
  // Reset the restart backoff, so that the old version starts at once even if the new version has kept crashing.
  resetCrashCounts(context)
  setPhase(context, version, 'rollingBack', { cause })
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
  progress.rollbackFailure = { ...reason, withOutput }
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
  Object.assign(progress, { trial, cause: undefined, stableSinceMs: servingMs(state, now) })
  appendTrialEntry(context, state.running, toCompactTrialEntry(trial, servingMs(state, now), progress))
  state.host.startingMonoMs = now.monoMs
  state.host.downSince = state.running
  return true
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

export function mayUndoFirstStart(state: PeerState, { version, undoNeedsOperator }: VersionProgress): boolean {
  const back = findRollbackMode(state, version)
  return undoNeedsOperator !== true && (back === 'copy' || back === 'none')
}

export function rollsBackAutomatically(state: PeerState, version: number, watch: TrialMonitor): boolean {
  if (watch.failure?.code === 'interrupted' || findAutoRollbackBlocker(state, version, watch) !== undefined)
    return false
  return resolveTrialHealthPolicy(state, version).onFailure === 'back' && canRollBack(state, version)
}

/**
 * Returns why this trial must not roll back automatically, or undefined if it may. For example, a trial that has been inconclusive for a
 * long time must not. Without that rule, a malicious caller could keep a trial open for days and then make it fail, so that the rollback
 * undoes days of writes.
 */
export function findAutoRollbackBlocker(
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

/** Whether the upgrade to a version has a rollback. A version that does not change the class always has one. */
export function canRollBack(state: PeerState, version: number): boolean {
  return state.lineage !== undefined && findRollbackMode(state, version) !== 'none'
}

/** Returns how this peer rolls a version back. Undefined if the version does not change the class. */
export function findRollbackMode(state: PeerState, version: number): ClassUpgrade['back'] | undefined {
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  return upgrade && effectiveRollbackMode(state, version, upgrade)
}

/** Whether the peer has tried to roll back and failed. In that case, a later version with a fix may replace the running version. */
export function isStuckRollingBack({ versions, running }: PeerState): boolean {
  const progress = versions.get(running)
  return progress?.phase === 'rollingBack' && progress.attempt > 0
}

export function isSwitchingToLater({ versions, running }: PeerState): boolean {
  return [...versions.values()].some(({ version, phase }) => version > running && isSwitchingPhase(phase))
}
