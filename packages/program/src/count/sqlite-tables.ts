// Counts the rows and cells of a SQLite file. The service has written that file, so it is untrusted, and this code runs only in the
// sandboxed counter process. The queries need none of the program's collations, functions and extensions.

import { copyFileSync, lstatSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { crc32 } from 'node:zlib'
import {
  formatDeclaredRows,
  prefixPattern,
  profileLimits,
  type ColumnInventory,
  type ColumnProfile,
  type DeclaredRows,
  type TableInventory
} from '@instar/formats'
import { createTemporaryFolder } from '@instar/disk'
import { loadFileHeader } from './database-files.js'

/**
 * The size limit for a database with an interrupted transaction. Rolling that transaction back needs a copy of the file, which is stored in
 * memory.
 */
const copiedBytesMax = 128 * 1024 * 1024

/** Opens a SQLite database that no process has open, and calls `work` with its committed content. Changes none of its files. */
export function withSqliteDatabase<T>(path: Buffer, work: (database: DatabaseSync) => T): T {
  const [journal, log] = [withSuffix(path, '-journal'), withSuffix(path, '-wal')]
  if (sizeOfFile(journal) === 0 || loadFileHeader(journal).startsWith('\0')) {
    const uri = `file:${path.toString('hex').replace(/../g, '%$&')}`
    return withConnection(`${uri}?mode=ro&${sizeOfFile(log) > 0 ? 'vfs=unix-none' : 'immutable=1'}`, work)
  }
  if (sizeOfFile(path) + sizeOfFile(journal) > copiedBytesMax) throw new Error('the file is too large for a rollback')
  const folder = createTemporaryFolder('instar-count-')
  try {
    copyFileSync(path, join(folder, 'copy'))
    copyFileSync(journal, join(folder, 'copy-journal'))
    return withConnection(join(folder, 'copy'), work)
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/** Counts the rows of each table that stores rows itself. */
export function countSqliteRows(
  database: DatabaseSync,
  declared: readonly DeclaredRows[]
): Array<Omit<TableInventory, 'columns'>> {
  const list = (sql: string, ...values: string[]): string[] =>
    database
      .prepare(sql)
      .all(...values)
      .map(row => String(row['name']))
  // Find the virtual tables of extension modules that this SQLite lacks, so that their shadow (internal storage) tables can be skipped.
  // SQLite itself recognises shadow tables only for its built-in modules.
  const unknown = list(`SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage = 0
    AND sql NOT LIKE '%USING fts%' AND sql NOT LIKE '%USING rtree%'`)
  const names = list("SELECT name FROM pragma_table_list WHERE type = 'table' ORDER BY name").filter(
    name => !['sqlite', ...unknown].some(owner => name.startsWith(`${owner}_`))
  )
  // A foreign key may spell its table in another letter case.
  const parents = `SELECT DISTINCT name FROM pragma_foreign_key_list(?) JOIN sqlite_schema ON name = "table" COLLATE NOCASE`
  return names.map(name => {
    const { matches, isKept } = toRowConditions(database, name, declared)
    const count = (condition: string): number =>
      Number(database.prepare(`SELECT count(*) AS n FROM ${quote(name)} NOT INDEXED WHERE ${condition}`).get()?.['n'])
    const counts =
      matches.length === 0
        ? { rows: countTableRows(database, name) }
        : { rows: count(isKept), declared: matches.map(each => ({ name: each.name, rows: count(each.condition) })) }
    return { name, ...counts, parents: list(parents, name) }
  })
}

/** Counts the filled cells in each column of a table, except for generated columns. */
export function countSqliteCells(
  database: DatabaseSync,
  table: string,
  declared: readonly DeclaredRows[]
): ColumnInventory[] {
  const names = listColumns(database, table)
  const from = `FROM ${quote(table)} NOT INDEXED WHERE ${toRowConditions(database, table, declared).isKept}`
  // `octet_length` does not load a large value.
  const isFilled = (name: string): string => `octet_length(${quote(name)}) > 0`
  const counts = names.map((name, i) => `count(*) FILTER (WHERE ${isFilled(name)}) AS "${i}"`)
  const row = database.prepare(`SELECT ${counts.join()} ${from}`).get()
  return names.map((name, i) => {
    const [filled, value, cells] = [Number(row?.[i]), `${quote(name)} COLLATE BINARY`, `${from} AND ${isFilled(name)}`]
    const other = `SELECT 1 ${cells} AND ${value} <> (SELECT ${value} ${cells} LIMIT 1) LIMIT 1`
    return { name, filled, varies: filled > 1 && database.prepare(other).get() !== undefined }
  })
}

/** Takes the profile of one column. */
export function profileSqliteColumn(
  database: DatabaseSync,
  table: string,
  column: string,
  declared: readonly DeclaredRows[]
): ColumnProfile {
  const [cell, { isKept }] = [quote(column), toRowConditions(database, table, declared)]
  const { rows, valueBytesMin, valueBytesMax } = profileLimits
  // One JSON text is much faster to read than many rows. A long value becomes NULL, and a blob its hexadecimal digits.
  const value = `CASE WHEN octet_length(${cell}) > ${valueBytesMax} THEN NULL WHEN typeof(${cell}) = 'blob' THEN '#' || hex(${cell})
    ELSE CAST(${cell} AS TEXT) END`
  const sample = `SELECT octet_length(${cell}) AS bytes, ${value} AS value FROM ${quote(table)} NOT INDEXED WHERE ${isKept} LIMIT ${rows}`
  const { json } =
    database.prepare(`SELECT json_group_array(value) AS json FROM (${sample}) WHERE bytes > 0`).get() ?? {}
  const values = JSON.parse(String(json)) as Array<string | null>
  const [counts, prefixes, pattern] = [new Map<string, number>(), new Map<string, number>(), new RegExp(prefixPattern)]
  for (const text of values) if (text !== null) counts.set(text, (counts.get(text) ?? 0) + 1)
  let [commonest, checksum] = [0, 0]
  for (const [text, count] of counts) {
    commonest = Math.max(commonest, count)
    if (text.length >= valueBytesMin) checksum += count * crc32(text)
    const prefix = pattern.exec(text)?.[0]
    if (prefix !== undefined) prefixes.set(prefix, (prefixes.get(prefix) ?? 0) + count)
  }
  const repeated = [...prefixes].filter(([, count]) => count > 1).sort((a, b) => b[1] - a[1])
  return { cells: values.length, commonest, checksum, prefixes: repeated.slice(0, profileLimits.prefixes) }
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
  const columns = database.prepare('SELECT name FROM pragma_table_info(?)').all(table)
  return columns.map(row => String(row['name']))
}

function countTableRows(database: DatabaseSync, table: string): number {
  try {
    return Number(database.prepare(`SELECT count(*) AS n FROM ${quote(table)} NOT INDEXED`).get()?.['n'])
  } catch (thrown) {
    if (!/collation|no query solution/.test(String(thrown))) throw thrown
    // No query can read a WITHOUT ROWID table whose key has an unknown collation. So count the cells of its B-tree pages, each of which is one row.
    return Number(database.prepare('SELECT sum(ncell) AS n FROM dbstat WHERE name = ?').get(table)?.['n'])
  }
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
