import type { JournalEntry } from '../../state/journal-entries.js'
import { chainIdPrefix } from '../../version-log/version-log.js'
import type { Now } from '../../now.js'
import { unusedTimeEntry } from '../retire/unused-time.js'
import { holdEntries } from '../../state/local-stops.js'
import type { PeerState } from '../../state/state.js'
import { compactTrial } from '../trial/trial-journal.js'
import { defined } from '../../primitives/defined.js'
import { toUpdateEntry } from '../progress/update-progress.js'
import { wholeWords, toStoredReason } from '../../reason.js'
import { approvalWords } from '../../state/approval.js'

/** Returns the shortest journal that leads to the same state after a restart (§11). Compaction replaces the old journal with it. */
export function compactEntries(state: Readonly<PeerState>, now: Now): readonly JournalEntry[] {
  const { lineage, log } = state
  const policy: JournalEntry[] = Object.keys(state.policy).length === 0 ? [] : [{ type: 'policy', set: state.policy }]
  if (lineage === undefined) {
    const reset = { type: 'reset', atMs: now.wallMs, ...defined({ ran: state.ranBeforeReset }) } as const
    return [...(state.isReset ? [reset] : []), ...holdEntries(state.holds, []), ...policy]
  }
  const chainId = (version: number): string => chainIdPrefix(log, version) ?? ''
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
    const { version, phase, cause, attempt, readyMs, missedProbation, rehearsal } = progress
    entries.push({
      type: 'phase',
      version,
      chainId: chainId(version),
      phase,
      ...defined({ cause: wholeWords(cause), reason: toStoredReason(cause) }),
      ...defined({ attempt: attempt === 0 ? undefined : attempt, readyMs, missedProbation }),
      ...defined({ pastFailure: progress.pastFailure, skippedFor: progress.skippedFor })
    })
    const of = { version, chainId: chainId(version) }
    if (rehearsal.passed !== undefined) entries.push({ type: 'rehearsed', ...of, ...rehearsal.passed })
    if (progress.trial !== undefined)
      entries.push({ type: 'trial', ...of, ...compactTrial(progress.trial, now, progress) })
    for (const word of approvalWords) if (progress.approval.has(word)) entries.push({ type: 'operator', word, ...of })
  }
  const { tested, afterCommit } = state
  if (tested !== undefined)
    entries.push({ type: 'trial', version: tested, chainId: chainId(tested), verdict: 'passed' })
  if (afterCommit !== undefined) {
    const { version, watch } = afterCommit
    entries.push({ type: 'trial', version, chainId: chainId(version), ...compactTrial(watch, now), verdict: 'open' })
  }
  for (const [version, quiet] of state.quiet) {
    // Copy only the idle time that the old journal already records. Later idle time is added by the next regular write.
    if (quiet.writtenMs > quiet.writtenFromMs) entries.push(unusedTimeEntry(state, version, quiet))
  }
  entries.push(...[...state.update.versions.values()].map(each => toUpdateEntry(state, each)))
  return [...entries, ...holdEntries(state.holds, entries), ...policy, { type: 'served', low: state.lowest }]
}
