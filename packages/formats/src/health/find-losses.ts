// Compares the data before and after a migration (docs/concepts/health.md#the-count). Data that the new release lacks is lost, however
// little it is. lost-rows.ts and lost-files.ts find out whether it has only moved.

import {
  createLossFinding,
  isDeclaredLoss,
  toDisplayName,
  type DataCount,
  type DataCountRequest,
  type DataLoss
} from './data-count.js'
import { limitFindings } from './finding-limits.js'
import { isInGap, type DataInventory } from './inventory.js'
import { describeUnmatchedDeclarations } from './loss-hints.js'
import { findLostFiles } from './lost-files.js'
import { findLostRows } from './lost-rows.js'
import { listTables, pairTables, sumRows, type Table } from './table-pairs.js'
import { describeUncountedData } from './uncounted-data.js'

/** Compares the data before a migration with the data after it. The findings have the order and the limit of `limitFindings`. */
export function compareInventories(
  before: DataInventory,
  after: DataInventory,
  { declared }: DataCountRequest
): DataCount {
  const gaps = [...before.gaps, ...after.gaps]
  const isDeclared = (name: string): boolean => isDeclaredLoss(declared, toDisplayName(name))
  const [tables, nextTables] = [listTables(before, gaps), listTables(after, gaps)]
  // A declared table comes last, so that its rows use up no move that explains another table's loss.
  const pairs = pairTables(tables, nextTables, after.openFiles ?? []).sort(
    (a, b) => Number(isDeclared(a.old.name)) - Number(isDeclared(b.old.name))
  )
  const losses = mergeByName([
    ...findLostRows(pairs),
    ...findLostDeclaredRows(tables, nextTables),
    ...findLostFiles(before, after, gaps, isDeclared)
  ])
  const unmatched = describeUnmatchedDeclarations(declared, tables)
  const addUnmatched = (loss: DataLoss): DataLoss =>
    unmatched === undefined || loss.kind !== 'rows' || isDeclared(loss.name)
      ? loss
      : { ...loss, hint: `${unmatched} ${loss.hint ?? ''}`.trim() }
  const findings = [...describeUncountedData(before, after), ...losses.map(addUnmatched).map(createLossFinding)]
  const files = [...before.folders].reduce((total, [path, each]) => total + (isInGap(path, gaps) ? 0 : each), 0)
  return {
    counted: { tables: tables.length, rows: sumRows(tables), files },
    findings: limitFindings(findings, declared)
  }
}

/** Reports the declared rows that are gone, under the name of their declaration. */
function findLostDeclaredRows(before: readonly Table[], after: readonly Table[]): DataLoss[] {
  const group = (tables: readonly Table[]) =>
    Map.groupBy(
      tables.flatMap(each => each.declared ?? []),
      each => each.name
    )
  const left = group(after)
  return [...group(before)]
    .map(([name, all]): DataLoss => ({
      kind: 'rows',
      name,
      before: sumRows(all),
      after: sumRows(left.get(name) ?? [])
    }))
    .filter(each => each.after < each.before)
}

/** Merges the losses of tables that have the same name in several databases. */
function mergeByName(losses: readonly DataLoss[]): DataLoss[] {
  const merged = new Map<string, DataLoss>()
  for (const loss of losses) {
    const name = toDisplayName(loss.name)
    const key = `${loss.kind} ${loss.isTemporary === true} ${loss.replacedBy === undefined} ${name}`
    const { before = 0, after = 0 } = merged.get(key) ?? {}
    // A hint describes the rows of one database, so it does not fit a sum.
    const hint = before === 0 ? loss.hint : undefined
    merged.set(key, { ...loss, name, before: before + loss.before, after: after + loss.after, hint })
  }
  return [...merged.values()]
}
