// Builds the hint of a finding about lost rows: the `--drops` option that would match those rows. Only the local operator sees it.
// A hint quotes stored values, so it must not leave the peer (R23).

import { profileLimits } from './column-profile.js'
import { formatDeclaredRows, listDeclaredRows } from './declared-rows.js'
import type { ColumnInventory, TableInventory } from './inventory.js'

/** Fewer rows with one prefix are no pattern, and their prefix could be a private value. */
const rowsPerPrefixMin = 3
const prefixesMax = 3
const unmatchedMax = 3

/**
 * Describes the prefixes that all lost rows of a table share, with the narrowest option that declares them. Returns undefined
 * unless that option would let the release pass, and would still protect some rows.
 */
export function describeLostRows(old: TableInventory, next: TableInventory): string | undefined {
  if (old.rows > profileLimits.cells) return undefined
  const lost = old.rows - next.rows
  const [best] = old.columns
    .map(column => findShrunkPrefixes(column, next))
    .filter(({ covered, gone }) => gone > 0 && gone === lost && covered < old.rows)
    .sort((a, b) => a.covered - b.covered || a.prefixes.length - b.prefixes.length)
  if (best === undefined) return undefined
  const { column, prefixes, covered } = best
  const names = prefixes.map(prefix => formatDeclaredRows({ table: old.name, column, prefix })).join()
  // The service chooses the names of its tables and columns, and the operator may paste the option into a shell.
  if (!/^[\w.]+$/.test(`${old.name}.${column}`)) return undefined
  return (
    `In all ${lost} lost rows of ${old.name}, ${column} begins with ${prefixes.join(' or ')}. ` +
    `If the ${covered} rows of that kind may go, release again with --drops '${names}'.`
  )
}

/** Names the declarations of rows that match no row in `tables`. Returns undefined if there are none. */
export function describeUnmatchedDeclarations(
  declared: readonly string[],
  tables: readonly TableInventory[]
): string | undefined {
  const matched = new Set(
    tables.flatMap(table => table.declared ?? []).flatMap(each => (each.rows > 0 ? each.name : []))
  )
  const names = listDeclaredRows(declared)
    .map(formatDeclaredRows)
    .filter(name => !matched.has(name))
  if (names.length === 0) return undefined
  return `No row at this peer matches ${names.slice(0, unmatchedMax).join(' or ')}. Check the spelling of the table, the column and the prefix.`
}

/** Finds the prefixes of a column that have lost the most rows. `covered` is the number of their rows before, and `gone` their loss. */
function findShrunkPrefixes({ name, profile }: ColumnInventory, next: TableInventory) {
  const after = next.columns.find(each => each.name === name)?.profile
  const left = new Map(after?.prefixes)
  // If the list is full, a prefix that it lacks may still have as many rows as its last entry.
  const unlistedMax = after?.prefixes[profileLimits.prefixes - 1]?.[1] ?? 0
  const shrunk = (after === undefined ? [] : (profile?.prefixes ?? []))
    .map(([prefix, covered]) => ({ prefix, covered, gone: covered - (left.get(prefix) ?? 0) }))
    .filter(each => each.gone >= rowsPerPrefixMin && each.covered > unlistedMax)
    .sort((a, b) => b.gone - a.gone)
    .slice(0, prefixesMax)
  const sum = (field: 'covered' | 'gone'): number => shrunk.reduce((total, each) => total + each[field], 0)
  return { column: name, prefixes: shrunk.map(each => each.prefix), covered: sum('covered'), gone: sum('gone') }
}
