// The coverage of a release is a list of statements, such as "counted the data". In announcements, each statement is encoded as one letter.
// The full texts contain names and numbers that reveal what the peer stores, so the peer shares them only if its setting `shareOutput` is
// on.

import * as z from 'zod'
import {
  type DataCount,
  describeCountedData,
  describeFinding,
  type Finding,
  type FindingKind,
  formatCount,
  ruleOf
} from '@instar/formats'
import { findCauseOfEmptyReplay, type ReplayResult } from './replay.js'

/** Why a replay does not apply. Only reasons that are safe to announce to all peers are listed. */
export const reasonsForSkippingReplay = {
  noSample: 'no recent read was sampled since the last start',
  noQuery: 'none was sampled for this upgrade',
  setting: 'this peer has the setting replay=false',
  waived: 'the authors have waived the replay',
  revert: 'a revert waits for no replay',
  replicated: 'the service does not run on a copy'
} as const

const noReplay = 'replayed nothing, because'

/**
 * All statements that a peer can make about what it has tested before an upgrade, in display order. Each text completes a sentence that
 * begins with the name of a peer. Announcements encode each statement as its `letter`, so never give a letter a new meaning.
 */
export const coverageStatements = [
  { kind: 'reads', letter: 'r', result: 'tested', words: 'compared recent reads' },
  { kind: 'entries', letter: 'e', result: 'tested', words: 'read stored entries with the new code' },
  { kind: 'counted', letter: 'c', result: 'tested', words: 'counted the data' },
  { kind: 'unrehearsed', letter: 'u', result: 'untested', words: 'skipped the rehearsal' },
  { kind: 'noSample', letter: 'n', result: 'untested', words: `${noReplay} ${reasonsForSkippingReplay.noSample}` },
  {
    kind: 'noQuery',
    letter: 'q',
    result: 'untested',
    words: `replayed no query, because ${reasonsForSkippingReplay.noQuery}`
  },
  { kind: 'setting', letter: 's', result: 'untested', words: `${noReplay} of the setting replay=false` },
  { kind: 'waived', letter: 'w', result: 'untested', words: `${noReplay} ${reasonsForSkippingReplay.waived}` },
  { kind: 'revert', letter: 'v', result: 'untested', words: `${noReplay} ${reasonsForSkippingReplay.revert}` },
  { kind: 'replicated', letter: 'p', result: 'untested', words: `${noReplay} ${reasonsForSkippingReplay.replicated}` },
  { kind: 'unreplayed', letter: 'x', result: 'untested', words: 'replayed no recent read' },
  { kind: 'leftOut', letter: 'l', result: 'untested', words: 'left out some routes' },
  { kind: 'uncounted', letter: 'o', result: 'untested', words: 'counted no data' },
  { kind: 'gaps', letter: 'g', result: 'untested', words: 'did not count all data' },
  { kind: 'losses', letter: 'a', result: 'accepted', words: 'dropped data on purpose' },
  { kind: 'warnings', letter: 'm', result: 'accepted', words: 'saw changes in the data that stop no release' }
] as const

/** The id of a statement in {@link coverageStatements}. */
export type CoverageKind = (typeof coverageStatements)[number]['kind']

const detailCharactersMax = 1000
const shownMax = 5

/**
 * The schema of a peer's report on what it has tested before an upgrade. The keys of `details` are kinds from `coverageStatements`, and the
 * values are the full texts. Any key is accepted, because a later release of Instar may send new kinds.
 */
export const rehearsalCoverageSchema = z.object({
  version: z.int().min(1),
  details: z.record(z.string().max(40), z.string().max(detailCharactersMax))
})

/**
 * What a peer has tested before it upgrades to a version. `details` has one key for each statement that applies. The value is an empty
 * string if the statement's standard text is enough.
 */
export type RehearsalCoverage = z.infer<typeof rehearsalCoverageSchema>

type Details = Partial<Record<CoverageKind, string>>

interface RehearsalResults {
  readonly unrehearsed: Finding | undefined
  readonly replay: ReplayResult
  readonly count: DataCount | undefined
}

/** Summarises the results of a rehearsal as statements about what was and was not tested; see `coverageStatements`. */
export function buildRehearsalCoverage(
  version: number,
  { unrehearsed, replay, count }: RehearsalResults
): RehearsalCoverage {
  const details: Details =
    unrehearsed === undefined
      ? { ...describeReplay(replay), ...(count && describeCount(count)) }
      : { unrehearsed: `skipped the rehearsal, because ${unrehearsed.result}` }
  const bounded = Object.entries(details).map(([kind, text]) => [kind, text.slice(0, detailCharactersMax)] as const)
  return { version, details: Object.fromEntries(bounded) }
}

/** Encodes the list of what a peer has tested as a compact string for announcements. Each statement in `coverageStatements` has one letter. */
export function encodeCoverageAsLetters({ details }: RehearsalCoverage): string {
  return coverageStatements.map(each => (each.kind in details ? each.letter : '')).join('')
}

function describeReplay(replay: ReplayResult): Details {
  const { reads, sampled = reads, isOfEntries, entries = isOfEntries ? reads : 0 } = replay
  const details: Details = {}
  if (entries > 0) details.entries = `read ${entries} stored ${entries === 1 ? 'entry' : 'entries'} with the new code`
  const leftOut = describeKinds(
    replay.findings.filter(each => each.subject !== ''),
    'undecided',
    'inapplicable'
  )
  if (leftOut.length > 0) details.leftOut = `left out some routes (${joinTruncated(leftOut)})`
  const reason = findCauseOfEmptyReplay(replay) ?? (isOfEntries && reasonsForSkippingReplay.noQuery)
  if (reason === undefined) return { ...details, reads: `compared ${reads} of ${formatCount(sampled, 'recent read')}` }
  const [kind] = Object.entries(reasonsForSkippingReplay).find(([, words]) => words === reason) ?? []
  return kind === undefined
    ? { ...details, unreplayed: `replayed no recent read, because ${reason}` }
    : { ...details, [kind]: '' }
}

function describeCount(count: DataCount): Details {
  const { counted, findings } = count
  const details: Details = {}
  const uncounted = describeKinds(findings, 'undecided', 'inapplicable')
  if (Object.values(counted).some(Boolean)) {
    details.counted = `counted ${describeCountedData(count)}`
    if (uncounted.length > 0) details.gaps = `did not count all data (${joinTruncated(uncounted)})`
  } else if (uncounted.length > 0) details.uncounted = `counted no data (${joinTruncated(uncounted)})`
  const [losses, warnings] = [describeKinds(findings, 'failure'), describeKinds(findings, 'warning')]
  if (losses.length > 0) details.losses = `dropped data on purpose (${joinTruncated(losses)})`
  if (warnings.length > 0)
    details.warnings = `saw changes in the data that stop no release (${joinTruncated(warnings)})`
  return details
}

function describeKinds(findings: readonly Finding[], ...kinds: FindingKind[]): string[] {
  return findings.filter(each => kinds.includes(ruleOf(each).kind)).map(describeFinding)
}

function joinTruncated(clauses: readonly string[]): string {
  const more = clauses.length > shownMax ? [`and ${clauses.length - shownMax} more`] : []
  return [...clauses.slice(0, shownMax), ...more].join('; ')
}
