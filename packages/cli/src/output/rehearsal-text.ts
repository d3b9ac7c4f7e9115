// Formats the results of a rehearsal (its replay of requests and its count of data) for `instar status` and `instar peer rehearse`.

import { findCauseOfEmptyReplay, type ReplayResult } from '@instar/core'
import {
  describeCountedData,
  describeFinding,
  formatCount,
  isBlockingFinding,
  isUntestedFinding,
  ruleOf,
  type DataCount,
  type Finding
} from '@instar/formats'

const findingsMax = 10
const acceptanceLabels = {
  approval: 'approved',
  resume: 'accepted by a resume',
  declaration: 'declared by the authors'
}

/**
 * Returns one line for each finding, and one for its hint. A finding that can stop a release is marked as open or as accepted. No open
 * finding is left out, so that one answer can cover them all.
 */
export function formatFindings(findings: readonly Finding[]): string[] {
  const shown = findings.filter((each, i) => i < findingsMax || isBlockingFinding(each))
  const lines = shown.flatMap(each => {
    const open = isUntestedFinding(each) ? 'no verdict' : 'caught'
    const mark = each.acceptedBy === undefined ? open : acceptanceLabels[each.acceptedBy]
    const line = `${describeFinding(each)}${ruleOf(each).stops ? ` (${mark})` : ''}`
    return each.hint === undefined ? [line] : [line, `  ${each.hint}`]
  })
  return findings.length > shown.length ? [...lines, `and ${findings.length - shown.length} more (--json)`] : lines
}

/** Formats the result of replaying recent reads against both releases: one line that begins with `label`, and then one line for each finding. */
export function formatReplayResult(label: string, replay: ReplayResult): string[] {
  const { reads, sampled = reads, findings, isOfEntries, entries = isOfEntries ? reads : 0 } = replay
  const stored = `${entries} stored ${entries === 1 ? 'entry' : 'entries'}`
  const none = entries > 0 ? `${stored} showed no difference, but no query` : 'nothing'
  const cause = findCauseOfEmptyReplay(replay)
  const lines = formatFindings(findings.filter(each => each.subject !== '' || !isUntestedFinding(each)))
  if (cause !== undefined) return indent(label, [`${none} was replayed, because ${cause}`, ...lines])
  const differences = findings.filter(each => !isUntestedFinding(each)).length
  const found = differences === 0 ? 'no difference' : `${formatCount(differences, 'difference')}:`
  const subject = isOfEntries
    ? stored
    : `${reads} of ${formatCount(sampled, 'recent read')}${entries > 0 ? ` and ${stored}` : ''}`
  return indent(label, [`${subject} showed ${found}`, ...lines])
}

/**
 * Formats the result of counting the data before and after a migration. The first line begins with `label`. One line follows for each
 * finding. There are no lines if there was nothing to count.
 */
export function formatDataCountResult(label: string, count: DataCount): string[] {
  const { failure = [], warning = [] } = Object.groupBy(count.findings, each => ruleOf(each).kind)
  const lost = failure.length === 0 ? 'no loss' : `${failure.length} ${failure.length === 1 ? 'loss' : 'losses'}`
  const others = warning.length > 0 ? ` and ${formatCount(warning.length, 'warning')}` : ''
  const hasFound = failure.length + warning.length > 0
  const hasResult = hasFound || Object.values(count.counted).some(Boolean)
  const result = hasResult
    ? [`counted ${describeCountedData(count)}, and found ${lost}${others}${hasFound ? ':' : ''}`]
    : []
  return indent(label, [...result, ...formatFindings(count.findings)])
}

function indent(label: string, lines: readonly string[]): string[] {
  return lines.map((line, i) => (i === 0 ? label : ' '.repeat(label.length)) + line)
}
