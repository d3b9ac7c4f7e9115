// Formats the results of a rehearsal (its replay of requests and its count of data) for `instar status` and `instar peer rehearse`.

import { describeCounted, describeLeftOut, describeLoss, plural, type DataCount, type Replay } from '@instar/core'

const findingsMax = 10

/** Formats the result of replaying recent reads against both releases: one line that begins with `label`, and then one line for each difference. */
export function replayLines(label: string, replay: Replay): string[] {
  const { reads, sampled = reads, skipped, differences, isAccepted, isOfEntries } = replay
  const { entries = isOfEntries ? reads : 0, leftOut = [] } = replay
  const gaps = leftOut.map(each => `${' '.repeat(label.length)}left out: ${describeLeftOut(each)}`)
  const stored = `${entries} stored ${entries === 1 ? 'entry' : 'entries'}`
  const none = entries > 0 ? `${stored} showed no difference, but no query` : 'nothing'
  if (skipped !== undefined) return [`${label}${none} was replayed, because ${skipped}`, ...gaps]
  const found = differences.length === 0 ? 'no difference' : `${plural(differences.length, 'difference')}:`
  const mark = isAccepted ? ' (caught, and accepted)' : ' (caught)'
  const lines = differences.slice(0, findingsMax).map(each => `${each.route} ${each.words}${each.isCaught ? mark : ''}`)
  if (differences.length > findingsMax) lines.push(`and ${differences.length - findingsMax} more (--json)`)
  const subject = isOfEntries
    ? stored
    : `${reads} of ${plural(sampled, 'recent read')}${entries > 0 ? ` and ${stored}` : ''}`
  return [`${label}${subject} showed ${found}`, ...lines.map(line => ' '.repeat(label.length) + line), ...gaps]
}

const lossMarks = { authors: 'declared by the authors', operator: 'approved' }

/**
 * Formats the result of counting the data before and after a migration. The first line begins with `label`. One line follows for each loss,
 * and for each part that was not counted.
 */
export function countLines(label: string, count: DataCount): string[] {
  const { losses, gaps } = count
  const lines = losses
    .slice(0, findingsMax)
    .map(each => `${describeLoss(each)} (${each.acceptedBy === undefined ? 'caught' : lossMarks[each.acceptedBy]})`)
  if (losses.length > findingsMax) lines.push(`and ${losses.length - findingsMax} more (--json)`)
  const found = losses.length === 0 ? 'no loss' : `${losses.length} ${losses.length === 1 ? 'loss' : 'losses'}:`
  const hasResult = losses.length > 0 || Object.values(count.counted).some(Boolean)
  const result = hasResult ? [`counted ${describeCounted(count)}, and found ${found}`] : []
  const [first = 'there was no data to count', ...rest] = [...result, ...lines, ...gaps]
  return [label + first, ...rest.map(line => ' '.repeat(label.length) + line)]
}
