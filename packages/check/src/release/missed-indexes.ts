import { formatNameList } from '@instar/formats'
import type { CheckGap } from '../coverage/gaps.js'
import type { CheckedHarm } from './checked-harm.js'

/** The data that new queries read, and that lacks the calls from before the upgrade. */
interface MissedData {
  /** One for each hand-made index. */
  readonly harms: readonly CheckedHarm[]
  /** The names of the data that no upgrade could fill. */
  readonly logs: readonly string[]
}

/** Judges the gaps of all histories. Data is a log if any history has shown that. */
export function judgeMissedData(gaps: readonly CheckGap[]): MissedData {
  const [harms, logs]: [CheckedHarm[], string[]] = [[], []]
  for (const [name, same] of Map.groupBy(gaps, each => each.data?.name)) {
    if (name === undefined) continue
    if (same.some(each => each.data?.isLog)) logs.push(name)
    else harms.push(toHarm(name, [...new Set(same.map(each => each.subject.replace(/^v\d+\./, '')))]))
  }
  return { harms, logs }
}

function toHarm(name: string, queries: readonly string[]): CheckedHarm {
  const subject = `${queries.length === 1 ? 'query' : 'queries'} ${formatNameList(queries)}`
  return {
    kind: 'index',
    subject: name,
    text: `The new ${subject} will miss the records from before the upgrade, because only the new class writes '${name}'.`,
    remedy: [
      `Declare that index in a collection, which peers build from the stored entries. Or fill '${name}' in a transform.`
    ]
  }
}
