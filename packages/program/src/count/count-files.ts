// The code of the *counter*, a sandboxed process that counts the data of a rehearsal's copy through read-only mounts. It reports each
// result at once, and reports progress during long work. The peer kills a counter that falls silent.

import { closeSync, constants, lstatSync, openSync, readdirSync, readSync } from 'node:fs'
import { crc32 } from 'node:zlib'
import {
  chooseSampleSize,
  hashText,
  nameSuggestsTemporaryData,
  type DeclaredRows,
  type FileDigest
} from '@instar/formats'
import { fingerprintLimits, takeFingerprints } from './abandoned-files.js'
import type { CounterOutputLine } from './counter-output.js'
import { classifyDatabaseFolder, isGitRepository, isSqliteFile, omitDatabaseFiles } from './database-files.js'
import { countSqliteTable, listSqliteTables, TooLargeError, withSqliteDatabase } from './sqlite-tables.js'

/** The input of the counter process. Each entry has a name for the inventory, and a path in the sandbox. */
export interface CounterRequest {
  readonly folders: ReadonlyArray<{ readonly name: string; readonly path: string }>
  /** The SQLite files to count that lie outside `folders`. */
  readonly databases: CounterRequest['folders']
  readonly declared: readonly DeclaredRows[]
  /** The search ends after this many folders, because the peer keeps the result in memory. */
  readonly foldersMax: number
}

interface Entry {
  readonly name: string
  /** The path as bytes, because a file name need not be valid UTF-8. */
  readonly path: Buffer
}

interface File extends Entry {
  readonly bytes: number
}

type Report = (line: CounterOutputLine) => void

const lockFile = /(^|\.)(lock|lck)$/i
const progressEveryMs = 1000
/** The files that get a digest, beginning at the top, and how much of each the digest covers. */
const digestLimits = { files: 200_000, bytes: 4096 }
/** SQLite's result codes for a lack of memory, an I/O error and a full disk. They say nothing about the file. */
const machineErrorCodes = [7, 10, 13]

/** Counts files, and the rows and cells of SQLite databases. It does not follow symbolic links. */
export function countFilesAndRows(request: CounterRequest, report: Report): void {
  const onProgress = createProgressReporter(report)
  const files = [...searchFolders(request, report, onProgress), ...request.databases.map(toEntry)]
  report({ kind: 'searched', databases: files.map(each => each.name) })
  const readable = files.flatMap(({ name, path }) => {
    onProgress()
    const tables = readDatabase(name, report, () => withSqliteDatabase(path, listSqliteTables))
    return tables === undefined ? [] : { name, path, tables }
  })
  const columns = readable.flatMap(each => each.tables).reduce((total, each) => total + each.columns, 0)
  const options = { declared: request.declared, sampleSize: chooseSampleSize(columns), onProgress }
  for (const { name, path, tables } of readable)
    readDatabase(name, report, () => {
      const counted = withSqliteDatabase(path, database =>
        tables.map(it => countSqliteTable(database, it.name, options))
      )
      report({ kind: 'database', name, stamp: readStamp(path), tables: counted })
    })
}

/** Runs `read`, and reports the kind of its failure. It drops the error itself, because that could quote stored values (R23). */
function readDatabase<T>(name: string, report: Report, read: () => T): T | undefined {
  try {
    return read()
  } catch (thrown) {
    const { errcode = 0 } = thrown as { errcode?: number }
    const isMachineFault = machineErrorCodes.includes(errcode & 0xff) || isMachineError(thrown)
    report({ kind: thrown instanceof TooLargeError ? 'interrupted' : isMachineFault ? 'failed' : 'damaged', name })
    return undefined
  }
}

function isMachineError(thrown: unknown): boolean {
  return ['EIO', 'ENOMEM', 'ENOSPC', 'EMFILE', 'ENFILE'].includes((thrown as NodeJS.ErrnoException).code ?? '')
}

function createProgressReporter(report: Report): () => void {
  let dueMs = performance.now() + progressEveryMs
  return () => {
    if (performance.now() < dueMs) return
    dueMs = performance.now() + progressEveryMs
    report({ kind: 'progress' })
  }
}

/** Reports the files in each folder, and returns the SQLite files. The search is breadth-first, because most databases are near the top. */
function searchFolders({ folders, foldersMax }: CounterRequest, report: Report, onProgress: () => void): Entry[] {
  const [queue, databases, unfinished] = [folders.map(toEntry), new Array<Entry>(), new Set<string>()]
  const budget = { filesLeft: fingerprintLimits.files, digestsLeft: digestLimits.files }
  const reportFiles = (name: string, files: readonly File[]): void => {
    const hasDigests = files.length > 0 && files.length <= budget.digestsLeft
    if (hasDigests) budget.digestsLeft -= files.length
    const digests = hasDigests ? files.flatMap(each => takeDigest(each, onProgress)) : undefined
    report({ kind: 'files', name, files: files.length, digests })
  }
  const search = ({ name, path }: Entry): void => {
    const names = readdirSync(path, 'latin1')
    const tree = classifyDatabaseFolder(names)
    // Report the folder as a gap, which excludes it from the counts both before and after the migration. Excluding it from both is
    // necessary, because the data of an older release may lack the files that identify this database.
    if (tree === 'unsupported') report({ kind: tree, name })
    if (tree !== undefined) return
    // Git packs its objects and references, so a repository counts as one file of its parent folder.
    if (isGitRepository(names)) return report({ kind: 'files', name: name.replace(/\/[^/]+$/, ''), files: 1 })
    const all: File[] = []
    for (const own of names.map(each => Buffer.from(`/${each}`, 'latin1'))) {
      onProgress()
      const entry = { name: name + own.toString(), path: Buffer.concat([path, own]) }
      const stats = lstatSync(entry.path)
      if (stats.isDirectory()) queue.push(entry)
      else if (stats.isFile() && isSqliteFile(entry.path, stats.size)) databases.push(entry)
      else if (stats.isFile()) all.push({ ...entry, name: own.toString().slice(1), bytes: stats.size })
    }
    const isInTemporaryFolder = nameSuggestsTemporaryData(name)
    const { files = [], temporary } = Object.groupBy(omitDatabaseFiles(all), each =>
      !isInTemporaryFolder && (nameSuggestsTemporaryData(each.name) || lockFile.test(each.name)) ? 'temporary' : 'files'
    )
    reportFiles(name, files)
    // These files get a folder of their own, whose name marks their loss as harmless.
    if (temporary !== undefined) reportFiles(`${name}/(temporary files)`, temporary)
    const fingerprints = takeFingerprints(name, files, budget)
    if (fingerprints !== undefined) report({ kind: 'fingerprints', name, files: fingerprints })
  }
  for (const [i, folder] of queue.entries())
    try {
      if (i < foldersMax) search(folder)
      else unfinished.add(folder.name.split('/', 2).join('/'))
    } catch (thrown) {
      report({ kind: isMachineError(thrown) ? 'failed' : 'unreadable', name: folder.name })
    }
  for (const name of unfinished) report({ kind: 'unfinished', name })
  return databases
}

const fileStart = Buffer.alloc(digestLimits.bytes)

/** Returns the digest of a file, or nothing if the file cannot be read. */
function takeDigest({ name, path, bytes }: File, onProgress: () => void): FileDigest[] {
  onProgress()
  let file: number | undefined
  try {
    file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
    const content = crc32(fileStart.subarray(0, readSync(file, fileStart)), bytes >>> 0)
    return [[hashText(name), hashText(name.replace(/(?<=.)\..*/s, '')), content]]
  } catch {
    // The file still counts, but only by its number.
    return []
  } finally {
    if (file !== undefined) closeSync(file)
  }
}

function readStamp(database: Buffer): string {
  const log = lstatSync(Buffer.concat([database, Buffer.from('-wal')]), { throwIfNoEntry: false })
  return `${lstatSync(database).mtimeMs} ${log?.size ? log.mtimeMs : 0}`
}

function toEntry({ name, path }: CounterRequest['folders'][number]): Entry {
  return { name, path: Buffer.from(path) }
}
