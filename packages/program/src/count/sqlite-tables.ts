// Counts the rows and cells of a SQLite file. The service has written that file, so it is untrusted, and this code runs only in the
// sandboxed counter process. The queries need none of the program's collations, functions and extensions.

import { copyFileSync, lstatSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { ColumnProfiler, formatDeclaredRows, type DeclaredRows, type TableInventory } from '@instar/formats'
import { createTemporaryFolder } from '@instar/disk'
import { loadFileHeader } from './database-files.js'

/**
 * The size limit for a database with an interrupted transaction. Rolling that transaction back needs a copy of the file, which is stored in
 * memory.
 */
const copiedBytesMax = 128 * 1024 * 1024

/** A longer value is identified by its length, and by this many characters at each end. */
const valueEndLength = 128

/** The error for a database whose interrupted transaction is too large to roll back. */
export class TooLargeError extends Error {}

/** Opens a SQLite database that no process has open, and calls `work` with its committed content. Changes none of its files. */
export function withSqliteDatabase<T>(path: Buffer, work: (database: DatabaseSync) => T): T {
  const [journal, log] = [withSuffix(path, '-journal'), withSuffix(path, '-wal')]
  if (sizeOfFile(journal) === 0 || loadFileHeader(journal).startsWith('\0')) {
    const uri = `file:${path.toString('hex').replace(/../g, '%$&')}`
    return withConnection(`${uri}?mode=ro&${sizeOfFile(log) > 0 ? 'vfs=unix-none' : 'immutable=1'}`, work)
  }
  if (sizeOfFile(path) + sizeOfFile(journal) > copiedBytesMax) throw new TooLargeError()
  const folder = createTemporaryFolder('instar-count-')
  try {
    copyFileSync(path, join(folder, 'copy'))
    copyFileSync(journal, join(folder, 'copy-journal'))
    return withConnection(join(folder, 'copy'), work)
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/** Lists the tables that store rows themselves, each with its number of columns. */
export function listSqliteTables(database: DatabaseSync): Array<{ name: string; columns: number }> {
  const list = (sql: string): string[] => listNames(database, sql)
  // Find the virtual tables of extension modules that this SQLite lacks, so that their shadow (internal storage) tables can be skipped.
  // SQLite itself recognises shadow tables only for its built-in modules.
  const unknown = list(`SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage = 0
    AND sql NOT LIKE '%USING fts%' AND sql NOT LIKE '%USING rtree%'`)
  const names = list("SELECT name FROM pragma_table_list WHERE type = 'table' ORDER BY name").filter(
    name => !['sqlite', ...unknown].some(owner => name.startsWith(`${owner}_`))
  )
  return names.map(name => ({ name, columns: listColumns(database, name).length }))
}

/** How to count a table. */
export interface SqliteCountOptions {
  readonly declared: readonly DeclaredRows[]
  readonly sampleSize: number
  /** Is called for each row. */
  readonly onProgress: () => void
}

/**
 * Counts the rows of a table, and profiles its columns in the same scan. Generated columns are left out. The result has no columns if no
 * query can read the table.
 */
export function countSqliteTable(database: DatabaseSync, name: string, options: SqliteCountOptions): TableInventory {
  // A foreign key may spell its table in another letter case.
  const parentsQuery = `SELECT DISTINCT name FROM pragma_foreign_key_list(?) JOIN sqlite_schema ON name = "table" COLLATE NOCASE`
  const parents = listNames(database, parentsQuery, name)
  try {
    return { name, parents, ...scanTable(database, name, options) }
  } catch (thrown) {
    if (!/collation|no query solution/.test(String(thrown))) throw thrown
    // No query can read a WITHOUT ROWID table whose key has an unknown collation. So count the cells of its B-tree pages, each of which is one row.
    const rows = Number(database.prepare('SELECT sum(ncell) AS n FROM dbstat WHERE name = ?').get(name)?.['n'])
    return { name, parents, rows, columns: [] }
  }
}

function scanTable(database: DatabaseSync, table: string, { declared, sampleSize, onProgress }: SqliteCountOptions) {
  const scan = (values: string, condition: string): Iterable<Array<string | null>> => {
    const statement = database.prepare(`SELECT ${values} FROM ${quote(table)} NOT INDEXED WHERE ${condition}`)
    statement.setReturnArrays(true)
    return statement.iterate() as unknown as Iterable<Array<string | null>>
  }
  const { matches, isKept } = toRowConditions(database, table, declared)
  const names = listColumns(database, table)
  const profilers = names.map(() => new ColumnProfiler(sampleSize))
  let rows = 0
  for (const row of scan(names.map(toTextExpression).join(), isKept)) {
    rows++
    onProgress()
    for (let i = 0; i < row.length; i++) if (row[i]) profilers[i]?.add(row[i] as string)
  }
  const countMatches = (condition: string): number => {
    let count = 0
    for (const _ of scan('NULL', condition)) {
      count++
      onProgress()
    }
    return count
  }
  const keys = listNames(database, 'SELECT name FROM pragma_table_info(?) WHERE pk > 0', table)
  return {
    rows,
    columns: profilers.map((each, i) => ({
      name: names[i] ?? '',
      isKey: keys.includes(names[i] ?? ''),
      ...each.finish()
    })),
    declared: matches.map(({ name, condition }) => ({ name, rows: countMatches(condition) }))
  }
}

/** Returns the expression for a short text that identifies the value of a cell. The text is NULL or empty if the cell is not filled. */
function toTextExpression(column: string): string {
  const cell = quote(column)
  const shorten = (encode: string): string =>
    `iif(octet_length(${cell}) <= ${2 * valueEndLength}, ${encode}(${cell}),
      ${encode}(substr(${cell}, 1, ${valueEndLength})) || ${encode}(substr(${cell}, -${valueEndLength})) || octet_length(${cell}))`
  return `CASE typeof(${cell}) WHEN 'blob' THEN ${shorten('hex')} WHEN 'text' THEN ${shorten('')} ELSE CAST(${cell} AS TEXT) END`
}

/** Returns the SQL condition of each declaration for this table, and the condition for the rows that none of them matches. */
function toRowConditions(database: DatabaseSync, table: string, declared: readonly DeclaredRows[]) {
  const matches = declared
    .filter(each => each.table === table && listColumns(database, table).includes(each.column))
    .map(each => {
      // The prefix enters the statement only as numbers, so it needs no escaping.
      const prefix = `char(${Array.from(each.prefix, character => character.codePointAt(0)).join()})`
      const start = `substr(CAST(${quote(each.column)} AS TEXT), 1, length(${prefix}))`
      return { name: formatDeclaredRows(each), condition: `${start} COLLATE BINARY IS ${prefix}` }
    })
  return { matches, isKept: matches.map(each => `NOT (${each.condition})`).join(' AND ') || '1' }
}

function listColumns(database: DatabaseSync, table: string): string[] {
  return listNames(database, 'SELECT name FROM pragma_table_info(?)', table)
}

function listNames(database: DatabaseSync, sql: string, ...values: string[]): string[] {
  const rows = database.prepare(sql).all(...values)
  return rows.map(row => String(row['name']))
}

function withConnection<T>(location: string, work: (database: DatabaseSync) => T): T {
  const database = new DatabaseSync(location)
  try {
    // In this mode, SQLite keeps the index of the write-ahead log in memory, and needs no file `-shm`.
    database.exec('PRAGMA locking_mode = EXCLUSIVE')
    return work(database)
  } finally {
    database.close()
  }
}

function withSuffix(path: Buffer, suffix: string): Buffer {
  return Buffer.concat([path, Buffer.from(suffix)])
}

function sizeOfFile(path: Buffer): number {
  const stats = lstatSync(path, { throwIfNoEntry: false })
  return stats?.isFile() === true ? stats.size : 0
}

function quote(name: string): string {
  return `"${name.replaceAll('"', '""')}"`
}
