// Stores and restores the progress of updates of Instar.

import {
  chainIdPrefixOf,
  fromStoredReason,
  fullTextOf,
  isFailurePhase,
  isSwitchingOrOnTrial,
  omitUndefined,
  type Phase,
  type Reason,
  toStoredReason
} from '@instar/formats'
import type { JournalEntry } from '../../state/journal-entries.js'
import { isVersionOnHold } from '../../state/stop.js'
import { approvalCommands, type InstarUpdateProgress, type PeerState, type VersionProgress } from '../../state/state.js'
import {
  allocateEffectId,
  createPeerWaitTimes,
  createVersionProgress,
  type StepContext,
  wakeAtMonotonicTime
} from '../../state/step-context.js'
import type { InstarUpdateTask, LauncherReport } from '../../state/update.js'
import { buildAnnouncementFieldsAboutResume } from '../../gates/peer-queries.js'
import { isSwitchBlockedLocally } from '../../gates/schedule-gate.js'
import { isUpgradeUnfinished } from '../../hosting/availability.js'
import type { Now } from '../../now.js'

/** Returns the progress of an update, and creates it if there is none. */
export function ensureUpdateProgress({ state, now }: StepContext, version: number): InstarUpdateProgress {
  const prefix = chainIdPrefixOf(state.log, version) ?? ''
  const known = state.update.versions.get(version)
  if (known?.chainId === prefix) return known
  const empty = createVersionProgress(version, 'known', now.wallMs)
  const progress = {
    ...empty,
    ...buildAnnouncementFieldsAboutResume(state, version),
    chainId: prefix,
    isUpdate: true
  } as const
  state.update.versions.set(version, progress)
  return progress
}

/** Changes the phase of an update, and writes it to the journal. `cause` is given only for a failure. */
export function setUpdatePhase(
  { state, entries, now }: StepContext,
  progress: InstarUpdateProgress,
  phase: Phase,
  cause?: Reason
): void {
  if (progress.phase === phase) return
  Object.assign(progress, { phase, cause, sinceWallMs: now.wallMs })
  Object.assign(progress, {
    isRehearsed: false,
    schedule: undefined,
    freeSinceMs: undefined,
    waited: createPeerWaitTimes()
  })
  Object.assign(progress, { trial: undefined, standstill: undefined, retryMonoMs: 0 })
  progress.approval.delete('keepTrial')
  progress.readyMs = phase === 'waiting' ? now.wallMs : undefined
  entries.push(toUpdateEntry(state, progress))
}

/**
 * Resumes an update of Instar, and retries it if it has failed. The details of the resume are copied into the update's own journal entry,
 * because `restoreUpdates` reads them from that entry after a restart.
 */
export function resumeUpdate(context: StepContext, version: number): void {
  const progress = Object.assign(
    ensureUpdateProgress(context, version),
    buildAnnouncementFieldsAboutResume(context.state, version)
  )
  if (isFailurePhase(progress.phase)) setUpdatePhase(context, progress, 'known')
  else context.entries.push(toUpdateEntry(context.state, progress))
}

/** Whether a local cause delays an update of Instar at this peer, so that other peers should not wait for it. */
export function isUpdateBlocked(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (progress.phase !== 'waiting') return false
  return now.monoMs < progress.retryMonoMs || isUpgradeUnfinished(state) || isSwitchBlockedLocally(state, progress, now)
}

/** Returns the journal entry from which a restart can restore the progress of an update of Instar. */
export function toUpdateEntry(state: Readonly<PeerState>, progress: InstarUpdateProgress): JournalEntry {
  const { version, chainId, phase, approval } = progress
  const held = isVersionOnHold(state, version)
  const { cause, readyMs, afterResume, isExcused, before } = progress
  const optional = omitUndefined({
    cause: fullTextOf(cause),
    reason: toStoredReason(cause),
    readyMs,
    afterResume,
    isExcused,
    before,
    consented: approval.has('consent') || undefined
  })
  const flags = {
    approved: approval.has('approve'),
    goNow: approval.has('goNow'),
    passesPause: approval.has('passPause')
  }
  return { type: 'update', version, chainId, phase, held, ...flags, ...optional }
}

/**
 * Restores the progress of updates from the journal, and reconciles it with what the launcher has done. An interrupted update starts again,
 * and does not count as a failure.
 */
export function restoreUpdates(
  context: StepContext,
  entries: readonly JournalEntry[],
  launch: LauncherReport = { bundles: [] }
): void {
  const { update, log } = context.state
  update.launch = launch
  for (const entry of entries.filter(each => each.type === 'update')) {
    const {
      type: _,
      held: _held,
      consented: consent,
      approved: approve,
      goNow,
      passesPause: passPause,
      reason,
      ...record
    } = entry
    const approval = new Set(
      approvalCommands.filter(word => ({ consent, approve, goNow, passPause, passDoubt: false })[word])
    )
    if (record.chainId !== chainIdPrefixOf(log, record.version)) continue
    const empty = createVersionProgress(record.version, record.phase, context.now.wallMs)
    const cause = fromStoredReason(record.cause, reason)
    update.versions.set(record.version, { ...empty, ...record, approval, cause, isUpdate: true })
  }
  if (launch.unstarted !== undefined && launch.unstarted <= log.length) {
    const words = `it was committed, but then failed to start twice, so the peer runs Instar ${context.state.config.instar} again`
    setUpdatePhase(context, ensureUpdateProgress(context, launch.unstarted), 'rolledBack', {
      code: 'notStarted',
      words
    })
  }
  for (const progress of update.versions.values()) {
    if (!isSwitchingOrOnTrial(progress.phase) || progress.version === launch.trial?.version) continue
    const cause = progress.phase === 'rollingBack' ? progress.cause : launch.failure
    setUpdatePhase(context, progress, cause === undefined ? 'known' : 'rolledBack', cause)
  }
}

/** Starts a task for an update of Instar, unless another task is running or the retry delay has not passed. */
export function maybeStartUpdateTask(context: StepContext, progress: VersionProgress, task: InstarUpdateTask): void {
  const { update } = context.state
  if (update.work !== undefined) return
  if (context.now.monoMs < progress.retryMonoMs) return wakeAtMonotonicTime(context, progress.retryMonoMs)
  update.work = { id: allocateEffectId(context), task }
  context.effects.push({ effect: 'updateInstar', ...update.work })
}
