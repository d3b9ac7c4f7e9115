import {
  chainIdPrefixOf,
  classAtVersion,
  type ClassLineage,
  findClassUpgrade,
  fromStoredReason,
  fullTextOf,
  isSwitchingPhase,
  omitUndefined,
  serviceTraitsOf,
  toStoredReason,
  type VersionLog
} from '@instar/formats'
import type { JournalEntry } from '../state/journal-entries.js'
import { fromStoredTestResults, toStoredTestResults } from '../state/legacy-findings.js'
import { restoreUpdates, toUpdateEntry } from './progress/update-progress.js'
import { recordRollback, recordUpgradeTo } from './upgrade/record-upgrade.js'
import { findVersionLogMatchingJournal, refreshPeerLineage, rollbackTargetOf } from '../state/history.js'
import { createTrialMonitor } from '../health/evaluate-health.js'
import { servingMs } from '../hosting/serving-clock.js'
import { type CoreEvent, type StoredStateVersion } from '../state/input.js'
import type { Now } from '../now.js'
import { discardCommandsBeforeJoin } from './join.js'
import { abortStateRestore, completeStateRestore } from './retire/clean.js'
import { applyJournalEntryToHolds, holdsToJournalEntries } from '../state/stop.js'
import { applyResumeEntry, storeOperatorCommand } from './orders.js'
import { restoreIdleTimeFromJournal, toIdleTimeJournalEntry } from './retire/retire.js'
import { approvalCommands, type PeerState, type VersionProgress } from '../state/state.js'
import {
  assumeFirstStartInterrupted,
  closeUpgradeAttempt,
  describeFirstStartInterruptions,
  endFirstStart,
  interruptedStepsReason,
  mayHaveRunStepsOutsideSnapshot,
  recordFirstStartState
} from './trial/first-start.js'
import { replayTrialEntry, toCompactTrialEntry, toFirstStartJournalFields } from './trial/trial-journal.js'
import {
  abortMultiVersionUpgrade,
  activeMultiVersionUpgrade,
  isMultiVersionUpgradeStopped
} from './upgrade/multi-version-upgrade.js'
import {
  createVersionProgress,
  endMultiVersionUpgrade,
  initialRetryState,
  resetRehearsal,
  setPhase,
  type StepContext
} from '../state/step-context.js'
import { noServiceClassName } from '../roster/entry.js'

/**
 * Starts a peer: rebuilds its state from the journal, and compares it with the state database (§11). The next step depends on the last
 * phase in the journal, and on the version in the database's `meta` record.
 *
 * | last phase in the journal                        | `meta`: old code                  | `meta`: new code             |
 * |--------------------------------------------------|-----------------------------------|------------------------------|
 * | preparing, draining, transforming, activating    | waiting: the upgrade starts again | trial: the upgrade succeeded |
 * | the same, with some of several steps done (§14)  | continue with the next step       | trial: the upgrade succeeded |
 * | trial, committed                                 | damaged: the state is too old     | continue                     |
 * | rollingBack                                      | rolledBack: the rollback is done  | continue to roll back        |
 * | any other                                        | continue                          | damaged: the state is newer  |
 *
 * An upgrade through several versions has several steps. Until the last step is done, `meta` holds the version at which the upgrade began.
 * If no step is done, the upgrade starts again.
 *
 * When the operator restores a state backup, a `restore` entry is written to the journal first. The restore succeeded if no later entry
 * changes the running version and `meta` holds the restored version. The peer then runs that version, serves no older one, and puts all
 * upgrades on hold. After a failed restore, the peer continues as before.
 *
 * The state is also damaged if it belongs to another version history, or if it is missing although the journal has a `began` entry.
 */
export function restoreStateAtStart(context: StepContext, boot: Extract<CoreEvent, { fact: 'start' }>): void {
  const { state } = context
  state.started = true
  state.isLoadingRoster = boot.isLoadingRoster === true
  state.epoch = boot.epoch
  state.startedMonoMs = state.downtime.sinceMonoMs = state.host.startingMonoMs = context.now.monoMs
  state.downtime.ms = 0
  state.downtime.outageMonoMs = context.now.monoMs
  state.clean.dueMonoMs = context.now.monoMs + state.config.timing.cleanEveryMs
  for (const bundle of boot.bundles)
    state.bundles.set(bundle, { status: 'ready', ...initialRetryState, cause: undefined })
  state.log = findVersionLogMatchingJournal(state.trusted, boot.others ?? [], boot.entries)
  for (const entry of boot.entries) {
    applyJournalEntryToHolds(state.holds, entry)
    if (entry.type === 'update') continue
    if (belongsToHistory(state.log, entry)) applyJournalEntry(state, entry, context.now)
    else if (entry.type === 'phase') {
      state.foreign.add(entry.version)
      // The peer wrote this entry while it followed another fork of the version history. Discard the progress that earlier entries have
      // recorded for this version number, because it is outdated.
      if (entry.version > state.running) state.versions.delete(entry.version)
    }
  }
  restoreUpdates(context, boot.entries, boot.launch)
  state.host.stateVersion = boot.found?.version
  state.host.steps = boot.found?.steps
  state.host.conversions = boot.found?.conversions
  refreshPeerLineage(state)
  if (state.lineage === undefined) {
    if (boot.found !== undefined)
      state.damage =
        'the state directory holds an object, but the journal does not know it: restore the journal, or move the state directory away to start over'
    return
  }
  reconcileWithStoredState(context, state.lineage, boot.found)
}

/** Whether a journal entry belongs to the given version history. Entries from another history are ignored (§6). */
function belongsToHistory(log: VersionLog, entry: JournalEntry): boolean {
  if (
    entry.type !== 'phase' &&
    entry.type !== 'operator' &&
    entry.type !== 'rehearsed' &&
    entry.type !== 'trial' &&
    entry.type !== 'walk' &&
    entry.type !== 'quiet'
  )
    return true
  const { version, chainId } = entry
  return chainId === undefined || chainIdPrefixOf(log, version) === chainId
}

function applyJournalEntry(
  state: PeerState,
  entry: Exclude<JournalEntry, { type: 'update' }>,
  { wallMs, monoMs }: Now
): void {
  switch (entry.type) {
    case 'joined':
      state.isWithoutService = entry.lineage.className === noServiceClassName
      if (state.isWithoutService) break
      state.lineage = { since: entry.lineage.since, className: entry.lineage.className }
      state.joinedAt = entry.version
      state.running = entry.version
      state.lowest = entry.version
      discardCommandsBeforeJoin(state)
      break
    case 'running': {
      state.running = entry.version
      state.restoring = undefined
      // A separate `phase` entry normally follows in the same write. Set the phase here too, in case that write was interrupted.
      const arrived = state.versions.get(entry.version)
      if (arrived !== undefined && isSwitchingPhase(arrived.phase) && arrived.phase !== 'rollingBack')
        arrived.phase = 'trial'
      break
    }
    case 'phase': {
      const progress = state.versions.get(entry.version) ?? createVersionProgress(entry.version, entry.phase, wallMs)
      progress.phase = entry.phase
      const cause = fromStoredReason(entry.cause, entry.reason)
      // Detect a failed rollback by the field `attempt`, which only a failure sets in the phase `rollingBack`. The stored cause is not
      // reliable: it may only say why the rollback began, and Instar 0.2.0 stored no error code for a failed rollback.
      const isStuck = entry.phase === 'rollingBack' && entry.attempt !== undefined && cause?.code !== 'rollbackFailed'
      progress.cause =
        cause && isStuck ? { ...cause, code: 'rollbackFailed', words: `${cause.words}; the rollback failed` } : cause
      progress.attempt = entry.attempt ?? 0
      progress.readyMs = entry.readyMs
      progress.pastFailure = entry.pastFailure
      progress.skippedFor = entry.skippedFor
      progress.missedProbation = entry.missedProbation
      progress.hasReadEntry = entry.hasReadEntry
      endMultiVersionUpgrade(state, entry.version, entry.phase)
      // The upgrade has started over, possibly from a different running version, so any earlier rehearsal is invalid.
      if (entry.phase === 'known') resetRehearsal(progress)
      state.versions.set(entry.version, progress)
      if (entry.phase === 'retired') state.lowest = Math.max(state.lowest, entry.version + 1)
      break
    }
    case 'rehearsed': {
      const progress = state.versions.get(entry.version) ?? createVersionProgress(entry.version, 'known', wallMs)
      const { type: _, version: _version, chainId: _chainId, ...passed } = entry
      progress.rehearsal.passed = fromStoredTestResults(passed)
      state.versions.set(entry.version, progress)
      break
    }
    case 'trial':
      replayTrialEntry(state, entry, { wallMs, monoMs })
      break
    case 'walk':
      state.walk = { from: entry.from, to: entry.version, isBegun: true, isRehearsed: true, ...initialRetryState }
      break
    case 'served':
      state.lowest = entry.low
      break
    case 'began':
      state.host.began = true
      break
    case 'isolation':
      state.isolationCauses = entry.causes
      break
    case 'reset':
      state.isReset = true
      state.ranBeforeReset = entry.ran
      break
    case 'restore':
      state.restoring = { version: entry.version, chainId: entry.chainId }
      break
    case 'resumed':
      applyResumeEntry(state, entry, { wallMs, monoMs })
      break
    case 'policy':
      state.policy = entry.set
      break
    case 'quiet':
      restoreIdleTimeFromJournal(state, entry, monoMs)
      break
    case 'operator':
      storeOperatorCommand(state, entry.version, entry.word, wallMs)
  }
}

function reconcileWithStoredState(
  context: StepContext,
  lineage: ClassLineage,
  found: StoredStateVersion | undefined
): void {
  const { state } = context
  const code = (version: number): number => classAtVersion(state.log, lineage, version).codeVersion
  const underWay = [...state.versions.values()].find(
    each => each.version > state.running && isSwitchingPhase(each.phase)
  )
  const rollingBack = [...state.versions.values()].find(each => each.phase === 'rollingBack')

  if (found === undefined) {
    if (state.host.began)
      state.damage = `the journal says that version ${state.running} runs here, but the state directory is empty: restore it, or move the journal away to start over`
    else if (underWay !== undefined) setPhase(context, underWay.version, 'waiting')
  } else if (found.chainId !== chainIdPrefixOf(state.log, found.version)) {
    // The stored state has the right version number, but was written on another fork of the version history (R20).
    state.damage = `the state directory holds version ${found.version} of another history (chain id ${found.chainId}): restore the one that belongs to this journal`
  } else if (state.restoring?.version === found.version) {
    completeStateRestore(context, lineage, found.version)
  } else if (underWay !== undefined && found.version === code(underWay.version)) {
    assumeFirstStartInterrupted(context, underWay)
    recordUpgradeTo(context, underWay.version)
  } else if (rollingBack !== undefined && found.version === code(rollbackTargetOf(state, rollingBack.version))) {
    recordRollback(context, rollingBack.version)
  } else if (found.version !== code(state.running)) {
    state.damage = `the journal says that version ${state.running} runs here, but the state directory holds version ${found.version}: they do not belong together; restore both from the same backup`
  } else if (underWay !== undefined) {
    handleInterruptedUpgrade(context, lineage, underWay, found)
  }
  if (state.restoring !== undefined && state.damage === undefined) abortStateRestore(context)
  endFirstStart(context, 'interrupted')
  resumeIntroductions(context)
}

/**
 * Handles an interrupted upgrade. If it leads through several versions and some steps are done, the peer continues with the next step.
 * Otherwise the old version serves again, and the upgrade starts from the beginning (§14).
 */
function handleInterruptedUpgrade(
  context: StepContext,
  lineage: ClassLineage,
  progress: VersionProgress,
  { walkedTo }: StoredStateVersion
): void {
  const { state } = context
  const { version, phase } = progress
  if (mayHaveRunStepsOutsideSnapshot(progress))
    return setPhase(context, version, 'failed', { cause: interruptedStepsReason })
  // Count the interruption, because the migration itself may have crashed the machine, for example by using all memory.
  if (
    phase === 'transforming' &&
    progress.firstStart === undefined &&
    serviceTraitsOf(findClassUpgrade(state.log, lineage, version)).takesSnapshot
  ) {
    recordFirstStartState(context, progress, 'interrupted')
    const cause = describeFirstStartInterruptions(progress)
    if (!closeUpgradeAttempt(context, progress)) return setPhase(context, version, 'failed', { cause })
  }
  const multiVersionUpgrade = activeMultiVersionUpgrade(state, version)
  if (multiVersionUpgrade === undefined) setPhase(context, version, 'waiting')
  else if (walkedTo === undefined || isMultiVersionUpgradeStopped(state, multiVersionUpgrade))
    abortMultiVersionUpgrade(context, multiVersionUpgrade)
}

/** After a restart, the peer repeats any unfinished loading or probation of a new version. */
function resumeIntroductions(context: StepContext): void {
  for (const progress of context.state.versions.values()) {
    if (progress.phase === 'probation') progress.phase = 'introducing'
    if (progress.phase === 'fetching' || progress.phase === 'rehearsing') progress.phase = 'known'
    progress.stableSinceMs = context.now.monoMs
    progress.trial = progress.phase === 'trial' ? (progress.trial ?? createTrialMonitor(context.now)) : undefined
  }
}

/** Returns the shortest journal that leads to the same state after a restart (§11). Compaction replaces the old journal with it. */
export function buildCompactedJournal(state: Readonly<PeerState>, now: Now): readonly JournalEntry[] {
  const { lineage, log } = state
  const policy: JournalEntry[] = Object.keys(state.policy).length === 0 ? [] : [{ type: 'policy', set: state.policy }]
  if (lineage === undefined) {
    const reset = { type: 'reset', atMs: now.wallMs, ...omitUndefined({ ran: state.ranBeforeReset }) } as const
    return [...(state.isReset ? [reset] : []), ...holdsToJournalEntries(state.holds, []), ...policy]
  }
  const chainId = (version: number): string => chainIdPrefixOf(log, version) ?? ''
  const entries: JournalEntry[] = [
    // The list of versions that this peer has run (`lineage.ran`) is not stored, because a restart derives it from the phases.
    {
      type: 'joined',
      lineage: { since: lineage.since, className: lineage.className },
      version: state.joinedAt,
      chainId: chainId(state.joinedAt)
    }
  ]
  if (state.host.began) entries.push({ type: 'began' })
  if (state.isolationCauses !== undefined) entries.push({ type: 'isolation', causes: state.isolationCauses })
  if (state.running !== state.joinedAt) {
    entries.push({ type: 'running', version: state.running, chainId: chainId(state.running) })
  }
  if (state.walk?.isBegun === true) {
    const { from, to } = state.walk
    entries.push({ type: 'walk', from, version: to, chainId: chainId(to) })
  }
  for (const [version, { order, isByOperator, isExcused, monoMs }] of state.resumedHere) {
    const atMs = now.wallMs - Math.max(0, now.monoMs - monoMs)
    const resumed = { type: 'resumed', version, chainId: chainId(version), atMs } as const
    if (order !== undefined) entries.push({ ...resumed, order, ...(isExcused && { isExcused }) })
    if (isByOperator) entries.push(resumed)
  }
  for (const progress of state.versions.values()) {
    const { version, phase, cause, attempt, readyMs, missedProbation, hasReadEntry, rehearsal } = progress
    entries.push({
      type: 'phase',
      version,
      chainId: chainId(version),
      phase,
      ...omitUndefined({ cause: fullTextOf(cause), reason: toStoredReason(cause) }),
      ...omitUndefined({ attempt: attempt === 0 ? undefined : attempt, readyMs, missedProbation, hasReadEntry }),
      ...omitUndefined({ pastFailure: progress.pastFailure, skippedFor: progress.skippedFor })
    })
    const of = { version, chainId: chainId(version) }
    if (rehearsal.passed !== undefined)
      entries.push({ type: 'rehearsed', ...of, ...toStoredTestResults(rehearsal.passed) })
    if (progress.trial !== undefined)
      entries.push({ type: 'trial', ...of, ...toCompactTrialEntry(progress.trial, servingMs(state, now), progress) })
    if (progress.firstStart !== undefined || progress.interruptions > 0 || progress.undoNeedsOperator)
      entries.push({ type: 'trial', ...of, ...toFirstStartJournalFields(progress) })
    for (const word of approvalCommands)
      if (progress.approval.has(word)) entries.push({ type: 'operator', word, ...of })
  }
  const { tested, afterCommit } = state
  if (tested !== undefined)
    entries.push({ type: 'trial', version: tested, chainId: chainId(tested), verdict: 'passed' })
  if (afterCommit !== undefined) {
    const { version, watch } = afterCommit
    entries.push({
      type: 'trial',
      version,
      chainId: chainId(version),
      ...toCompactTrialEntry(watch, servingMs(state, now)),
      verdict: 'open'
    })
  }
  for (const [version, quiet] of state.quiet) {
    // Keep only the idle time that the old journal had already recorded. The peer writes any more recent idle time with its next periodic
    // journal entry.
    if (quiet.writtenMs > quiet.writtenFromMs || quiet.fault !== undefined)
      entries.push(toIdleTimeJournalEntry(state, version, quiet))
  }
  entries.push(...[...state.update.versions.values()].map(each => toUpdateEntry(state, each)))
  return [...entries, ...holdsToJournalEntries(state.holds, entries), ...policy, { type: 'served', low: state.lowest }]
}
