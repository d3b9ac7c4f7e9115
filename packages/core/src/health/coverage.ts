// The *coverage* of a release lists what a peer has tested before the switch, and what it has not. The peer announces only one letter for
// each statement. The details contain names and numbers that reveal what the peer stores, so the peer shares them only if its setting
// `shareOutput` is on.

import * as z from 'zod'
import { formatCount } from '../format.js'
import { describeCountedData, describeDataLoss, type DataCount } from './data-count.js'
import { describeOmittedRoutes, type ReplayResult } from './replay.js'

/** The reasons for skipping a replay. Only reasons that are safe to announce to all peers are listed. */
export const noReplayReasons = {
  noSample: 'no recent read was sampled since the last start',
  noQuery: 'none was sampled for this upgrade',
  setting: 'this peer has the setting replay=false',
  waived: 'the authors have waived the replay',
  revert: 'a revert waits for no replay',
  replicated: 'the service does not run on a copy'
} as const

const noReplay = 'replayed nothing, because'

/**
 * All statements that a peer can make about its tests, in display order. Each text completes a sentence that begins with the name of a
 * peer. The letters are sent in announcements, so never reuse a letter.
 */
export const coverageStatements = [
  { kind: 'reads', letter: 'r', result: 'tested', words: 'compared recent reads' },
  { kind: 'entries', letter: 'e', result: 'tested', words: 'read stored entries with the new code' },
  { kind: 'counted', letter: 'c', result: 'tested', words: 'counted the data' },
  { kind: 'unrehearsed', letter: 'u', result: 'untested', words: 'skipped the rehearsal' },
  { kind: 'noSample', letter: 'n', result: 'untested', words: `${noReplay} ${noReplayReasons.noSample}` },
  { kind: 'noQuery', letter: 'q', result: 'untested', words: `replayed no query, because ${noReplayReasons.noQuery}` },
  { kind: 'setting', letter: 's', result: 'untested', words: `${noReplay} of the setting replay=false` },
  { kind: 'waived', letter: 'w', result: 'untested', words: `${noReplay} ${noReplayReasons.waived}` },
  { kind: 'revert', letter: 'v', result: 'untested', words: `${noReplay} ${noReplayReasons.revert}` },
  { kind: 'replicated', letter: 'p', result: 'untested', words: `${noReplay} ${noReplayReasons.replicated}` },
  { kind: 'unreplayed', letter: 'x', result: 'untested', words: 'replayed no recent read' },
  { kind: 'leftOut', letter: 'l', result: 'untested', words: 'left out some routes' },
  { kind: 'uncounted', letter: 'o', result: 'untested', words: 'counted no data' },
  { kind: 'gaps', letter: 'g', result: 'untested', words: 'did not count all data' },
  { kind: 'losses', letter: 'a', result: 'accepted', words: 'dropped data on purpose' }
] as const

/** The id of a statement in {@link coverageStatements}. */
export type CoverageKind = (typeof coverageStatements)[number]['kind']

const detailCharactersMax = 1000
const shownMax = 5

/**
 * The schema of a peer's coverage. `details` maps each kind of statement to its full text, with names and numbers. A later release may send
 * unknown kinds.
 */
export const rehearsalCoverageSchema = z.object({
  version: z.int().min(1),
  details: z.record(z.string().max(40), z.string().max(detailCharactersMax))
})

/** What a peer has tested before its switch to a version. In `details`, a statement maps to an empty text if there is nothing to add to it. */
export type RehearsalCoverage = z.infer<typeof rehearsalCoverageSchema>

type Details = Partial<Record<CoverageKind, string>>

interface RehearsalResults {
  /** The reason why the whole rehearsal was skipped, if it was. */
  readonly skipped: string | undefined
  readonly replay: ReplayResult
  readonly count: DataCount | undefined
}

/** Converts the results of a rehearsal to coverage statements. */
export function buildRehearsalCoverage(
  version: number,
  { skipped, replay, count }: RehearsalResults
): RehearsalCoverage {
  const details: Details =
    skipped === undefined
      ? { ...describeReplay(replay), ...(count && describeCount(count)) }
      : { unrehearsed: `skipped the rehearsal, because ${skipped}` }
  const bounded = Object.entries(details).map(([kind, text]) => [kind, text.slice(0, detailCharactersMax)] as const)
  return { version, details: Object.fromEntries(bounded) }
}

/** Encodes a coverage for an announcement, as one letter for each statement. */
export function toCoverageLetters({ details }: RehearsalCoverage): string {
  return coverageStatements.map(each => (each.kind in details ? each.letter : '')).join('')
}

function describeReplay(replay: ReplayResult): Details {
  const { reads, sampled = reads, skipped, isOfEntries, leftOut, entries = isOfEntries ? reads : 0 } = replay
  const details: Details = {}
  if (entries > 0) details.entries = `read ${entries} stored ${entries === 1 ? 'entry' : 'entries'} with the new code`
  if (leftOut !== undefined) details.leftOut = `left out ${leftOut.map(describeOmittedRoutes).join('; ')}`
  const reason = skipped ?? (isOfEntries && noReplayReasons.noQuery)
  if (reason === undefined) return { ...details, reads: `compared ${reads} of ${formatCount(sampled, 'recent read')}` }
  const [kind] = Object.entries(noReplayReasons).find(([, words]) => words === reason) ?? []
  return kind === undefined
    ? { ...details, unreplayed: `replayed no recent read, because ${reason}` }
    : { ...details, [kind]: '' }
}

function describeCount(count: DataCount): Details {
  const { counted, gaps, losses } = count
  const details: Details = {}
  if (Object.values(counted).some(Boolean)) {
    details.counted = `counted ${describeCountedData(count)}`
    if (gaps.length > 0) details.gaps = `did not count all data: ${joinTruncated(gaps)}`
  } else details.uncounted = gaps.length > 0 ? `counted no data: ${joinTruncated(gaps)}` : 'found no data to count'
  if (losses.length > 0) details.losses = `dropped data on purpose (${joinTruncated(losses.map(describeDataLoss))})`
  return details
}

function joinTruncated(clauses: readonly string[]): string {
  const more = clauses.length > shownMax ? [`and ${clauses.length - shownMax} more`] : []
  return [...clauses.slice(0, shownMax), ...more].join('; ')
}
