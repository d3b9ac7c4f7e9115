import { healthPolicyOf } from '../../health/policy.js'
import type { JournalEntry } from '../../state/journal-entries.js'
import { chainIdPrefix, upgradeAt } from '../../version-log/version-log.js'
import { createTrialWatch, type CallSignals, type TrialWatch } from '../../health/judge.js'
import type { Now } from '../../now.js'
import { isWaived, type PeerState, type VersionProgress } from '../../state/state.js'
import { trialPolicy } from '../../state/policy.js'
import { wakeAtMono, type Turn } from '../../state/turn.js'
import { defined } from '../../primitives/defined.js'
import { toReason, wholeWords, toStoredReason, fromStoredReason } from '../../reason.js'

// The journal stores when a trial began, its baseline, its crashes and all decisions (§11). It does not store the calls and probes during
// the trial, so these are counted from zero after a restart.
//
// The journal also stores how long the trial has lasted, without the peer's downtime. This is a duration, so a clock jump cannot make the
// trial commit or time out early.

type TrialNote = Omit<Extract<Turn['entries'][number], { type: 'trial' }>, 'type' | 'version' | 'chainId'>

export function note(turn: Turn, version: number, fields: TrialNote): void {
  // The trial of an update of Instar needs no entries, because it starts again with each start of the new release.
  if (turn.state.update.launch.trial?.version === version) return
  turn.entries.push({
    type: 'trial',
    version,
    chainId: chainIdPrefix(turn.state.log, version) ?? '',
    ...fields
  })
}

/**
 * Begins the trial of a version, and writes its baseline to the journal.
 * @param crashesBefore how often the previous version has crashed recently
 * @param replaced the trial that this version ends, if it is a repair and the operator has not approved that trial
 */
export function beginTrial(turn: Turn, progress: VersionProgress, crashesBefore: number, replaced?: TrialWatch): void {
  const { state, now } = turn
  const { version, probe, probation } = progress
  if (state.lineage === undefined || progress.phase !== 'trial') return
  // If the old code was already crashing, it may have caused the crashes during the probation. Ignore them, or a repair could fail before
  // its first call.
  const { crashes, lastCrash } = probation.crashesBefore === 0 ? probation : { crashes: 0, lastCrash: undefined }
  progress.approval.delete('keepTrial')
  progress.trial = {
    ...createTrialWatch(now),
    crashes,
    lastCrash,
    crashesBefore,
    missedBefore: probe.before === 'missed',
    // Keep the older baseline, so that a repair does not pass just because it is no worse than the inconclusive version.
    answersBefore: replaced?.doubt && replaced.answersBefore
  }
  const upgrade = upgradeAt(state.log, state.lineage, version)
  // Discard any pending probe, because it was sent to the old version.
  progress.probe = { effect: undefined, nextMonoMs: now.monoMs + healthPolicyOf(upgrade).waitMs, before: undefined }
  // A version that does not change the class is committed immediately, so its trial needs no journal entry.
  if (upgrade === undefined) return
  note(turn, version, beginningOf(progress.trial))
}

function beginningOf({ beganAtMs, crashes, crashesBefore, missedBefore, answersBefore }: TrialWatch): TrialNote {
  return {
    beganAtMs,
    ...defined({
      crashes: crashes || undefined,
      crashesBefore: crashesBefore || undefined,
      missedBefore: missedBefore || undefined,
      answersBefore
    })
  }
}

/** Returns the fields that the journal stores about a trial's incoming and outgoing calls. */
export function callNoteOf(trial: TrialWatch): TrialNote {
  const kept = ({ before, wasSuspect }: CallSignals) => ({ wasSuspect, ...defined({ before }) })
  return { ...kept(trial), outgoing: kept(trial.outgoing) }
}

/** Returns the fields that the journal keeps about a first start. */
export function toFirstStartNote({ firstStart, interruptions, undoNeedsOperator }: VersionProgress): TrialNote {
  return { firstStart: { interruptions, ...defined({ state: firstStart, undoNeedsOperator }) } }
}

export function foldTrial(state: PeerState, entry: Extract<JournalEntry, { type: 'trial' }>, { monoMs }: Now): void {
  const progress = state.versions.get(entry.version)
  if (progress === undefined) return
  const { beganAtMs, lastedMs, before, failure, firstStart } = entry
  if (firstStart !== undefined) {
    progress.firstStart = firstStart.state
    progress.interruptions = firstStart.interruptions
    progress.undoNeedsOperator = firstStart.undoNeedsOperator
  }
  if (beganAtMs !== undefined) {
    const { crashesBefore = 0, missedBefore = false } = entry
    progress.approval.delete('keepTrial')
    progress.trial = { ...createTrialWatch({ wallMs: beganAtMs, monoMs }), crashesBefore, missedBefore }
  }
  const { trial } = progress
  // After the commit, `state.afterCommit` refers to the same `trial` object, so later journal entries update it too.
  if (entry.verdict !== undefined) applyVerdict(state, entry.version, entry.verdict, trial)
  if (trial === undefined) return
  if (lastedMs !== undefined) trial.begunMonoMs = monoMs - lastedMs
  if (before !== undefined) trial.before = before
  if (entry.wasSuspect !== undefined) trial.wasSuspect = entry.wasSuspect
  Object.assign(trial.outgoing, entry.outgoing)
  if (entry.crashes !== undefined) trial.crashes = entry.crashes
  if (failure !== undefined) trial.failure = failure === '' ? undefined : fromStoredReason(failure, entry.reason)
  if (entry.unreadable !== undefined) trial.unreadable = toReason('unreadable', entry.unreadable)
  if (entry.approved === true) progress.approval.add('keepTrial')
  if (entry.doubt !== undefined) trial.doubt = entry.doubt || undefined
  const { answersBefore, doubtedMs, wasInTime, hadOutage } = entry
  Object.assign(trial, defined({ answersBefore, doubtedMs, wasInTime, hadOutage }))
}

/** Stores the verdict on the calls of a committed version. The verdict `open` means that monitoring continues, and needs the argument `watch`. */
export function applyVerdict(
  state: PeerState,
  version: number,
  verdict: TrialNote['verdict'],
  watch?: TrialWatch
): void {
  state.afterCommit = verdict === 'open' && watch !== undefined ? { version, watch } : undefined
  if (verdict === 'passed') state.tested = version
  // After the restore of a backup, the peer can commit a version for the second time.
  else if (version <= (state.tested ?? 0)) state.tested = undefined
}

/** The shortest time between two journal entries about the length of a trial. */
const writeEveryMsMin = 60_000
const writesMax = 16

/**
 * Writes to the journal how long the trial has lasted. This happens once a minute, or less often if the health policy allows long trials.
 */
export function rememberTrial(turn: Turn, { version }: VersionProgress, trial: TrialWatch): void {
  const { state, now } = turn
  const { timeoutMs, idleCommitMs } = trialPolicy(state, version)
  const firstMs = Math.min(idleCommitMs, timeoutMs === 0 ? Infinity : timeoutMs)
  const dueMonoMs = trial.writtenMonoMs + Math.max(writeEveryMsMin, trial.doubt === undefined ? firstMs / writesMax : 0)
  if (now.monoMs < dueMonoMs) return wakeAtMono(turn, dueMonoMs)
  trial.writtenMonoMs = now.monoMs
  note(turn, version, durationsOf(trial, now.monoMs))
}

function durationsOf({ begunMonoMs, doubtedMs }: TrialWatch, monoMs: number): TrialNote {
  return {
    lastedMs: Math.max(0, Math.round(monoMs - begunMonoMs)),
    ...defined({ doubtedMs: Math.round(doubtedMs) || undefined })
  }
}

/** Returns everything about a trial as a single journal entry, so that the journal can be shortened. */
export function compactTrial(trial: TrialWatch, { monoMs }: Now, progress?: VersionProgress): TrialNote {
  return {
    ...beginningOf(trial),
    ...durationsOf(trial, monoMs),
    ...defined({ doubt: trial.doubt, wasInTime: trial.wasInTime || undefined }),
    ...(trial.hadOutage === true && { hadOutage: true }),
    ...callNoteOf(trial),
    ...defined({ failure: wholeWords(trial.failure), reason: toStoredReason(trial.failure) }),
    ...defined({ unreadable: wholeWords(trial.unreadable), approved: isWaived(progress, 'health') || undefined })
  }
}
