import { healthPolicyOf } from '../../descriptor/health.js'
import type { JournalEntry } from '../../journal/entries.js'
import { chainIdPrefix, upgradeAt } from '../../version-log/version-log.js'
import { crashesMax, crashesOf, createTrialWatch, crashesExceptOneCaller, type TrialWatch } from './health.js'
import type { Now } from '../input.js'
import type { PeerState, VersionProgress } from '../state.js'
import { trialPolicy } from './trial-policy.js'
import { wakeAtMono, type Turn } from '../turn.js'
import { defined } from '../../defined.js'

// The journal stores when a trial began, the call statistics from before the upgrade, and all decisions (§11). It does not store the calls,
// crashes and probes during the trial, so these are counted from zero after a restart.
//
// The journal also stores how long the trial has lasted, without the peer's downtime. This is a duration, so a clock jump cannot make the
// trial commit or time out early.

type TrialNote = Omit<Extract<Turn['entries'][number], { type: 'trial' }>, 'type' | 'version' | 'chainId'>

export function note(turn: Turn, version: number, fields: TrialNote): void {
  turn.entries.push({
    type: 'trial',
    version,
    chainId: chainIdPrefix(turn.state.log, version) ?? '',
    ...fields
  })
}

/** Host crashes within this period before the upgrade count as evidence that the old version was already crashing. */
const habitMs = 10 * 60_000

export function beginTrial(turn: Turn, progress: VersionProgress): void {
  const { state, now } = turn
  const { version, probe } = progress
  if (state.lineage === undefined || progress.phase !== 'trial') return
  const lately = state.host.objectCrashes.filter(each => each.monoMs >= now.monoMs - habitMs)
  // A trial ignores crashes if the old version was already crashing. This does not apply if one caller caused the old crashes. Otherwise an
  // attacker could crash the old version to hide a bad new version. For the same reason, crashes of strangers excuse only those of strangers.
  const areMany = (crashes: typeof lately): boolean => crashesExceptOneCaller(crashesOf(crashes)) >= crashesMax
  const crashed = areMany(lately.filter(({ mayBeByStranger }) => !mayBeByStranger))
  const was = { crashed, strangersCrashed: !crashed && areMany(lately), missed: probe.before === 'missed' }
  progress.trial = createTrialWatch(now, was)
  progress.trial.probes.areMissesNew = probe.before === 'answered' || probe.before === 'unsupported'
  const upgrade = upgradeAt(state.log, state.lineage, version)
  // Discard any unanswered probe, because it was sent to the old version.
  progress.probe = { effect: undefined, nextMonoMs: now.monoMs + healthPolicyOf(upgrade).waitMs, before: undefined }
  // A version that does not change the class is committed immediately, so its trial needs no journal entry.
  if (upgrade === undefined) return
  note(turn, version, {
    beganAtMs: now.wallMs,
    ...defined({
      crashedBefore: was.crashed || undefined,
      missedBefore: was.missed || undefined,
      strangersCrashedBefore: was.strangersCrashed || undefined
    })
  })
}

export function foldTrial(
  state: PeerState,
  entry: Extract<JournalEntry, { type: 'trial' }>,
  { wallMs, monoMs }: Now
): void {
  const progress = state.versions.get(entry.version)
  if (progress === undefined) return
  const { beganAtMs, lastedMs, before, failure, returns, retryAtMs } = entry
  if (beganAtMs !== undefined) {
    const was = {
      crashed: entry.crashedBefore === true,
      missed: entry.missedBefore === true,
      strangersCrashed: entry.strangersCrashedBefore === true
    }
    progress.trial = createTrialWatch({ wallMs: beganAtMs, monoMs }, was)
    progress.retryTrialMonoMs = undefined
  }
  if (returns !== undefined) progress.returns = returns
  if (retryAtMs !== undefined) {
    // Cap the retry delay, in case the clock was set back.
    const { retryAfterMs } = trialPolicy(state, entry.version)
    progress.retryTrialMonoMs = monoMs + Math.min(Math.max(0, retryAtMs - wallMs), retryAfterMs)
  }
  const { trial } = progress
  if (trial === undefined) return
  if (lastedMs !== undefined) trial.begunMonoMs = monoMs - lastedMs
  if (before !== undefined) trial.before = before
  if (entry.wasSuspect !== undefined) trial.wasSuspect = entry.wasSuspect
  if (failure !== undefined) {
    trial.failure = failure === '' ? undefined : failure
    trial.isBlamed = entry.isBlamed === true
  }
  if (entry.unreadable !== undefined) trial.unreadable = entry.unreadable
  if (entry.approved === true) trial.approved = true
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
  const dueMonoMs = trial.writtenMonoMs + Math.max(writeEveryMsMin, firstMs / writesMax)
  if (now.monoMs < dueMonoMs) return wakeAtMono(turn, dueMonoMs)
  trial.writtenMonoMs = now.monoMs
  note(turn, version, { lastedMs: lasted(trial, now.monoMs) })
}

function lasted({ begunMonoMs }: TrialWatch, monoMs: number): number {
  return Math.max(0, Math.round(monoMs - begunMonoMs))
}

/** Resets the number of failed trials, because the version was resumed. */
export function foldResumed(state: PeerState, version: number): void {
  const progress = state.versions.get(version)
  if (progress !== undefined) progress.returns = 0
}

/** Returns everything about a trial as a single journal entry, so that the journal can be shortened. */
export function compactTrial(
  { trial, returns, retryTrialMonoMs }: VersionProgress,
  { wallMs, monoMs }: Now
): Omit<Extract<JournalEntry, { type: 'trial' }>, 'type' | 'version' | 'chainId'> | undefined {
  if (trial === undefined && returns === 0) return undefined
  return {
    ...defined({
      returns: returns === 0 ? undefined : returns,
      retryAtMs: retryTrialMonoMs === undefined ? undefined : wallMs + Math.max(0, retryTrialMonoMs - monoMs)
    }),
    ...(trial === undefined
      ? {}
      : {
          beganAtMs: trial.beganAtMs,
          lastedMs: lasted(trial, monoMs),
          ...defined({
            crashedBefore: trial.crashedBefore || undefined,
            missedBefore: trial.missedBefore || undefined,
            strangersCrashedBefore: trial.strangersCrashedBefore || undefined,
            before: trial.before,
            wasSuspect: trial.wasSuspect || undefined,
            failure: trial.failure,
            isBlamed: trial.isBlamed || undefined,
            unreadable: trial.unreadable,
            approved: trial.approved || undefined
          })
        })
  }
}
