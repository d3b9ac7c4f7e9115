// A migration can convert a column into a new one, such as prices into cents. No hash survives that. But a conversion keeps the column's
// *shape*: the rows that had different values still differ. So a column counts as converted if new columns of that shape take its place.
// The count cannot see whether the new values are right, just as it cannot for a conversion in place. It reports the replacement.

import { profileLimits } from './column-profile.js'
import type { ColumnInventory } from './inventory.js'
import type { Values } from './moved-values.js'

/**
 * Finds the new columns into which a column may have been converted, split or packed. Returns an empty list if they cannot hold its values.
 * @param siblings all unexplained losses of the table, including `loss`
 * @param gains the unexplained gains of the tables that have the rows of `loss`
 */
export function findConvertedColumns(loss: Values, siblings: readonly Values[], gains: readonly Values[]): Values[] {
  const { profile } = loss.column
  if (profile === undefined) return []
  // The shape of a large column is an estimate.
  const slack = loss.column.filled > profileLimits.cells ? 1.25 : 1
  const countLost = (each: Values): number => countUnusualCells(each, each.table.old.rows)
  const countGained = (each: Values): number => countUnusualCells(each, each.table.next.rows)
  const [needed, available] = [countLost(loss), sum(siblings.map(countLost))]
  if (needed === 0) return gains.filter(each => each.cells === loss.cells && countGained(each) <= available).slice(0, 1)
  // A conversion cannot add variety. So skip a new column that varies in more cells than all lost columns together.
  const parts = gains.filter(each => countGained(each) > 0 && countGained(each) <= slack * available)
  const combinations = parts.reduce((product, each) => product * countStates(each.column, each.table.next.rows), 1)
  const states = Math.min(countStates(loss.column, loss.table.old.rows), loss.cells + 1)
  return slack * sum(parts.map(countGained)) >= needed && slack * combinations >= states ? parts : []
}

/**
 * Finds the columns of a child table into which a column may have been converted, such as a list into one row for each item. The child
 * table must have gained rows for exactly as many parents as have lost a value.
 * @param gains all gains of one table
 */
export function findConvertedRows(loss: Values, gains: readonly Values[]): Values[] {
  const parent = loss.table.next.name
  const singular = parent.toLowerCase().replace(/^.*\.|(ies|es|s)$/g, '')
  const owners = [loss.cells, countUnusualCells(loss, loss.table.old.rows)]
  const reference = gains.find(({ table, column: { name, filled, profile }, cells }) => {
    // Many schemas declare no foreign keys, and name such a column after the parent table.
    const isLinked = table.next.parents.includes(parent) || (singular !== '' && name.toLowerCase().startsWith(singular))
    if (!isLinked || profile === undefined) return false
    return filled > profile.cells || filled > cells ? cells >= Math.min(...owners) : owners.includes(profile.distinct)
  })
  if (reference === undefined) return []
  return gains.filter(
    ({ column, open, cells }) =>
      column !== reference.column && open === cells && !isRowNumber(column) && (column.varies || !loss.column.varies)
  )
}

function isRowNumber({ name, isKey, profile }: ColumnInventory): boolean {
  return name.toLowerCase() === 'id' || (isKey === true && profile?.distinct === profile?.cells)
}

/** Counts the cells that differ from the most frequent state of their column. An empty cell is one such state. */
function countUnusualCells({ column: { filled, profile }, cells }: Values, rows: number): number {
  const commonest = profile === undefined ? filled : Math.round((filled * profile.commonest) / profile.cells)
  return Math.min(cells, rows - Math.max(rows - filled, commonest))
}

function countStates({ filled, profile }: ColumnInventory, rows: number): number {
  return (profile?.distinct ?? 0) + (filled < rows ? 1 : 0)
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0)
}
