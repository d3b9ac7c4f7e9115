// Formats the results of a rehearsal (its replay of requests and its count of data) for `instar status` and `instar peer rehearse`.

import { describeOmittedRoutes, type ReplayResult } from '@instar/core'
import {
  describeCountedData,
  describeFinding,
  formatCount,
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

/** Returns one line for each finding, and one for its hint. A finding that can stop a release is marked as caught or as accepted. */
export function formatFindings(findings: readonly Finding[]): string[] {
  const lines = findings.slice(0, findingsMax).flatMap(each => {
    const mark = each.acceptedBy === undefined ? 'caught' : acceptanceLabels[each.acceptedBy]
    const line = `${describeFinding(each)}${ruleOf(each).stops ? ` (${mark})` : ''}`
    return each.hint === undefined ? [line] : [line, `  ${each.hint}`]
  })
  return findings.length > findingsMax ? [...lines, `and ${findings.length - findingsMax} more (--json)`] : lines
}

/** Formats the result of replaying recent reads against both releases: one line that begins with `label`, and then one line for each difference. */
export function formatReplayResult(label: string, replay: ReplayResult): string[] {
  const { reads, sampled = reads, skipped, findings, isOfEntries } = replay
  const { entries = isOfEntries ? reads : 0, leftOut = [] } = replay
  const gaps = leftOut.map(each => `${' '.repeat(label.length)}left out: ${describeOmittedRoutes(each)}`)
  const stored = `${entries} stored ${entries === 1 ? 'entry' : 'entries'}`
  const none = entries > 0 ? `${stored} showed no difference, but no query` : 'nothing'
  if (skipped !== undefined) return [`${label}${none} was replayed, because ${skipped}`, ...gaps]
  const found = findings.length === 0 ? 'no difference' : `${formatCount(findings.length, 'difference')}:`
  const lines = formatFindings(findings)
  const subject = isOfEntries
    ? stored
    : `${reads} of ${formatCount(sampled, 'recent read')}${entries > 0 ? ` and ${stored}` : ''}`
  return [`${label}${subject} showed ${found}`, ...lines.map(line => ' '.repeat(label.length) + line), ...gaps]
}

/**
 * Formats the result of counting the data before and after a migration. The first line begins with `label`. One line follows for each loss,
 * and for each part that was not counted. There are no lines if there was nothing to count.
 */
export function formatDataCountResult(label: string, count: DataCount): string[] {
  const { findings, gaps } = count
  const losses = findings.filter(each => ruleOf(each).stops).length
  const lost = losses === 0 ? 'no loss' : `${losses} ${losses === 1 ? 'loss' : 'losses'}`
  const others = findings.length > losses ? ` and ${formatCount(findings.length - losses, 'warning')}` : ''
  const found = findings.length === 0 ? lost : `${lost}${others}:`
  const hasResult = findings.length > 0 || Object.values(count.counted).some(Boolean)
  const result = hasResult ? [`counted ${describeCountedData(count)}, and found ${found}`] : []
  return [...result, ...formatFindings(findings), ...gaps].map(
    (line, i) => (i === 0 ? label : ' '.repeat(label.length)) + line
  )
}
