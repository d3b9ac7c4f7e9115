import { plural, type Replay } from '@instar/core'

const differencesMax = 10

/** Describes a replay: one line that begins with `label`, and below it one line for each difference. */
export function replayLines(
  label: string,
  { reads, sampled = reads, skipped, differences, isAccepted }: Replay
): string[] {
  if (skipped !== undefined) return [`${label}nothing was replayed, because ${skipped}`]
  const found = differences.length === 0 ? 'no difference' : `${plural(differences.length, 'difference')}:`
  const mark = isAccepted ? ' (caught, and accepted)' : ' (caught)'
  const lines = differences
    .slice(0, differencesMax)
    .map(each => `${each.route} ${each.words}${each.isCaught ? mark : ''}`)
  if (differences.length > differencesMax) lines.push(`and ${differences.length - differencesMax} more (--json)`)
  return [
    `${label}${reads} of ${plural(sampled, 'recent read')} showed ${found}`,
    ...lines.map(line => ' '.repeat(label.length) + line)
  ]
}
