import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissingFile, type InstarError } from '@instar/formats'
import { LevelRecordReader, readLevelLogRecords } from './log.js'
import { withPinnedFileOrFolder } from '../symlink-safe-fs.js'

export interface LevelManifest {
  /**
   * The number of the oldest log that LevelDB reads when it opens the database. LevelDB also reads all newer logs, and `previousLog` if a
   * compaction was interrupted.
   */
  readonly logsFrom: number
  readonly previousLog: number
  /** The sequence number of the newest operation at the time when the manifest was written. */
  readonly lastSequence: number
  /** The size in bytes of each table of the database, by the table's number. */
  readonly tables: ReadonlyMap<number, number>
  /** The level of each table, and its first key as the table stores it. */
  readonly places: ReadonlyMap<number, TablePlace>
  /**
   * The table that LevelDB flushed when it started the log `logsFrom`. So the operations in this table directly precede the operations in
   * that log. Absent if LevelDB started that log while opening the database.
   */
  readonly flushedTable?: number | undefined
  readonly damagedAt?: number
}

export interface NamedLevelManifest extends LevelManifest {
  /** The name of the file. It changes whenever LevelDB opens the database. */
  readonly name: string
}

interface TablePlace {
  readonly level: number
  readonly first: Buffer
}

// Field numbers in the records of a manifest (see db/version_edit.cc of LevelDB). `skip` contains a reader for each field that this parser ignores.
const logNumber = 2
const lastSequence = 4
const deletedFile = 6
const newFile = 7
const previousLogNumber = 9
const skip: Readonly<Record<number, (reader: LevelRecordReader) => readonly unknown[]>> = {
  1: reader => [reader.bytes()],
  3: reader => [reader.varint()],
  5: reader => [reader.varint(), reader.bytes()]
}

/**
 * Parses a manifest. Returns `undefined` if it has a field that this parser does not know. In that case, only LevelDB itself can check the
 * database.
 */
export function parseLevelManifest(bytes: Buffer): LevelManifest | undefined {
  const tables = new Map<number, number>()
  const places = new Map<number, TablePlace>()
  const found = {
    logsFrom: 0,
    previousLog: 0,
    lastSequence: 0,
    tables,
    places,
    flushedTable: undefined as number | undefined
  }
  const { records, end, endsAt } = readLevelLogRecords(bytes)
  for (const record of records) {
    const reader = new LevelRecordReader(record, 0)
    const { logsFrom } = found
    let added: number | undefined
    while (!reader.ended) {
      const field = reader.varint()
      if (field === logNumber) found.logsFrom = reader.varint()
      else if (field === previousLogNumber) found.previousLog = reader.varint()
      else if (field === lastSequence) found.lastSequence = reader.varint()
      else if (field === deletedFile) {
        reader.varint()
        const table = reader.varint()
        tables.delete(table)
        places.delete(table)
      } else if (field === newFile) {
        const level = reader.varint()
        added = reader.varint()
        tables.set(added, reader.varint())
        places.set(added, { level, first: reader.bytes() })
        reader.bytes()
      } else if (skip[field] !== undefined) skip[field](reader)
      else return undefined
    }
    if (logsFrom !== 0 && found.logsFrom !== logsFrom) found.flushedTable = added
  }
  return end === 'damaged' ? { ...found, damagedAt: endsAt } : found
}

/** Returns the error for a damaged database file. */
export type DamageErrorFactory = (path: string, what: string) => InstarError

/**
 * Reads LevelDB's manifest, which lists the files of the database. Returns `undefined` if there is no database, or if the manifest has
 * fields that this parser does not know.
 *
 * @throws the error that `damaged` creates
 */
export async function readLevelManifest(
  directory: string,
  damaged: DamageErrorFactory
): Promise<NamedLevelManifest | undefined> {
  const current = join(directory, 'CURRENT')
  for (let named = await loadTextIfExists(current); named !== undefined;) {
    const name = /^(MANIFEST-[0-9]+)\n$/.exec(named)?.[1]
    if (name === undefined) throw damaged(current, 'it names no manifest')
    const path = join(directory, name)
    const bytes = await loadDatabaseFile(path).catch(ignoreMissingFile)
    if (bytes !== undefined) {
      const manifest = parseLevelManifest(bytes)
      if (manifest?.damagedAt !== undefined) throw damaged(path, `it is damaged at byte ${manifest.damagedAt}`)
      return manifest && { ...manifest, name }
    }
    // The manifest may be missing because another process has opened the database in the meantime, which creates a new manifest. So read
    // `CURRENT` again.
    const again = await loadTextIfExists(current)
    if (again === named) throw damaged(current, `it names ${name}, which is missing`)
    named = again
  }
  return undefined
}

/** Returns the bytes of a database file. It refuses a symbolic link or a pipe, because the author's code could put one into its state folder. */
export async function loadDatabaseFile(path: string): Promise<Buffer> {
  return withPinnedFileOrFolder(path, file => readFile(file))
}

async function loadTextIfExists(path: string): Promise<string | undefined> {
  return (await loadDatabaseFile(path).catch(ignoreMissingFile))?.toString('latin1')
}
