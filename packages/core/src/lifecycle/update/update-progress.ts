// Stores, restores and announces the progress of updates of Instar.

import { type AnnouncementContent, type ShowWords, explanationOf, updatesMax } from '../../announcement/announcement.js'
import { chainIdPrefix } from '../../version-log/version-log.js'
import { committedRelease } from '../../hosting/releases.js'
import { type Phase, isStopped, occupiesLimit } from '../../phase.js'
import { defined } from '../../primitives/defined.js'
import type { JournalEntry } from '../../state/journal-entries.js'
import type { PeerState, UpdateProgress } from '../../state/state.js'
import { type Turn, newProgress, newWaited, nextEffectId, wakeAtMono } from '../../state/turn.js'
import type { Launch, UpdateTask } from '../../state/update.js'
import { wholeWords, toStoredReason, fromStoredReason, type Reason } from '../../reason.js'

/** Returns the progress of an update, and creates it if there is none. */
export function updateProgressOf({ state, now }: Turn, version: number): UpdateProgress {
  const prefix = chainIdPrefix(state.log, version) ?? ''
  const known = state.update.versions.get(version)
  if (known?.chainId === prefix) return known
  const progress = { ...newProgress(version, 'known', now.wallMs), chainId: prefix }
  state.update.versions.set(version, progress)
  return progress
}

/** Changes the phase of an update, and writes it to the journal. `cause` is given only for a failure. */
export function moveUpdate({ entries, now }: Turn, progress: UpdateProgress, phase: Phase, cause?: Reason): void {
  if (progress.phase === phase) return
  Object.assign(progress, { phase, cause, reason: cause, wait: undefined, sinceWallMs: now.wallMs })
  Object.assign(progress, { isRehearsed: false, schedule: undefined, freeSinceMs: undefined, waited: newWaited() })
  progress.retryMonoMs = 0
  progress.readyMs = phase === 'waiting' ? now.wallMs : undefined
  entries.push(toUpdateEntry(progress))
}

export function toUpdateEntry(progress: UpdateProgress): JournalEntry {
  const { version, chainId, phase, approved, held, goNow, passesPause } = progress
  const { cause, readyMs, afterResume, isExcused, before } = progress
  const optional = defined({
    cause: wholeWords(cause),
    reason: toStoredReason(cause),
    readyMs,
    afterResume,
    isExcused,
    before
  })
  return { type: 'update', version, chainId, phase, approved, held, goNow, passesPause, ...optional }
}

/** Replays the journal, and compares it with what the launcher has done. An interrupted update starts over, and is no failure. */
export function restoreUpdates(turn: Turn, entries: readonly JournalEntry[], launch: Launch = { bundles: [] }): void {
  const { update, log } = turn.state
  update.launch = launch
  for (const { type: _, ...record } of entries.filter(each => each.type === 'update')) {
    if (record.chainId !== chainIdPrefix(log, record.version)) continue
    const empty = newProgress(record.version, record.phase, turn.now.wallMs)
    const cause = fromStoredReason(record.cause, record.reason)
    update.versions.set(record.version, { ...empty, ...record, cause, reason: cause })
  }
  for (const progress of update.versions.values()) {
    if (!occupiesLimit(progress.phase) || progress.version === launch.trial?.version) continue
    const cause = progress.phase === 'rollingBack' ? progress.cause : launch.failure
    moveUpdate(turn, progress, cause === undefined ? 'known' : 'rolledBack', cause)
  }
}

/** Starts a task, unless another one runs, or the last one has just failed. */
export function maybeStartTask(turn: Turn, progress: UpdateProgress, task: UpdateTask): void {
  const { update } = turn.state
  if (update.work !== undefined) return
  if (turn.now.monoMs < progress.retryMonoMs) return wakeAtMono(turn, progress.retryMonoMs)
  update.work = { id: nextEffectId(turn), task }
  turn.effects.push({ effect: 'updateInstar', ...update.work })
}

/** Returns the part of this peer's announcement on updates. Undefined if the peer has not opted in. */
export function announcedUpdates(state: PeerState, show: ShowWords): AnnouncementContent['updates'] {
  if (state.config.updates === undefined) return undefined
  const versions = [...state.update.versions.values()]
    .sort((a, b) => Number(isStopped(a.phase)) - Number(isStopped(b.phase)) || b.version - a.version)
    .slice(0, updatesMax)
    .map(({ version, chainId, phase, reason, wait, afterResume, isExcused, freeSinceMs }) => {
      const isBlocked = (phase === 'waiting' && (freeSinceMs === undefined || wait?.kind === 'load')) || undefined
      return {
        version,
        chainId,
        phase,
        ...explanationOf(show, reason),
        ...defined({ wait, afterResume, isExcused, isBlocked })
      }
    })
  return { committed: committedRelease(state), versions }
}
