// A changed container without a health check may still be migrating its data when the trial begins. A second start could skip the rest of
// that migration. So the journal records this *first start*, and an interrupted one never counts as finished (R25):
//
//     running → finished: the trial can commit
//             → interrupted → undone: the peer returns to the snapshot, and upgrades again
//                           → held, until the operator approves or undoes it
//
// The peer holds the trial if the authors have promised to keep its writes, or if the operator has stopped the peer. It also does so if the
// snapshot lacks some of the data, because another attempt would run the steps on that data twice.
//
// The program's supervisor reports how a first start ends. After a restart of the peer, a first start that was still running counts as
// interrupted.

import { hasContainers } from '../../descriptor/container.js'
import { hasCustomReadyCheck, listProgramProcesses } from '../../descriptor/program.js'
import type { Reason } from '../../reason.js'
import type { VersionProgress } from '../../state/state.js'
import type { StepContext } from '../../state/step-context.js'
import { findClassUpgrade } from '../../version-log/version-log.js'
import { appendTrialEntry, toFirstStartFields } from './trial-journal.js'

/** The reason that is shown while a commit, a backup or a restart waits for the end of a first start. */
export const firstStartWaitReason: Reason = {
  code: 'firstStart',
  words: 'a changed service has no health check, and may be migrating its data until its start timeout has passed'
}

/** Changes the state of a version's first start. Its journal entry comes before the entry that makes the version the running one. */
export function recordFirstStart(
  turn: StepContext,
  progress: VersionProgress,
  firstStart: VersionProgress['firstStart']
): void {
  if (progress.firstStart === firstStart) return
  progress.firstStart = firstStart
  if (firstStart === undefined) progress.undoNeedsOperator = undefined
  if (firstStart === 'interrupted') progress.interruptions++
  appendTrialEntry(turn, progress.version, toFirstStartFields(progress))
}

/** Records that a switch has begun a first start. If an earlier attempt was interrupted, that mark stays, because the data may be partly migrated. */
export function beginFirstStart(turn: StepContext, progress: VersionProgress, writesOutside: boolean): void {
  if (progress.firstStart === 'interrupted') return
  if (writesOutside) progress.undoNeedsOperator = true
  recordFirstStart(turn, progress, 'running')
}

/** Ends the first start of the running version, if it is still in progress. */
export function endFirstStart(turn: StepContext, outcome: 'finished' | 'interrupted' | 'stopped'): void {
  const progress = turn.state.versions.get(turn.state.running)
  if (progress?.firstStart !== 'running') return
  if (outcome === 'stopped') progress.undoNeedsOperator = true
  recordFirstStart(turn, progress, outcome === 'finished' ? undefined : 'interrupted')
}

/**
 * Handles a switch that has changed the state's version, but has not reported success. Its processes have exited, so a first start counts
 * as interrupted.
 */
export function assumeFirstStartInterrupted(turn: StepContext, progress: VersionProgress): void {
  const { log, lineage } = turn.state
  const program = lineage && findClassUpgrade(log, lineage, progress.version)?.program
  if (program === undefined || program.replicated === true || !hasContainers(program)) return
  if (listProgramProcesses(program).some(each => !each.once && !hasCustomReadyCheck(each)))
    recordFirstStart(turn, progress, 'interrupted')
}

/**
 * Ends an upgrade attempt whose data the peer no longer uses. Returns whether the version gets another attempt after an interruption. If
 * not, the count of interruptions is reset, so that a resume starts from zero.
 */
export function closeUpgradeAttempt(turn: StepContext, progress: VersionProgress): boolean {
  const mayRetry = progress.interruptions < turn.state.config.timing.upgradeAttemptsMax
  if (progress.firstStart === undefined) return mayRetry
  if (!mayRetry) progress.interruptions = 0
  recordFirstStart(turn, progress, undefined)
  return mayRetry
}

/** Describes the interruptions of a version so far. */
export function describeInterruptions({ interruptions }: VersionProgress): Reason {
  const times = interruptions > 1 ? ` ${interruptions} times` : ''
  return { code: 'interrupted', words: `its first start was interrupted${times}, possibly in a migration` }
}
