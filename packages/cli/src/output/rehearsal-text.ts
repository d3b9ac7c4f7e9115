// Formats the results of a rehearsal (its replay of requests and its count of data) for `instar status` and `instar peer rehearse`.

import {
  describeCountedData,
  describeDataLoss,
  describeOmittedRoutes,
  formatCount,
  type DataCount,
  type ReplayResult
} from '@instar/core'

const findingsMax = 10

/** Formats the result of replaying recent reads against both releases: one line that begins with `label`, and then one line for each difference. */
export function formatReplayResult(label: string, replay: ReplayResult): string[] {
  const { reads, sampled = reads, skipped, differences, isAccepted, isOfEntries } = replay
  const { entries = isOfEntries ? reads : 0, leftOut = [] } = replay
  const gaps = leftOut.map(each => `${' '.repeat(label.length)}left out: ${describeOmittedRoutes(each)}`)
  const stored = `${entries} stored ${entries === 1 ? 'entry' : 'entries'}`
  const none = entries > 0 ? `${stored} showed no difference, but no query` : 'nothing'
  if (skipped !== undefined) return [`${label}${none} was replayed, because ${skipped}`, ...gaps]
  const found = differences.length === 0 ? 'no difference' : `${formatCount(differences.length, 'difference')}:`
  const mark = isAccepted ? ' (caught, and accepted)' : ' (caught)'
  const lines = differences.slice(0, findingsMax).map(each => `${each.route} ${each.words}${each.isCaught ? mark : ''}`)
  if (differences.length > findingsMax) lines.push(`and ${differences.length - findingsMax} more (--json)`)
  const subject = isOfEntries
    ? stored
    : `${reads} of ${formatCount(sampled, 'recent read')}${entries > 0 ? ` and ${stored}` : ''}`
  return [`${label}${subject} showed ${found}`, ...lines.map(line => ' '.repeat(label.length) + line), ...gaps]
}

const lossAcceptanceLabels = { authors: 'declared by the authors', operator: 'approved' }

/**
 * Formats the result of counting the data before and after a migration. The first line begins with `label`. One line follows for each loss,
 * and for each part that was not counted. There are no lines if there was nothing to count.
 */
export function formatDataCountResult(label: string, count: DataCount): string[] {
  const { losses, gaps } = count
  const lines = losses
    .slice(0, findingsMax)
    .map(
      each =>
        `${describeDataLoss(each)} (${each.acceptedBy === undefined ? 'caught' : lossAcceptanceLabels[each.acceptedBy]})`
    )
  if (losses.length > findingsMax) lines.push(`and ${losses.length - findingsMax} more (--json)`)
  const found = losses.length === 0 ? 'no loss' : `${losses.length} ${losses.length === 1 ? 'loss' : 'losses'}:`
  const hasResult = losses.length > 0 || Object.values(count.counted).some(Boolean)
  const result = hasResult ? [`counted ${describeCountedData(count)}, and found ${found}`] : []
  return [...result, ...lines, ...gaps].map((line, i) => (i === 0 ? label : ' '.repeat(label.length)) + line)
}
