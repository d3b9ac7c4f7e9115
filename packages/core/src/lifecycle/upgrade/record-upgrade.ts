import { defined } from '../../primitives/defined.js'
import { chainIdPrefix, upgradeAt, upgradePathTo, type Lineage } from '../../version-log/version-log.js'
import { isInHost } from '../../phase.js'
import { rollbackTargetOf, updateRanVersions, startAgain, stopWork } from '../../state/history.js'
import { lowestAfterRollback } from '../../hosting/goal.js'
import { retireBelow } from '../retire/retire.js'
import { recentCrashes } from '../../health/crashes.js'
import { resetCrashCounts } from '../../hosting/supervise.js'
import { closeAttempt, recordFirstStart } from '../trial/first-start.js'
import { inheritProbeBaseline } from '../trial/probe.js'
import { findBack, operatorRollback, rollBack } from '../trial/trial.js'
import { heldOnPathTo } from '../../state/stop.js'
import { beginTrial } from '../trial/trial-journal.js'
import { newProgress, progressOf, setPhase, type Turn } from '../../state/turn.js'
import type { Reason } from '../../reason.js'
import { isWaived } from '../../state/state.js'

// These functions change the running version after an upgrade or after a rollback. They run when a host switch finishes, when a restart
// finds a finished switch, or when a version needs no switch because the class is unchanged.

/** Records that the object now runs this version, and begins its trial. */
export function recordUpgradeTo(turn: Turn, version: number): void {
  const { state } = turn
  inheritProbeBaseline(turn, version)
  // A fix can replace a version that is still on trial or stuck in its rollback (§4). Mark the replaced version as committed, because it is
  // now the target of any rollback from the fix.
  const before = state.versions.get(state.running)
  const [left, replaced] = [before?.phase, isWaived(before, 'health') ? undefined : before?.trial]
  if (left === 'trial' || left === 'rollingBack') setPhase(turn, state.running, 'committed')
  if (before !== undefined) recordFirstStart(turn, before, undefined)
  // A multi-version upgrade can pass a version whose probation has not ended. That version must not be blamed for the crashes of this trial.
  for (const { version: passed, phase } of state.versions.values())
    if (passed < version && (phase === 'introducing' || phase === 'probation')) setPhase(turn, passed, 'known')
  state.running = version
  followPath(turn)
  turn.entries.push({ type: 'running', version, chainId: chainIdPrefix(state.log, version) ?? '' })
  const crashesBefore = recentCrashes(state, turn.now.monoMs).length
  // Crashes of the old code do not count against the new one.
  if (state.lineage !== undefined && upgradeAt(state.log, state.lineage, version) !== undefined) resetCrashCounts(turn)
  setPhase(turn, version, 'trial')
  const progress = state.versions.get(version)
  if (progress !== undefined) {
    progress.watchedMonoMs = turn.now.monoMs
    progress.attempt = 0
    beginTrial(turn, progress, crashesBefore, replaced)
  }
  // The operator's hold came too late to cancel the switch, so roll back now.
  if (heldOnPathTo(state, version) !== undefined) rollBack(turn, version, operatorRollback)
}

/**
 * Records that the object runs the old version again. The peer retries the failed version only after a `resume` (§4), or if it has undone
 * an interrupted first start.
 */
export function leave(turn: Turn, version: number): void {
  const { state } = turn
  const progress = progressOf(state, version)
  // After a restart, the stored cause may still say that the rollback has failed. Replace it, because the rollback has now succeeded.
  const late: Reason = { code: 'failed', words: 'its rollback needed several attempts' }
  const cause = progress.cause?.code === 'rollbackFailed' ? late : progress.cause
  const { lineage } = state
  const missed: Reason = {
    code: 'missedCommands',
    words: `it has missed the commands of the trial of version ${version}`
  }
  if (lineage !== undefined) retireBelow(turn, lowestAfterRollback(state, lineage), missed)
  const keepsData = findBack(state, version) !== 'copy'
  progress.attempt = 0
  state.running = rollbackTargetOf(state, version)
  updateRanVersions(state)
  turn.entries.push({ type: 'running', version: state.running, chainId: chainIdPrefix(state.log, state.running) ?? '' })
  setPhase(turn, version, 'rolledBack', defined({ cause, reason: cause }))
  const isUndone = progress.firstStart === 'undone'
  // If the rollback keeps the data, the first start stays interrupted. The data contains its unfinished migration, and another attempt
  // would skip the rest (R25).
  if (keepsData) recordFirstStart(turn, progress, progress.firstStart && 'interrupted')
  else if (closeAttempt(turn, progress) && isUndone && cause?.code !== 'operator') startAgain(turn, progress)
  if (lineage === undefined) return
  reintroduceAbove(turn, version, lineage)
  if (upgradeAt(state.log, lineage, version)?.back === 'exact') keepWalkedVersions(turn, version, lineage)
}

/**
 * Keeps serving the versions that a rolled-back multi-version upgrade has passed (§14). Otherwise the host would unload their twins, and
 * delete the data that only these versions store. They need no probation, because most peers have committed them.
 */
function keepWalkedVersions(turn: Turn, left: number, lineage: Lineage): void {
  const { state, now } = turn
  for (const version of upgradePathTo(state.log, lineage, left)) {
    if (version <= state.running || version === left) continue
    // The journal has no entry for a version that stayed `known`, so its progress is missing after a restart during the trial.
    const progress = state.versions.get(version) ?? newProgress(version, 'known', now.wallMs)
    state.versions.set(version, progress)
    if (progress.phase !== 'known' && !isInHost(progress.phase)) continue
    // The multi-version upgrade has rebuilt the twin, so earlier failures must no longer keep it out of the host.
    progress.leftOut = undefined
    // Passing through the phase `known` clears the missed probation, also in the journal.
    setPhase(turn, version, 'known')
    setPhase(turn, version, 'introduced')
  }
}

/**
 * Updates the object's lineage after an upgrade or a change of the channel. Either can change the source version from which the peer
 * upgrades to a later version.
 */
export function followPath(turn: Turn): void {
  const { state } = turn
  const before = state.lineage
  updateRanVersions(state)
  if (before !== undefined && before !== state.lineage) reintroduceAbove(turn, state.running, before)
}

/**
 * Introduces each version above `left` again, if the peer now uses another of its modules. That module has passed no rehearsal and no
 * probation here.
 *
 * @param before the lineage from before the change
 */
function reintroduceAbove(turn: Turn, left: number, before: Lineage): void {
  const { log, lineage = before, versions } = turn.state
  for (const progress of [...versions.values()]) {
    const { version, phase } = progress
    if (version <= left || !(phase === 'rehearsing' || isInHost(phase))) continue
    const [was, is] = [before, lineage].map(each => upgradeAt(log, each, version))
    if (was?.bundle === is?.bundle && was?.migrations?.join() === is?.migrations?.join()) continue
    stopWork(turn, progress)
    startAgain(turn, progress)
  }
}
