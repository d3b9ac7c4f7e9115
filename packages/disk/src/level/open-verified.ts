import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { InstarError, errorCodeOf, unlessMissing } from '@instar/core'
import type { Level } from 'level'
import { syncPath } from '../durable-file.js'
import { parseBatch, type LoggedBatch, readLogRecords } from './log.js'
import { type Damaged, readManifest } from './manifest.js'
import type { TableVerifier } from './table.js'

export interface OpenVerifiedInit<K, V> {
  readonly directory: string
  /** Creates the database object. It does not have to be open yet. */
  readonly make: () => Level<K, V>
  /** Returns the error for a damaged file. */
  readonly damaged: Damaged
  /** Checks the database files for damage. Omit it if the caller has already checked them. */
  readonly tables?: TableVerifier | undefined
  /** How long to wait for a process that is about to close the database. Default: not at all. */
  readonly patience?: Patience | undefined
}

export interface Patience {
  readonly ms: number
  readonly signal: AbortSignal
}

/** The initial and maximum delay between attempts to open a locked database. The delay doubles after each attempt. */
const lockedMs = { first: 1, most: 20 }

/**
 * Opens a LevelDB database only if everything that was written to it can be read. LevelDB itself would skip damaged data without an error.
 *
 * @throws the error that `damaged` creates, InstarError DataDirectoryInUse, and errors of `level`
 */
export async function openVerified<K, V>(init: OpenVerifiedInit<K, V>): Promise<Level<K, V>> {
  const { directory, damaged, tables, patience } = init
  // Check the tables before LevelDB opens them. LevelDB may compact them immediately, which would hide any damage.
  await tables?.look({ directory, damaged })
  const until = performance.now() + (patience?.ms ?? 0)
  for (let pauseMs = lockedMs.first; ; pauseMs = Math.min(2 * pauseMs, lockedMs.most)) {
    try {
      return await openNow(init)
    } catch (error) {
      if (!isInUse(error) || performance.now() >= until || patience?.signal.aborted === true) throw error
    }
    await wait(pauseMs)
  }
}

/** Reads LevelDB's log and then opens the database. Each attempt reads the log again, because another process may have written to it. */
async function openNow<K, V>({ directory, make, damaged }: OpenVerifiedInit<K, V>): Promise<Level<K, V>> {
  const unwritten = await readUnwritten(directory, damaged)
  const db = make()
  try {
    await db.open()
    await assureWritten(db as unknown as Database, directory, unwritten, damaged)
    return db
  } catch (error) {
    await db.close().catch(() => undefined)
    throw error
  }
}

function isInUse(error: unknown): boolean {
  if (error instanceof InstarError) return error.code === 'DataDirectoryInUse'
  const { code, cause } = error as { readonly code?: unknown; readonly cause?: { readonly code?: unknown } }
  return code === 'LEVEL_LOCKED' || cause?.code === 'LEVEL_LOCKED'
}

export type Database = Level<Buffer, Buffer>

export type Snapshot = ReturnType<Database['snapshot']>

// When LevelDB opens a database, it replays its log, silently skips damaged records, and deletes the log. So one corrupt byte could lose
// acknowledged calls. LevelDB's `paranoid_checks` option prevents this loss, but classic-level does not expose the option.
//
// This module therefore reads the log first, and later checks that LevelDB recovered every batch. `assureWritten` also detects writes by
// another process between these two steps.

/**
 * Reads the batches that are in the log of a database but not in its tables. The oldest comes first.
 *
 * @throws InstarError DataDirectoryInUse if another process changes the database, and the error that `damaged` creates for damaged files
 */
export async function readUnwritten(directory: string, damaged: Damaged): Promise<readonly LoggedBatch[]> {
  try {
    return await readLogs(directory, damaged)
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOENT') throw error
    throw new InstarError(
      'DataDirectoryInUse',
      `The state in ${directory} is being changed by another process. Stop that process first.`,
      {
        detail: { directory },
        cause: error
      }
    )
  }
}

async function readLogs(directory: string, damaged: Damaged): Promise<readonly LoggedBatch[]> {
  const batches: LoggedBatch[] = []
  for (const path of await liveLogs(directory, damaged)) {
    const { records, end, endsAt } = readLogRecords(await readFile(path))
    if (end === 'damaged') throw damaged(path, `it is damaged at byte ${endsAt}`)
    for (const record of records) {
      const batch = parseBatch(record)
      const next = nextSequence(batches)
      // A gap in the sequence numbers means that the end of the previous log is missing.
      if (next !== undefined && batch.sequence !== next)
        throw damaged(path, `operation ${batch.sequence} follows where ${next} is expected`)
      batches.push(batch)
    }
  }
  return batches
}

/**
 * Makes sure that an open database contains the batches that were read from its log before it was opened.
 *
 * @returns whether LevelDB had skipped some of them
 */
export async function assureWritten(
  db: Database,
  directory: string,
  batches: readonly LoggedBatch[],
  damaged: Damaged
): Promise<boolean> {
  const next = nextSequence(batches)
  if (next === undefined) return false
  // LevelDB skipped nothing if the manifest's last sequence number is at least that of the last batch. The manifest's number can be higher
  // if another process has written in the meantime.
  const manifest = await readManifest(directory, damaged)
  if (manifest === undefined || manifest.lastSequence >= next - 1) return false
  // Replay all batches. Replaying a batch that LevelDB has already applied is harmless.
  const asStored = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const
  for (const batch of batches) await db.batch([...batch.operations], { ...asStored, sync: batch === batches.at(-1) })
  return true
}

function nextSequence(batches: readonly LoggedBatch[]): number | undefined {
  const last = batches.at(-1)
  return last === undefined ? undefined : last.sequence + last.operations.length
}

/** Returns the log files that LevelDB will read, in order. Empty if there is no database yet. */
async function liveLogs(directory: string, damaged: Damaged): Promise<readonly string[]> {
  const names = await readdir(directory).catch(unlessMissing)
  const manifest = await readManifest(directory, damaged)
  if (names === undefined || manifest === undefined) return []
  return names
    .flatMap(name => {
      const number = Number(/^([0-9]+)\.log$/.exec(name)?.[1] ?? Number.NaN)
      const isLive = number >= manifest.logsFrom || (number !== 0 && number === manifest.previousLog)
      return isLive ? [{ name, number }] : []
    })
    .sort((a, b) => a.number - b.number)
    .map(({ name }) => join(directory, name))
}

/**
 * Makes all writes before a synced write durable too. Call it after that write, if the database also gets writes that are not synced.
 *
 * LevelDB syncs only its newest log, and starts a new log without syncing the old one. A power loss could then keep the synced write, and
 * erase the writes before it. Usually there is only one log, so this function only lists the directory.
 */
export async function syncOlderLogs({ location }: { readonly location: string }): Promise<void> {
  const names = (await readdir(location).catch(unlessMissing)) ?? []
  const logs = names.filter(name => /^\d+\.log$/.test(name))
  if (logs.length < 2) return
  // A concurrent write may have started yet another log, so sync all of them. LevelDB deletes a log only after it has synced its table.
  for (const name of logs) await syncPath(join(location, name)).catch(unlessMissing)
}
