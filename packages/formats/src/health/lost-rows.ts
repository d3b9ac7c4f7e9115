// Finds lost rows and cells. Each row and each filled cell that a table lacks after the migration is lost, unless one of these explains it:
//
// 1. It has moved: another column has gained its value (moved-values.ts). Rows have moved if the values that identify them have.
// 2. It was a copy: another column already had all values of its column, as after an earlier release has copied them.
// 3. It was converted into new columns (converted-values.ts).
//
// A gained cell explains only one moved cell. So a move that drops a single row is a loss, although the sample misses that row.

import { findConvertedColumns, findConvertedRows } from './converted-values.js'
import type { DataLoss } from './data-count.js'
import type { ColumnInventory } from './inventory.js'
import { describeLostRows } from './loss-hints.js'
import {
  areEqual,
  contains,
  createHolderSearch,
  isDistinctive,
  isNumbering,
  measureSharedValues,
  subtractValues,
  ValueIndex,
  type Values
} from './moved-values.js'
import type { Table, TablePair } from './table-pairs.js'
import { backupPath, isBookkeepingTable, isTemporaryColumn, nameSuggestsTemporaryData } from './temporary-data.js'

/** The values that one column has lost. If the column is reset to one value, these are all its values. */
interface Loss extends Values {
  readonly next: ColumnInventory | undefined
  readonly isReset: boolean
}

/** A table that has lost rows or cells. */
interface Source {
  readonly table: TablePair
  readonly losses: readonly Loss[]
  /** The number of missing rows that no move has explained. */
  lostRows: number
  /** The other tables that have received its rows. */
  targets: readonly TablePair[]
}

/** The state after the migration. */
interface Outcome {
  readonly gainsByTable: ReadonlyMap<TablePair, readonly Values[]>
  /** Lists the columns that have all these values, whether gained or not. */
  readonly listCopies: (values: Values) => Values[]
}

/** A column with fewer cells can become uniform by chance. */
const resetCellsMin = 10

/** Lists the losses of all tables. If two tables have lost the same values, a move explains the loss of the earlier one. */
export function findLostRows(tables: readonly TablePair[]): DataLoss[] {
  const sources = tables
    .map((table): Source => {
      const lostRows = Math.max(0, table.old.rows - table.next.rows)
      return { table, losses: listLosses(table), lostRows, targets: [] }
    })
    .filter(each => each.lostRows > 0 || each.losses.length > 0)
  if (sources.length === 0) return []
  const gains = tables.flatMap(listGains)
  const losses = sources.flatMap(each => each.losses)
  const findHolders = createHolderSearch(losses, gains)
  const holders = new Map(losses.map(each => [each, findHolders(each)]))
  const gainsByTable = Map.groupBy(gains, each => each.table)
  // Complete moves come first, so that the table which has really lost rows is the one that falls short.
  const isComplete = (source: Source): boolean =>
    source.losses.some(loss => isDistinctive(loss.column) && holders.get(loss)?.some(each => contains(each, loss)))
  const { true: complete = [], false: others = [] } = Object.groupBy(sources, each => `${isComplete(each)}`)
  for (const source of [...complete, ...others]) followMoves(source, holders, gainsByTable)
  let index: ValueIndex | undefined
  const listCopies = (values: Values): Values[] =>
    (index ??= new ValueIndex(
      tables.filter(({ next }) => !isBackup(next) && !isTemporaryTable(next)).flatMap(listValues)
    )).listContaining(values)
  const lasting = new Set(tables.flatMap(({ old }) => (isBackup(old) ? [] : old.name)))
  return sources.flatMap(source => {
    const { old } = source.table
    const isTemporary = isTemporaryTable(old) || (isBackup(old) && lasting.has(old.name))
    return describeSource(source, { gainsByTable, listCopies }).map(each =>
      isTemporary ? { ...each, isTemporary } : each
    )
  })
}

function listLosses(table: TablePair): Loss[] {
  const { old, next } = table
  // The cells of a table that was counted without its columns are unknown.
  if (next.rows > 0 && next.columns.length === 0) return []
  const findNext = createColumnLookup(next)
  return old.columns
    .map((column): Loss => {
      const after = findNext(column)
      const isReset = after !== undefined && isResetToOneValue(column, after)
      return { ...subtractValues(table, column, isReset ? undefined : after), next: after, isReset }
    })
    .filter(each => each.cells > 0)
}

function listGains(table: TablePair): Values[] {
  const findOld = createColumnLookup(table.old)
  return table.next.columns.flatMap(column => {
    const old = findOld(column)
    // A column that was uniform held only a default, which the moved values have replaced.
    const isFilledIn = old !== undefined && !old.varies && column.varies && column.filled === old.filled
    if (isFilledIn) return subtractValues(table, column)
    return column.filled > (old?.filled ?? 0) ? subtractValues(table, column, old) : []
  })
}

function listValues(table: TablePair): Values[] {
  return table.next.columns.flatMap(column => (column.filled > 0 ? subtractValues(table, column) : []))
}

function createColumnLookup({ columns }: Table): (column: ColumnInventory) => ColumnInventory | undefined {
  const exact = new Map(columns.map(each => [each.name, each]))
  const folded = new Map(columns.map(each => [each.name.toLowerCase(), each]))
  return ({ name }) => exact.get(name) ?? folded.get(name.toLowerCase())
}

/** Whether different values were overwritten with one. They were not if the missing cells account for all values but the commonest. */
function isResetToOneValue({ filled, varies, profile }: ColumnInventory, next: ColumnInventory): boolean {
  if (filled < resetCellsMin || !varies || next.varies || next.filled === 0) return false
  const others = profile === undefined ? 0 : profile.cells - profile.commonest
  return filled - next.filled < Math.max(1, others)
}

/** Subtracts the rows and cells that have moved from the losses of a table. */
function followMoves(
  source: Source,
  holders: ReadonlyMap<Values, readonly Values[]>,
  gainsByTable: Outcome['gainsByTable']
): void {
  const { table, losses, lostRows } = source
  const listHolders = (loss: Values): Values[] => holders.get(loss)?.filter(each => each.open > 0) ?? []
  const witness = lostRows === 0 ? undefined : findWitness(losses, listHolders)
  if (witness !== undefined) {
    const { loss } = witness
    // A migration may correct values while it fills a new table. But a table that had rows may also grow for other reasons.
    const isNew = witness.holders.every(each => each.table.old.columns.length === 0)
    const share = isNew ? 1 : witness.share
    source.targets = [...new Set(claim(loss, witness.holders, Math.round(share * loss.cells)).map(each => each.table))]
    source.lostRows = Math.min(lostRows, loss.open)
  }
  const homes = new Set([table, ...source.targets])
  for (const loss of losses.filter(each => each !== witness?.loss)) {
    // The cells of lost rows have not moved, even if another table has gained the same values.
    if (witness === undefined && loss.cells <= lostRows) continue
    const { true: near = [], false: far = [] } = Object.groupBy(listHolders(loss), each => `${homes.has(each.table)}`)
    const found = [...near, ...far]
    if (found.length > 0) claim(loss, found, Math.round(measureMovedShare(loss, found) * loss.cells))
    // In the new place of its rows, a column may have other values under its old name, as after a conversion in place.
    const namesakes = source.targets
      .flatMap(each => gainsByTable.get(each) ?? [])
      .filter(({ column }) => column.name.toLowerCase() === loss.column.name.toLowerCase())
      .filter(({ column }) => !isResetToOneValue(loss.column, column))
    claim(loss, namesakes, loss.open)
  }
}

/** Finds the column that shows where the missing rows of a table have gone, with the gains that hold its values. */
function findWitness(losses: readonly Loss[], listHolders: (loss: Values) => Values[]) {
  const found = losses
    .map(loss => ({ loss, holders: listHolders(loss) }))
    .filter(each => each.holders.length > 0)
    .map(each => ({ ...each, share: measureMovedShare(each.loss, each.holders) }))
    .sort((a, b) => b.share * b.loss.cells - a.share * a.loss.cells)
  const identifying = found.find(
    ({ loss, holders }) => isDistinctive(loss.column) || (hasPattern(loss) && holders.some(it => areEqual(it, loss)))
  )
  if (identifying !== undefined) return identifying
  // Plain numbers identify rows only together. So one table must have gained all columns, or most of those that vary.
  const varying = losses.filter(each => each.column.varies).length
  const byTable = Map.groupBy(
    found.flatMap(({ loss, holders }) => [...new Set(holders.map(each => each.table))].map(table => ({ loss, table }))),
    each => each.table
  )
  const isTarget = ({ table }: Values): boolean => {
    const arrived = byTable.get(table) ?? []
    const telling = arrived.filter(each => each.loss.column.varies).length
    return arrived.length === losses.length || (telling >= 2 && 2 * telling > varying)
  }
  return found.map(each => ({ ...each, holders: each.holders.filter(isTarget) })).find(each => each.holders.length > 0)
}

/** Whether plain values repeat unevenly, as the references to a parent table do. Another table does not have that pattern by chance. */
function hasPattern({ column: { profile } }: Values): boolean {
  return profile !== undefined && profile.distinct >= 10 && profile.distinct < profile.cells
}

/** Returns the share of a loss that its holders have. A holder without a common sample was found by its checksum, and has all of it. */
function measureMovedShare(loss: Values, holders: readonly Values[]): number {
  return holders.some(each => areEqual(each, loss)) ? 1 : measureSharedValues(loss, holders) || 1
}

/** Explains up to `cells` lost cells with gained ones, and returns the gains that it has used. */
function claim(loss: Values, gains: readonly Values[], cells: number): Values[] {
  const goal = Math.max(0, loss.open - cells)
  return gains.filter(gain => {
    const taken = Math.min(gain.open, loss.open - goal)
    gain.open -= taken
    loss.open -= taken
    return taken > 0
  })
}

/** Reports what no move has explained. */
function describeSource(source: Source, outcome: Outcome): DataLoss[] {
  const { table, losses, lostRows } = source
  const { old, next } = table
  const copy = lostRows > 0 && next.columns.length === 0 ? findCopyOfTable(losses, outcome) : undefined
  if (copy !== undefined)
    return [{ kind: 'rows', name: old.name, before: old.rows, after: 0, replacedBy: [copy.next.name] }]
  const hint = source.targets.length === 0 ? describeLostRows(old, next) : undefined
  const ofRows: DataLoss[] =
    lostRows === 0 ? [] : [{ kind: 'rows', name: old.name, before: old.rows, after: old.rows - lostRows, hint }]
  const unexplained = losses.filter(each => each.open > lostRows && !isKeyOfMovedRows(each, source))
  const ofCells = unexplained.map((loss): DataLoss => {
    const { name, filled } = loss.column
    const successors = findSuccessors(loss, unexplained, source, outcome)
    return {
      kind: loss.isReset ? 'variety' : 'cells',
      name: `${old.name}.${name}`,
      before: filled,
      after: loss.isReset ? (loss.next?.filled ?? 0) : filled - loss.open,
      isTemporary: isTemporaryColumn(name),
      ...(successors.length > 0 && { replacedBy: successors.map(it => `${it.table.next.name}.${it.column.name}`) })
    }
  })
  return [...ofRows, ...ofCells]
}

/** Whether a column has only linked rows that have moved. Their new table has its own keys. */
function isKeyOfMovedRows(loss: Loss, { targets }: Source): boolean {
  const { name, isKey, profile } = loss.column
  if (targets.length === 0 || profile === undefined || profile.distinct < profile.cells) return false
  const isSurrogate = isNumbering(loss.column) || /id$/i.test(name)
  if (isSurrogate && (isKey === true || name.toLowerCase() === 'id')) return true
  // If two tables are joined into one, the column that linked them repeats a column of the other table.
  return targets.some(table => table.old.rows > 0 && listValues(table).some(each => contains(each, loss)))
}

/** Finds a table that has all values of a dropped table. */
function findCopyOfTable(losses: readonly Loss[], { listCopies }: Outcome): TablePair | undefined {
  const distinctive = losses.find(each => isDistinctive(each.column) && each.column.isKey !== true)
  return (distinctive === undefined ? [] : listCopies(distinctive))
    .map(each => each.table)
    .find(table => {
      const columns = listValues(table)
      return losses.every(loss => loss.column.isKey === true || columns.some(each => contains(each, loss)))
    })
}

/** Finds the columns that hold a copy or a conversion of the lost values. */
function findSuccessors(loss: Loss, siblings: readonly Loss[], source: Source, outcome: Outcome): Values[] {
  const homes = [source.table, ...source.targets]
  // A key of another table has the values to which a column refers, but not the references.
  const isCopy = (other: Values): boolean =>
    homes.includes(other.table) && areEqual(other, loss)
      ? loss.column.varies || isDistinctive(loss.column)
      : isDistinctive(loss.column) && other.column.isKey !== true
  const copy = loss.cells === loss.column.filled ? outcome.listCopies(loss).find(isCopy) : undefined
  if (copy !== undefined) return [copy]
  const fresh = homes.flatMap(each => outcome.gainsByTable.get(each) ?? []).filter(each => each.open === each.cells)
  // A column of which most values have moved unchanged was not converted. But a lookup table holds each value only once.
  if (2 * loss.open < loss.cells) return fresh.filter(each => repeatsLike(each, loss))
  const columns = findConvertedColumns(
    loss,
    siblings,
    fresh.filter(each => isBeyondNewRows(each, source))
  )
  if (columns.length > 0) return columns
  for (const [table, gains] of outcome.gainsByTable) {
    const rows = homes.includes(table) ? [] : findConvertedRows(loss, gains)
    if (rows.length > 0) return rows
  }
  return []
}

/** Whether a new column repeats its values exactly as a lost one did, as the references to a lookup table do. */
function repeatsLike(gain: Values, loss: Values): boolean {
  const [one, other] = [gain.column.profile, loss.column.profile]
  if (one === undefined || other === undefined || gain.cells !== loss.cells) return false
  return other.distinct < other.cells && one.distinct === other.distinct && one.commonest === other.commonest
}

/** Whether a gain is more than the cells of the rows that a table has added to its own. */
function isBeyondNewRows({ table, cells }: Values, source: Source): boolean {
  return table !== source.table || cells > table.next.rows - table.old.rows
}

function isTemporaryTable({ database, name, isPermanent }: Table): boolean {
  return isPermanent !== true && (nameSuggestsTemporaryData(`${database}/${name}`) || isBookkeepingTable(name))
}

function isBackup({ database }: Table): boolean {
  return backupPath.test(database)
}
