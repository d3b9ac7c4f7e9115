import {
  chainIdPrefixOf,
  type ClassLineage,
  findClassUpgrade,
  isIntroducingOrAwaitingUpgrade,
  listUpgradePathToVersion,
  omitUndefined,
  type Reason
} from '@instar/formats'
import {
  cancelRehearsalAndSchedule,
  refreshPeerLineage,
  resetVersionProgress,
  rollbackTargetOf
} from '../../state/history.js'
import { lowestServableVersionAfterRollback } from '../../hosting/goal.js'
import { retireVersionsBelow } from '../retire/retire.js'
import { recentCrashes } from '../../health/crashes.js'
import { servingMs } from '../../hosting/serving-clock.js'
import { resetCrashCounts } from '../../hosting/supervise.js'
import { closeUpgradeAttempt, recordFirstStartState } from '../trial/first-start.js'
import { inheritProbeBaseline } from '../trial/probe.js'
import { beginRollback, findRollbackMode, operatorRollbackReason } from '../trial/rollback.js'
import { findHeldVersionOnPath } from '../../state/stop.js'
import { beginTrial } from '../trial/trial-journal.js'
import { createVersionProgress, progressOf, setPhase, type StepContext } from '../../state/step-context.js'
import { isCheckWaivedByOperator } from '../../state/state.js'

// These functions change the running version after an upgrade or after a rollback. They run when a host switch finishes, when a restart
// finds a finished switch, or when a version needs no switch because the class is unchanged.

/** Records that the object now runs this version, and begins its trial. */
export function recordUpgradeTo(context: StepContext, version: number): void {
  const { state } = context
  inheritProbeBaseline(context, version)
  // A repair can replace a version that is still on trial or stuck in its rollback (§4). Mark the replaced version as committed, because a
  // rollback of the repair would return to that version.
  const before = state.versions.get(state.running)
  const [left, replaced] = [before?.phase, isCheckWaivedByOperator(before, 'health') ? undefined : before?.trial]
  if (left === 'trial' || left === 'rollingBack') setPhase(context, state.running, 'committed')
  if (before !== undefined) recordFirstStartState(context, before, undefined)
  // A multi-version upgrade can pass over a version that is still on probation. Reset that version's phase, so that it is not blamed for
  // crashes during the trial of the target version.
  for (const { version: passed, phase } of state.versions.values())
    if (passed < version && (phase === 'introducing' || phase === 'probation')) setPhase(context, passed, 'known')
  state.running = version
  refreshUpgradePath(context)
  context.entries.push({ type: 'running', version, chainId: chainIdPrefixOf(state.log, version) ?? '' })
  const crashesBefore = recentCrashes(state, context.now.monoMs).length
  // Crashes of the old code do not count against the new one.
  if (state.lineage !== undefined && findClassUpgrade(state.log, state.lineage, version) !== undefined)
    resetCrashCounts(context)
  setPhase(context, version, 'trial')
  const progress = state.versions.get(version)
  if (progress !== undefined) {
    progress.stableSinceMs = servingMs(state, context.now)
    progress.attempt = 0
    beginTrial(context, progress, crashesBefore, replaced)
  }
  // The operator's hold came too late to cancel the switch, so roll back now.
  if (findHeldVersionOnPath(state, version) !== undefined) beginRollback(context, version, operatorRollbackReason)
}

/**
 * Records that the object runs the old version again. The peer retries the failed version in only two cases:
 *
 * - The version is resumed (§4).
 * - The rollback has only undone an interrupted first start, which may have left the data partly migrated.
 */
export function recordRollback(context: StepContext, version: number): void {
  const { state } = context
  const progress = progressOf(state, version)
  // After a restart, the stored cause may still say that the rollback has failed. Replace it, because the rollback has now succeeded.
  const late: Reason = { code: 'failed', words: 'its rollback needed several attempts' }
  const cause = progress.cause?.code === 'rollbackFailed' ? late : progress.cause
  const { lineage } = state
  const missed: Reason = {
    code: 'missedCommands',
    words: `it has missed the commands of the trial of version ${version}`
  }
  if (lineage !== undefined) retireVersionsBelow(context, lowestServableVersionAfterRollback(state, lineage), missed)
  const keepsData = findRollbackMode(state, version) !== 'copy'
  progress.attempt = 0
  state.running = rollbackTargetOf(state, version)
  refreshPeerLineage(state)
  context.entries.push({
    type: 'running',
    version: state.running,
    chainId: chainIdPrefixOf(state.log, state.running) ?? ''
  })
  setPhase(context, version, 'rolledBack', omitUndefined({ cause }))
  const isUndone = progress.firstStart === 'undone'
  // If the rollback keeps the data, keep the version's first start marked as interrupted. The data may be only partly migrated, and the
  // next upgrade attempt could skip the rest of the migration (R25).
  if (keepsData) recordFirstStartState(context, progress, progress.firstStart && 'interrupted')
  else if (closeUpgradeAttempt(context, progress) && isUndone && cause?.code !== 'operator')
    resetVersionProgress(context, progress)
  if (lineage === undefined) return
  reintroduceAbove(context, version, lineage)
  if (findClassUpgrade(state.log, lineage, version)?.back === 'exact')
    keepIntermediateVersions(context, version, lineage)
}

/**
 * After the rollback of a multi-version upgrade, keeps serving the versions between the old version and the upgrade's target (§14).
 * Otherwise the host would unload their simulation objects, and delete the data that only these versions store. These versions need no
 * probation, because most peers have committed them.
 */
function keepIntermediateVersions(context: StepContext, left: number, lineage: ClassLineage): void {
  const { state, now } = context
  for (const version of listUpgradePathToVersion(state.log, lineage, left)) {
    if (version <= state.running || version === left) continue
    // The journal has no entry for a version that never left the phase `known`. So if the peer has restarted during the trial, the progress
    // record is missing and must be created.
    const progress = state.versions.get(version) ?? createVersionProgress(version, 'known', now.wallMs)
    state.versions.set(version, progress)
    if (progress.phase !== 'known' && !isIntroducingOrAwaitingUpgrade(progress.phase)) continue
    // The multi-version upgrade has rebuilt the state of this version's simulation object. So the host may load that simulation object
    // again, even if it had failed before.
    progress.leftOut = undefined
    // Go through the phase `known`, because that clears the flag `missedProbation` both in memory and in the journal.
    setPhase(context, version, 'known')
    setPhase(context, version, 'introduced')
  }
}

/**
 * Updates the object's lineage, which consists of its class, its channel and the versions that it has run. Call this after an upgrade or a
 * change of the channel, because later upgrades may then start from a different version.
 */
export function refreshUpgradePath(context: StepContext): void {
  const { state } = context
  const before = state.lineage
  refreshPeerLineage(state)
  if (before !== undefined && before !== state.lineage) reintroduceAbove(context, state.running, before)
}

/**
 * Restarts the introduction of each version above `left` that needs a different module now that the upgrade path has changed. That module
 * has not yet passed a rehearsal or a probation at this peer.
 *
 * @param before the object's lineage before the upgrade path changed
 */
function reintroduceAbove(context: StepContext, left: number, before: ClassLineage): void {
  const { log, lineage = before, versions } = context.state
  for (const progress of [...versions.values()]) {
    const { version, phase } = progress
    if (version <= left || !(phase === 'rehearsing' || isIntroducingOrAwaitingUpgrade(phase))) continue
    const [was, is] = [before, lineage].map(each => findClassUpgrade(log, each, version))
    if (was?.bundle === is?.bundle && was?.migrations?.join() === is?.migrations?.join()) continue
    cancelRehearsalAndSchedule(context, progress)
    resetVersionProgress(context, progress)
  }
}
