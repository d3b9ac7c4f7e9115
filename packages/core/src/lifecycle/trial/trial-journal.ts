import {
  chainIdPrefixOf,
  createFailureReason,
  findClassUpgrade,
  fromStoredReason,
  fullTextOf,
  omitUndefined,
  resolveHealthPolicy,
  toStoredReason
} from '@instar/formats'
import type { JournalEntry } from '../../state/journal-entries.js'
import { createTrialMonitor, type CallHealthSignals, type TrialMonitor } from '../../health/evaluate-health.js'
import { isServing, servingMs } from '../../hosting/serving-clock.js'
import type { Now } from '../../now.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from '../../state/state.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import { wakeAtMonotonicTime, type StepContext } from '../../state/step-context.js'

// The journal stores when a trial began, its baseline, its crashes and all decisions (§11). It does not store the calls and probes during
// the trial, so these are counted from zero after a restart.
//
// The journal also stores how long the trial has lasted, on the serving clock. This is a duration, so a clock jump cannot make the
// trial commit or time out early.

type TrialEntryFields = Omit<Extract<StepContext['entries'][number], { type: 'trial' }>, 'type' | 'version' | 'chainId'>

export function appendTrialEntry(context: StepContext, version: number, fields: TrialEntryFields): void {
  // The trial of an update of Instar needs no entries, because it starts again with each start of the new release.
  if (context.state.update.launch.trial?.version === version) return
  context.entries.push({
    type: 'trial',
    version,
    chainId: chainIdPrefixOf(context.state.log, version) ?? '',
    ...fields
  })
}

/**
 * Begins the trial of a version, and writes the trial's baseline to the journal.
 * @param crashesBefore how often the previous version has crashed recently
 * @param replaced the unfinished trial of the previous version, if the new version is a repair that ends that trial early. Undefined if the
 *   operator had approved that trial
 */
export function beginTrial(
  context: StepContext,
  progress: VersionProgress,
  crashesBefore: number,
  replaced?: TrialMonitor
): void {
  const { state, now } = context
  const { version, probe, probation } = progress
  if (state.lineage === undefined || progress.phase !== 'trial') return
  // Crashes during the probation normally count towards the trial. Ignore them if the old code was already crashing, because the old code
  // may have caused them. Otherwise a repair could fail its trial before its first call.
  const { crashes, lastCrash } = probation.crashesBefore === 0 ? probation : { crashes: 0, lastCrash: undefined }
  progress.approval.delete('keepTrial')
  progress.trial = {
    ...createTrialMonitor(now, servingMs(state, now)),
    crashes,
    lastCrash,
    crashesBefore,
    missedBefore: probe.before === 'missed',
    // If this repair replaces an inconclusive version, keep that version's baseline. Otherwise the repair would pass just by being no worse
    // than the inconclusive version.
    answersBefore: replaced?.doubt && replaced.answersBefore
  }
  const upgrade = findClassUpgrade(state.log, state.lineage, version)
  // Discard any pending probe, because it was sent to the old version.
  progress.probe = {
    effect: undefined,
    nextMonoMs: now.monoMs + resolveHealthPolicy(upgrade).waitMs,
    before: undefined
  }
  // A version that does not change the class is committed immediately, so its trial needs no journal entry.
  if (upgrade === undefined) return
  appendTrialEntry(context, version, toTrialStartFields(progress.trial))
}

function toTrialStartFields({
  beganAtMs,
  crashes,
  crashesBefore,
  missedBefore,
  answersBefore
}: TrialMonitor): TrialEntryFields {
  return {
    beganAtMs,
    ...omitUndefined({
      crashes: crashes || undefined,
      crashesBefore: crashesBefore || undefined,
      missedBefore: missedBefore || undefined,
      answersBefore
    })
  }
}

/** Returns the fields that the journal stores about a trial's incoming and outgoing calls. */
export function toCallStatsJournalFields(trial: TrialMonitor): TrialEntryFields {
  const kept = ({ before, wasSuspect }: CallHealthSignals) => ({ wasSuspect, ...omitUndefined({ before }) })
  return { ...kept(trial), outgoing: kept(trial.outgoing) }
}

/** Returns the journal's fields about a version's first start. */
export function toFirstStartJournalFields({
  firstStart,
  interruptions,
  undoNeedsOperator
}: VersionProgress): TrialEntryFields {
  return { firstStart: { interruptions, ...omitUndefined({ state: firstStart, undoNeedsOperator }) } }
}

export function replayTrialEntry(
  state: PeerState,
  entry: Extract<JournalEntry, { type: 'trial' }>,
  { monoMs }: Now
): void {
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
    progress.trial = { ...createTrialMonitor({ wallMs: beganAtMs, monoMs }), crashesBefore, missedBefore }
  }
  const { trial } = progress
  // After the commit, `state.afterCommit` refers to the same `trial` object. So replaying later journal entries into `trial` also updates
  // `state.afterCommit`.
  if (entry.verdict !== undefined) applyAfterCommitVerdict(state, entry.version, entry.verdict, trial)
  if (trial === undefined) return
  if (lastedMs !== undefined) trial.begunMs = monoMs - lastedMs
  if (before !== undefined) trial.before = before
  if (entry.wasSuspect !== undefined) trial.wasSuspect = entry.wasSuspect
  Object.assign(trial.outgoing, entry.outgoing)
  if (entry.crashes !== undefined) trial.crashes = entry.crashes
  if (failure !== undefined) trial.failure = failure === '' ? undefined : fromStoredReason(failure, entry.reason)
  if (entry.unreadable !== undefined) trial.unreadable = createFailureReason('unreadable', entry.unreadable)
  if (entry.approved === true) progress.approval.add('keepTrial')
  if (entry.doubt !== undefined) trial.doubt = entry.doubt || undefined
  const { answersBefore, doubtedMs, wasInTime, hadOutage } = entry
  Object.assign(trial, omitUndefined({ answersBefore, doubtedMs, wasInTime, hadOutage }))
}

/** Stores the verdict on the calls of a committed version. The verdict `open` means that monitoring continues, and needs the argument `watch`. */
export function applyAfterCommitVerdict(
  state: PeerState,
  version: number,
  verdict: TrialEntryFields['verdict'],
  watch?: TrialMonitor
): void {
  state.afterCommit = verdict === 'open' && watch !== undefined ? { version, watch } : undefined
  if (verdict === 'passed') state.tested = version
  // After a backup is restored, the peer can commit the same version a second time. In that case, forget that the version had passed its
  // health checks the first time.
  else if (version <= (state.tested ?? 0)) state.tested = undefined
}

/** The shortest time between two journal entries about the length of a trial. */
const writeEveryMsMin = 60_000
const writesMax = 16

/**
 * Writes to the journal how long the trial has lasted. This happens once a minute, or less often if the health policy allows long trials.
 */
export function maybePersistTrialDuration(
  context: StepContext,
  { version }: VersionProgress,
  trial: TrialMonitor
): void {
  const { state, now } = context
  if (!isServing(state)) return
  const { timeoutMs, idleCommitMs } = resolveTrialHealthPolicy(state, version)
  const firstMs = Math.min(idleCommitMs, timeoutMs === 0 ? Infinity : timeoutMs)
  const dueMonoMs = trial.writtenMonoMs + Math.max(writeEveryMsMin, trial.doubt === undefined ? firstMs / writesMax : 0)
  if (now.monoMs < dueMonoMs) return wakeAtMonotonicTime(context, dueMonoMs)
  trial.writtenMonoMs = now.monoMs
  appendTrialEntry(context, version, toDurationFields(trial, servingMs(state, now)))
}

function toDurationFields({ begunMs, doubtedMs }: TrialMonitor, servingNowMs: number): TrialEntryFields {
  return {
    lastedMs: Math.max(0, Math.round(servingNowMs - begunMs)),
    ...omitUndefined({ doubtedMs: Math.round(doubtedMs) || undefined })
  }
}

/** Returns the complete state of a trial as a single journal entry, for the compaction of the journal. */
export function toCompactTrialEntry(
  trial: TrialMonitor,
  servingNowMs: number,
  progress?: VersionProgress
): TrialEntryFields {
  return {
    ...toTrialStartFields(trial),
    ...toDurationFields(trial, servingNowMs),
    ...omitUndefined({ doubt: trial.doubt, wasInTime: trial.wasInTime || undefined }),
    ...(trial.hadOutage === true && { hadOutage: true }),
    ...toCallStatsJournalFields(trial),
    ...omitUndefined({ failure: fullTextOf(trial.failure), reason: toStoredReason(trial.failure) }),
    ...omitUndefined({
      unreadable: fullTextOf(trial.unreadable),
      approved: isCheckWaivedByOperator(progress, 'health') || undefined
    })
  }
}
