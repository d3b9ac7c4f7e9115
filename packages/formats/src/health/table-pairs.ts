// Pairs the tables before a migration with the tables after it, by their names. A table that has no partner may still have been renamed,
// which only its values can show (moved-values.ts).

import { isInGap, type DataInventory, type InventoryGap, type TableInventory } from './inventory.js'
import { backupPath } from './temporary-data.js'

/** A table with the name of its database. */
export interface Table extends TableInventory {
  readonly database: string
}

/** A table before and after the migration. A dropped table has no rows and columns afterwards, and a new table had none before. */
export interface TablePair {
  readonly old: Table
  readonly next: Table
}

/** Lists the tables that lie in none of the gaps. */
export function listTables({ databases }: DataInventory, gaps: readonly InventoryGap[]): Table[] {
  return databases
    .flatMap(({ name, tables }) => tables.map(table => ({ ...table, database: name })))
    .filter(table => !isInGap(`${table.database}/${table.name}`, gaps))
}

/**
 * Pairs all tables. A table keeps its partner if its name changes only in letter case, or if it moves to another database.
 * @param openFiles the files that the new release has held open
 */
export function pairTables(
  before: readonly Table[],
  after: readonly Table[],
  openFiles: readonly string[]
): TablePair[] {
  const pairs: TablePair[] = []
  const [olds, nexts] = [new Set(before), new Set(omitUnusedCopies(before, after, new Set(openFiles)))]
  const keys: Array<(table: Table) => string> = [
    ({ database, name }) => `${database}/${name}`,
    ({ database, name }) => `${database}/${name.toLowerCase()}`,
    ({ name }) => name.toLowerCase()
  ]
  for (const toKey of keys) {
    // If each tenant has a database, several tables have one name. They are paired by size.
    const namesakes = Map.groupBy([...olds].sort(bySize), toKey)
    for (const next of [...nexts].sort(bySize).reverse()) {
      const old = namesakes.get(toKey(next))?.pop()
      if (old === undefined) continue
      pairs.push({ old, next })
      olds.delete(old)
      nexts.delete(next)
    }
  }
  const toAbsent = (table: Table): Table => ({ ...table, rows: 0, declared: [], columns: [] })
  return [
    ...pairs,
    ...[...olds].map(old => ({ old, next: toAbsent(old) })),
    ...[...nexts].map(next => ({ old: toAbsent(next), next }))
  ]
}

/**
 * Leaves out the databases that hold the old data, but that the new release does not work with. These are a backup that it has made, and an
 * old database beside a new one with most of the same tables.
 */
function omitUnusedCopies(before: readonly Table[], after: readonly Table[], openFiles: ReadonlySet<string>): Table[] {
  const [olds, nexts] = [Map.groupBy(before, each => each.database), Map.groupBy(after, each => each.database)]
  const isBackup = (name: string): boolean => backupPath.test(name) && !openFiles.has(name)
  const added = [...nexts.keys()].filter(name => !olds.has(name))
  const unused = new Set([...olds.keys()].every(isBackup) ? [] : added.filter(isBackup))
  const created = added.filter(name => !unused.has(name)).map(name => new Set(nexts.get(name)?.map(it => it.name)))
  const bySchema = Map.groupBy(
    [...olds].filter(([name]) => !isBackup(name)),
    ([, tables]) => tables.map(each => each.name).join('/')
  )
  for (const alike of bySchema.values()) {
    const names = alike[0]?.[1].map(each => each.name) ?? []
    const substitutes = created.filter(tables => 2 * names.filter(name => tables.has(name)).length > names.length)
    // With fewer new databases than old ones, a new database is one more of a kind, such as that of a new tenant.
    if (substitutes.length < alike.length) continue
    for (const [name, tables] of alike) if (sumRows(nexts.get(name) ?? []) >= sumRows(tables)) unused.add(name)
  }
  return after.filter(each => !unused.has(each.database))
}

function bySize(a: Table, b: Table): number {
  const countCells = ({ columns }: Table): number => columns.reduce((total, each) => total + each.filled, 0)
  return a.rows - b.rows || countCells(a) - countCells(b)
}

/** Returns the number of all rows. */
export function sumRows(tables: ReadonlyArray<{ readonly rows: number }>): number {
  return tables.reduce((total, each) => total + each.rows, 0)
}
