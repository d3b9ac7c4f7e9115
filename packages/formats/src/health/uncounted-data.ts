// Turns the parts that a count has left out into findings. No such part passes silently.

import { toDisplayName } from './data-count.js'
import { createUntestedFinding, type Finding } from './findings.js'
import { isInGap, type DataInventory, type InventoryGap } from './inventory.js'
import { listTables } from './table-pairs.js'
import { nameSuggestsTemporaryData } from './temporary-data.js'

/**
 * Returns one finding for each part that was not compared. Data that only the old release has left readable is lost. A part that could not
 * be read before the migration stops nothing, whatever the later count says, so a broken release never blocks its repair.
 */
export function describeUncountedData(before: DataInventory, after: DataInventory): Finding[] {
  const excused = before.gaps.filter(each => each.kind !== 'undecided')
  const later = after.gaps.filter(each => !isInGap(each.name, excused))
  const filled =
    later.length === 0
      ? []
      : [
          ...listTables(before, []).flatMap(({ database, name, rows }) =>
            rows > 0 ? [`${database}/${name}`, `${database}/${name}.*`] : []
          ),
          ...[...before.folders].flatMap(([path, files]) => (files > 0 ? path : []))
        ]
  const describeLater = (gap: InventoryGap): Finding => {
    if (gap.kind !== 'unreadable' || !filled.some(path => isInGap(path, [gap]))) return describeGap(gap)
    const check = nameSuggestsTemporaryData(gap.name) ? 'temporaryData' : 'unreadable'
    return { check, subject: toDisplayName(gap.name), result: `readable before, but not after, because ${gap.cause}` }
  }
  const findings = [...before.gaps.map(describeGap), ...later.map(describeLater)]
  return [...new Map(findings.map(each => [`${each.check} ${each.subject}`, each])).values()]
}

function describeGap({ kind, name, cause, remedy }: InventoryGap): Finding {
  return createUntestedFinding(
    'count',
    kind === 'undecided' ? kind : 'inapplicable',
    toDisplayName(name),
    cause,
    remedy
  )
}
