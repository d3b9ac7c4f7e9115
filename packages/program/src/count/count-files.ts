// The code of the *counter*, a sandboxed process that counts the data of a rehearsal's copy through read-only mounts. A SQLite query cannot
// be interrupted, so the peer kills a counter that runs out of time. The counter therefore reports each result at once, and does the cheap
// work first: the folders, then the databases by increasing size, then the cells of large tables, and finally the profiles.

import { lstatSync, readdirSync } from 'node:fs'
import type { DatabaseSync } from 'node:sqlite'
import {
  nameSuggestsTemporaryData,
  profileLimits,
  selectTablesToProfile,
  type ColumnInventory,
  type DeclaredRows
} from '@instar/formats'
import { fingerprintLimits, takeFingerprints } from './abandoned-files.js'
import type { CounterOutputLine } from './counter-output.js'
import { classifyDatabaseFolder, countNonDatabaseFiles, isGitRepository, isSqliteFile } from './database-files.js'
import { countSqliteCells, countSqliteRows, profileSqliteColumn, withSqliteDatabase } from './sqlite-tables.js'

/** The input of the counter process. Each entry has a name for the inventory, and a path in the sandbox. */
export interface CounterRequest {
  readonly folders: ReadonlyArray<{ readonly name: string; readonly path: string }>
  /** The SQLite files to count that lie outside `folders`. */
  readonly databases: CounterRequest['folders']
  readonly declared: readonly DeclaredRows[]
  /** The time limit for searching the folders. The search also ends after `foldersMax` folders. */
  readonly searchMs: number
  readonly foldersMax: number
}

interface Entry {
  readonly name: string
  /** The path as bytes, because a file name need not be valid UTF-8. */
  readonly path: Buffer
}

interface Table {
  readonly file: Entry
  readonly table: string
  readonly rows: number
}

type Report = (line: CounterOutputLine) => void

const largeTableRows = 100_000

/** Counts files, and the rows and cells of SQLite databases. It does not follow symbolic links. */
export function countFilesAndRows(request: CounterRequest, report: Report): void {
  const files = [...searchFolders(request, report), ...request.databases.map(toEntry)]
    .map(each => ({ ...each, bytes: lstatSync(each.path).size }))
    .sort((a, b) => a.bytes - b.bytes)
  report({ kind: 'searched', databases: files.map(each => each.name) })
  for (const { name, path } of files) ignoreErrors(() => report({ kind: 'stamp', name, stamp: readStamp(path) }))
  const [large, counted] = [new Array<Table>(), new Array<Table & { columns: ColumnInventory[] }>()]
  const reportCells = (database: DatabaseSync, { file, table, rows }: Table): void =>
    ignoreErrors(() => {
      const columns = countSqliteCells(database, table, request.declared)
      report({ kind: 'cells', name: file.name, table, columns })
      counted.push({ file, table, rows, columns })
    })
  for (const file of files)
    ignoreErrors(() =>
      withSqliteDatabase(file.path, database => {
        const tables = countSqliteRows(database, request.declared)
        report({ kind: 'rows', name: file.name, tables })
        for (const { name: table, rows } of tables.filter(each => !nameSuggestsTemporaryData(each.name)))
          if (rows > largeTableRows) large.push({ file, table, rows })
          else reportCells(database, { file, table, rows })
      })
    )
  for (const each of large.sort((a, b) => a.rows - b.rows))
    ignoreErrors(() => withSqliteDatabase(each.file.path, database => reportCells(database, each)))
  const selected = selectTablesToProfile(counted, { cellsLeft: profileLimits.cells })
  for (const [{ name, path }, tables] of Map.groupBy(selected, each => each.file))
    ignoreErrors(() =>
      withSqliteDatabase(path, database => {
        for (const { table, columns } of tables) {
          const addProfile = (column: ColumnInventory) =>
            column.filled === 0
              ? column
              : { ...column, profile: profileSqliteColumn(database, table, column.name, request.declared) }
          report({ kind: 'cells', name, table, columns: columns.map(addProfile) })
        }
      })
    )
}

/** Reports the number of files in each folder, and returns the SQLite files. The search is breadth-first, because most databases are near the top. */
function searchFolders({ folders, searchMs, foldersMax }: CounterRequest, report: Report): Entry[] {
  const endMs = performance.now() + searchMs
  const isLate = (): boolean => performance.now() > endMs
  const [queue, databases, unfinished] = [folders.map(toEntry), new Array<Entry>(), new Set<string>()]
  const budget = { filesLeft: fingerprintLimits.files }
  const search = ({ name, path }: Entry): 'done' | 'late' => {
    const names = readdirSync(path, 'latin1')
    const tree = classifyDatabaseFolder(names)
    // Report the folder as a gap, which excludes it from the counts both before and after the migration. Excluding it from both is
    // necessary, because the data of an older release may lack the files that identify this database.
    if (tree === 'unsupported') report({ kind: tree, name })
    if (tree !== undefined) return 'done'
    if (isGitRepository(names)) {
      // Git packs its objects and references, so a repository counts as one file of its parent folder.
      report({ kind: 'files', name: name.replace(/\/[^/]+$/, ''), files: 1 })
      return 'done'
    }
    const files: Entry[] = []
    for (const own of names.map(each => Buffer.from(`/${each}`, 'latin1'))) {
      if (isLate()) return 'late'
      const entry = { name: name + own.toString(), path: Buffer.concat([path, own]) }
      const stats = lstatSync(entry.path)
      const isDatabase = stats.isFile() && isSqliteFile(entry.path, stats.size)
      if (nameSuggestsTemporaryData(entry.name)) {
        // Files with temporary-looking names are skipped. If such a file is a database, report it as a gap, because a file such as
        // `index.db` can be the program's only database.
        if (isDatabase) report({ kind: 'transient', name: entry.name })
      } else if (stats.isDirectory()) queue.push(entry)
      else if (isDatabase) databases.push(entry)
      else if (stats.isFile()) files.push({ ...entry, name: own.toString().slice(1) })
    }
    report({ kind: 'files', name, files: countNonDatabaseFiles(files.map(each => each.name)) })
    const fingerprints = takeFingerprints(files, budget)
    if (fingerprints !== undefined) report({ kind: 'fingerprints', name, files: fingerprints })
    return 'done'
  }
  for (const [i, folder] of queue.entries())
    try {
      if (i >= foldersMax || isLate() || search(folder) === 'late') unfinished.add(folder.name.split('/', 2).join('/'))
    } catch {
      report({ kind: 'unreadable', name: folder.name })
    }
  for (const name of unfinished) report({ kind: 'unfinished', name })
  return databases
}

function readStamp(database: Buffer): string {
  const log = lstatSync(Buffer.concat([database, Buffer.from('-wal')]), { throwIfNoEntry: false })
  return `${lstatSync(database).mtimeMs} ${log?.size ? log.mtimeMs : 0}`
}

function toEntry({ name, path }: CounterRequest['folders'][number]): Entry {
  return { name, path: Buffer.from(path) }
}

function ignoreErrors(work: () => void): void {
  try {
    work()
  } catch {
    // Drop the error, because it could quote stored values (R23). The peer reports each missing result as a gap.
  }
}
