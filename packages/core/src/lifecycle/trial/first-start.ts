// When an upgrade changes a container, the container may migrate its data as it starts. Without a health check, that migration may still be
// running when the trial begins. If this first start is interrupted, the next start could skip the rest of the migration. So the journal
// records the state of each first start, and an interrupted one never counts as finished (R25):
//
//     running → finished: the trial can commit
//             → interrupted → undone: the peer returns to the snapshot, and upgrades again
//                           → held, until the operator approves or undoes it
//
// The peer leaves the decision to the operator (`held`) if the authors have promised to keep the trial's writes, or if the operator has
// stopped the peer. The operator also decides if the snapshot lacks some of the data, because another attempt would run the migration steps
// on that data a second time.
//
// The same holds for a kill while the switch still runs the migration steps. The old version then serves again, and the new version counts
// as failed until a person resumes it.
//
// The program's supervisor reports how a first start ends. After a restart of the peer, a first start that was still running counts as
// interrupted.

import {
  findClassUpgrade,
  hasContainers,
  hasCustomReadinessCheck,
  listProgramProcesses,
  type Reason
} from '@instar/formats'
import type { VersionProgress } from '../../state/state.js'
import type { StepContext } from '../../state/step-context.js'
import { appendTrialEntry, toFirstStartJournalFields } from './trial-journal.js'

/** The reason that is shown while a commit, a backup or a restart must wait, because a newly upgraded program may still be migrating its data. */
export const firstStartWaitReason: Reason = {
  code: 'firstStart',
  words: 'a changed service has no health check, and may be migrating its data until its start timeout has passed'
}

/**
 * Records whether a version's first start is running, interrupted, undone or over. This journal entry is written before the entry that
 * marks the version as running.
 */
export function recordFirstStartState(
  context: StepContext,
  progress: VersionProgress,
  firstStart: VersionProgress['firstStart']
): void {
  if (progress.firstStart === firstStart) return
  progress.firstStart = firstStart
  if (firstStart === undefined) progress.undoNeedsOperator = undefined
  if (firstStart === 'interrupted') progress.interruptions++
  appendTrialEntry(context, progress.version, toFirstStartJournalFields(progress))
}

/**
 * Records that a new version's first start has begun, during which the program may migrate its data. If the first start of an earlier
 * attempt was interrupted, it stays marked as `interrupted`, because the data may be partly migrated.
 */
export function beginFirstStart(context: StepContext, progress: VersionProgress, writesOutside: boolean): void {
  if (progress.firstStart === 'interrupted') return
  if (writesOutside) progress.undoNeedsOperator = true
  recordFirstStartState(context, progress, 'running')
}

/** The cause of a failed upgrade whose migration steps a kill has interrupted, if they can write data outside the snapshot. */
export const interruptedStepsReason: Reason = {
  code: 'interrupted',
  words:
    'its migration was interrupted, and may have changed data outside the snapshot, such as a kept volume or a shared database; check that data first, because another attempt repeats the steps'
}

/** Records whether the migration steps that begin now can write data outside the snapshot. A restart must know that after a kill. */
export function beginMigrationSteps(
  context: StepContext,
  progress: VersionProgress,
  writesOutside: true | undefined
): void {
  if (progress.firstStart !== undefined || progress.undoNeedsOperator === writesOutside) return
  progress.undoNeedsOperator = writesOutside
  appendTrialEntry(context, progress.version, toFirstStartJournalFields(progress))
}

/** Whether the switch has reached migration steps that can write data outside the snapshot. Only a person may repeat such a switch. */
export function mayHaveRunStepsOutsideSnapshot({ phase, undoNeedsOperator }: VersionProgress): boolean {
  return phase === 'transforming' && undoNeedsOperator === true
}

/** Records how the running version's first start has ended. Does nothing if no first start is in progress. */
export function endFirstStart(context: StepContext, outcome: 'finished' | 'interrupted' | 'stopped'): void {
  const progress = context.state.versions.get(context.state.running)
  if (progress?.firstStart !== 'running') return
  if (outcome === 'stopped') progress.undoNeedsOperator = true
  recordFirstStartState(context, progress, outcome === 'finished' ? undefined : 'interrupted')
}

/**
 * Handles a switch that did not report success, although the stored state is already at the new version. The new version's processes have
 * exited, possibly in the middle of a data migration. So record that the version's first start was interrupted.
 */
export function assumeFirstStartInterrupted(context: StepContext, progress: VersionProgress): void {
  const { log, lineage } = context.state
  const program = lineage && findClassUpgrade(log, lineage, progress.version)?.program
  if (program === undefined || program.replicated === true || !hasContainers(program)) return
  if (listProgramProcesses(program).some(each => !each.once && !hasCustomReadinessCheck(each)))
    recordFirstStartState(context, progress, 'interrupted')
}

/**
 * Ends an upgrade attempt, once the peer no longer uses the data of that attempt. Returns whether the upgrade may be retried. It may not if
 * the version's first start has been interrupted `upgradeAttemptsMax` times. In that case, the interruption count is reset, so that a later
 * `resume` starts from zero.
 */
export function closeUpgradeAttempt(context: StepContext, progress: VersionProgress): boolean {
  const mayRetry = progress.interruptions < context.state.config.timing.upgradeAttemptsMax
  if (progress.firstStart === undefined) return mayRetry
  if (!mayRetry) progress.interruptions = 0
  recordFirstStartState(context, progress, undefined)
  return mayRetry
}

/** Returns a reason that says how often the version's first start has been interrupted. */
export function describeFirstStartInterruptions({ interruptions }: VersionProgress): Reason {
  const times = interruptions > 1 ? ` ${interruptions} times` : ''
  return { code: 'interrupted', words: `its first start was interrupted${times}, possibly in a migration` }
}
