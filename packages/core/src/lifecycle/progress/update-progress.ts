// Stores, restores and announces the progress of updates of Instar.

import { type AnnouncementContent, type ShowWords, explanationOf, updatesMax } from '../../announcement/announcement.js'
import { chainIdPrefix } from '../../version-log/version-log.js'
import { committedRelease } from '../../hosting/releases.js'
import { type Phase, isFailurePhase, isStopped, occupiesLimit } from '../../phase.js'
import { defined } from '../../primitives/defined.js'
import type { JournalEntry } from '../../state/journal-entries.js'
import { isHeld } from '../../state/stop.js'
import { approvalWords, type PeerState, type UpdateProgress, type VersionProgress } from '../../state/state.js'
import { type Turn, newProgress, newWaited, nextEffectId, wakeAtMono } from '../../state/turn.js'
import type { Launch, UpdateTask } from '../../state/update.js'
import { wholeWords, toStoredReason, fromStoredReason, type Reason } from '../../reason.js'
import { resumeMarksOf } from '../../gates/count.js'
import { cannotTakeTurn } from '../../gates/schedule-gate.js'
import { whyInconclusive } from '../../hosting/judged-version.js'
import { isChangingVersion } from '../../hosting/standing.js'
import type { Now } from '../../now.js'
import { announcedNeed } from '../../problems/problems.js'

/** Returns the progress of an update, and creates it if there is none. */
export function ensureUpdateProgress({ state, now }: Turn, version: number): UpdateProgress {
  const prefix = chainIdPrefix(state.log, version) ?? ''
  const known = state.update.versions.get(version)
  if (known?.chainId === prefix) return known
  const empty = newProgress(version, 'known', now.wallMs)
  const progress = { ...empty, ...resumeMarksOf(state, version), chainId: prefix, isUpdate: true } as const
  state.update.versions.set(version, progress)
  return progress
}

/** Changes the phase of an update, and writes it to the journal. `cause` is given only for a failure. */
export function moveUpdate(
  { state, entries, now }: Turn,
  progress: UpdateProgress,
  phase: Phase,
  cause?: Reason
): void {
  if (progress.phase === phase) return
  Object.assign(progress, { phase, cause, reason: cause, wait: undefined, sinceWallMs: now.wallMs })
  Object.assign(progress, { isRehearsed: false, schedule: undefined, freeSinceMs: undefined, waited: newWaited() })
  Object.assign(progress, { trial: undefined, standstill: undefined, retryMonoMs: 0 })
  progress.approval.delete('keepTrial')
  progress.readyMs = phase === 'waiting' ? now.wallMs : undefined
  entries.push(toUpdateEntry(state, progress))
}

/** Tries a failed update again. Its record repeats the marks of the resume, because `restoreUpdates` reads them there. */
export function resumeUpdate(turn: Turn, version: number): void {
  const progress = Object.assign(ensureUpdateProgress(turn, version), resumeMarksOf(turn.state, version))
  if (isFailurePhase(progress.phase)) moveUpdate(turn, progress, 'known')
  else turn.entries.push(toUpdateEntry(turn.state, progress))
}

/** Whether a local cause delays an update of Instar at this peer, so that other peers should not wait for it. */
export function isUpdateBlocked(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (progress.phase !== 'waiting') return false
  return now.monoMs < progress.retryMonoMs || isChangingVersion(state) || cannotTakeTurn(state, progress, now)
}

/** Returns the journal entry from which a restart can restore the progress of an update of Instar. */
export function toUpdateEntry(state: Readonly<PeerState>, progress: UpdateProgress): JournalEntry {
  const { version, chainId, phase, approval } = progress
  const held = isHeld(state, version)
  const { cause, readyMs, afterResume, isExcused, before } = progress
  const optional = defined({
    cause: wholeWords(cause),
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
export function restoreUpdates(turn: Turn, entries: readonly JournalEntry[], launch: Launch = { bundles: [] }): void {
  const { update, log } = turn.state
  update.launch = launch
  for (const entry of entries.filter(each => each.type === 'update')) {
    const {
      type: _,
      held: _held,
      consented: consent,
      approved: approve,
      goNow,
      passesPause: passPause,
      ...record
    } = entry
    const approval = new Set(
      approvalWords.filter(word => ({ consent, approve, goNow, passPause, passDoubt: false })[word])
    )
    if (record.chainId !== chainIdPrefix(log, record.version)) continue
    const empty = newProgress(record.version, record.phase, turn.now.wallMs)
    const cause = fromStoredReason(record.cause, record.reason)
    update.versions.set(record.version, { ...empty, ...record, approval, cause, reason: cause, isUpdate: true })
  }
  if (launch.unstarted !== undefined && launch.unstarted <= log.length) {
    const words = `it was committed, but then failed to start twice, so the peer runs Instar ${turn.state.config.instar} again`
    moveUpdate(turn, ensureUpdateProgress(turn, launch.unstarted), 'rolledBack', { code: 'notStarted', words })
  }
  for (const progress of update.versions.values()) {
    if (!occupiesLimit(progress.phase) || progress.version === launch.trial?.version) continue
    const cause = progress.phase === 'rollingBack' ? progress.cause : launch.failure
    moveUpdate(turn, progress, cause === undefined ? 'known' : 'rolledBack', cause)
  }
}

/** Starts a task for an update of Instar, unless another task is running or the retry delay has not passed. */
export function maybeStartTask(turn: Turn, progress: UpdateProgress, task: UpdateTask): void {
  const { update } = turn.state
  if (update.work !== undefined) return
  if (turn.now.monoMs < progress.retryMonoMs) return wakeAtMono(turn, progress.retryMonoMs)
  update.work = { id: nextEffectId(turn), task }
  turn.effects.push({ effect: 'updateInstar', ...update.work })
}

/** Returns the `updates` field of this peer's announcement. Undefined if the peer has not opted in to updates of Instar. */
export function announcedUpdates(state: PeerState, now: Now, show: ShowWords): AnnouncementContent['updates'] {
  if (state.config.updates === undefined) return undefined
  const versions = [...state.update.versions.values()]
    .sort((a, b) => Number(isStopped(a.phase)) - Number(isStopped(b.phase)) || b.version - a.version)
    .slice(0, updatesMax)
    .map(progress => {
      const { version, chainId, phase, reason, wait, afterResume } = progress
      const isExcused = progress.isExcused ?? progress.trial?.doubt?.isExcused
      const isBlocked = isUpdateBlocked(state, progress, now) || undefined
      return {
        version,
        chainId,
        phase,
        ...explanationOf(show, reason, whyInconclusive(progress)),
        ...defined({ wait, afterResume, isExcused, isBlocked, needs: announcedNeed(state, progress, now) })
      }
    })
  return { committed: committedRelease(state), versions }
}
