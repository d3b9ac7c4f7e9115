import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { unlessMissing, type InstarError } from '@instar/core'
import { ByteReader, readLogRecords } from './log.js'
import { pin } from '../no-links.js'

export interface Manifest {
  /**
   * When LevelDB opens the database, it reads the log with this number and all newer ones. If a compaction was interrupted, it also reads
   * `previousLog`.
   */
  readonly logsFrom: number
  readonly previousLog: number
  /** The sequence number of the newest operation at the time when the manifest was written. */
  readonly lastSequence: number
  /** The size in bytes of each table of the database, by the table's number. */
  readonly tables: ReadonlyMap<number, number>
  /**
   * The table that LevelDB flushed when it started the log `logsFrom`, so its operations directly precede that log's. Absent if that log
   * was started when the database was opened.
   */
  readonly flushedTable?: number | undefined
  readonly damagedAt?: number
}

// Field numbers in the records of a manifest (see db/version_edit.cc of LevelDB). `skip` contains the fields that are not needed.
const logNumber = 2
const lastSequence = 4
const deletedFile = 6
const newFile = 7
const previousLogNumber = 9
const skip: Readonly<Record<number, (reader: ByteReader) => readonly unknown[]>> = {
  1: reader => [reader.bytes()],
  3: reader => [reader.number()],
  5: reader => [reader.number(), reader.bytes()]
}

/**
 * Parses a manifest. Returns `undefined` if it has a field that this parser does not know. In that case, only LevelDB itself can check the
 * database.
 */
export function parseManifest(bytes: Buffer): Manifest | undefined {
  const tables = new Map<number, number>()
  const found = { logsFrom: 0, previousLog: 0, lastSequence: 0, tables, flushedTable: undefined as number | undefined }
  const { records, end, endsAt } = readLogRecords(bytes)
  for (const record of records) {
    const reader = new ByteReader(record, 0)
    const { logsFrom } = found
    let added: number | undefined
    while (!reader.ended) {
      const field = reader.number()
      if (field === logNumber) found.logsFrom = reader.number()
      else if (field === previousLogNumber) found.previousLog = reader.number()
      else if (field === lastSequence) found.lastSequence = reader.number()
      else if (field === deletedFile) {
        reader.number()
        tables.delete(reader.number())
      } else if (field === newFile) {
        reader.number()
        added = reader.number()
        tables.set(added, reader.number())
        reader.bytes()
        reader.bytes()
      } else if (skip[field] !== undefined) skip[field](reader)
      else return undefined
    }
    if (logsFrom !== 0 && found.logsFrom !== logsFrom) found.flushedTable = added
  }
  return end === 'damaged' ? { ...found, damagedAt: endsAt } : found
}

/** Returns the error for a damaged database file. */
export type Damaged = (path: string, what: string) => InstarError

/**
 * Reads LevelDB's manifest, which lists the files of the database. Returns `undefined` if there is no database, or if the manifest has
 * fields that this parser does not know.
 *
 * @throws the error that `damaged` creates
 */
export async function readManifest(directory: string, damaged: Damaged): Promise<Manifest | undefined> {
  const current = join(directory, 'CURRENT')
  for (let named = await textOf(current); named !== undefined;) {
    const name = /^(MANIFEST-[0-9]+)\n$/.exec(named)?.[1]
    if (name === undefined) throw damaged(current, 'it names no manifest')
    const path = join(directory, name)
    const bytes = await contentOf(path).catch(unlessMissing)
    if (bytes !== undefined) {
      const manifest = parseManifest(bytes)
      if (manifest?.damagedAt !== undefined) throw damaged(path, `it is damaged at byte ${manifest.damagedAt}`)
      return manifest
    }
    // If another process has opened the database in the meantime, it has created a new manifest.
    const again = await textOf(current)
    if (again === named) throw damaged(current, `it names ${name}, which is missing`)
    named = again
  }
  return undefined
}

/** Returns the bytes of a database file. It refuses a symbolic link or a pipe, because the author's code could put one into its state folder. */
export async function contentOf(path: string): Promise<Buffer> {
  return pin(path, file => readFile(file))
}

async function textOf(path: string): Promise<string | undefined> {
  return (await contentOf(path).catch(unlessMissing))?.toString('latin1')
}
