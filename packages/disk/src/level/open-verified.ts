import { readdir, readFile, rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { computeBackoffMs, errorCodeOf, ignoreMissingFile, InstarError } from '@instar/formats'
import type { Level } from 'level'
import { syncPath } from '../durable-file.js'
import { type LoggedWriteBatch, parseWriteBatch, readLevelLogRecords } from './log.js'
import { type DamageErrorFactory, type LevelManifest, type NamedLevelManifest, readLevelManifest } from './manifest.js'
import { noteAsRepaired } from './repair-note.js'
import { applyRepair, createChangedDatabaseError, planRepair } from './repair.js'
import { findLastSequenceInTable, type TableVerifier } from './table.js'
import { isDatabaseLockedError } from '../disk-errors.js'

export interface OpenVerifiedDatabaseInit<K, V> {
  readonly directory: string
  /** Creates the database object. It does not have to be open yet. */
  readonly make: () => Level<K, V>
  /** Returns the error for a damaged file. */
  readonly damaged: DamageErrorFactory
  /** The verifier that checks the database's table files for damage. Omit it if the caller has already checked those files. */
  readonly tables?: TableVerifier | undefined
  /** How long to wait for another process to release the database's lock. By default, a locked database fails immediately. */
  readonly patience?: LockTimeout | undefined
}

export interface LockTimeout {
  readonly ms: number
  readonly signal: AbortSignal
}

/** The backoff between attempts to open a locked database. */
const lockRetryBackoff = { retryMinMs: 1, retryMaxMs: 20 }

/**
 * Opens a LevelDB database only if everything that was written to it can be read. LevelDB itself would skip damaged data without an error.
 * Repairs the database if Instar 0.6 has used it. The caller must follow the rules of native-snapshots.ts.
 *
 * @throws the error that `damaged` creates, InstarError DataDirectoryInUse, and errors of `level`
 */
export async function openVerifiedDatabase<K, V>(init: OpenVerifiedDatabaseInit<K, V>): Promise<Level<K, V>> {
  const { directory, damaged, tables, patience } = init
  await assertOrdinaryFiles(directory, damaged)
  // Check the tables before LevelDB opens them. LevelDB may compact them immediately, which would hide any damage.
  await tables?.verify({ directory, damaged })
  const until = performance.now() + (patience?.ms ?? 0)
  for (let attempt = 1; ; attempt++) {
    try {
      return await attemptOpen(init)
    } catch (error) {
      if (!isInUse(error) || performance.now() >= until || patience?.signal.aborted === true) throw error
    }
    await wait(computeBackoffMs(lockRetryBackoff, attempt))
  }
}

/**
 * Rejects links and special files among the database's files, because LevelDB would follow a symlink that a host process has planted there,
 * and write to its target. One check is enough, because the peer opens a state only while no host process can write to it.
 */
async function assertOrdinaryFiles(directory: string, damaged: DamageErrorFactory): Promise<void> {
  const entries = await readdir(directory, { withFileTypes: true }).catch(ignoreMissingFile)
  const odd = entries?.find(
    each => /^(CURRENT|LOCK|LOG|MANIFEST-|\d+\.)/i.test(each.name) && !each.isFile() && !each.isDirectory()
  )
  if (odd !== undefined) throw damaged(join(directory, odd.name), 'it is a link or a special file')
}

/** Reads LevelDB's log and then opens the database. Each attempt reads the log again, because another process may have written to it. */
async function attemptOpen<K, V>({ directory, make, damaged }: OpenVerifiedDatabaseInit<K, V>): Promise<Level<K, V>> {
  await undoUnfinishedCreation(directory)
  const { manifest: before, batches, afterGap } = await readUnflushedWrites(directory, damaged)
  // Rename the logs that follow a gap. Otherwise LevelDB would replay them, and apply their writes although earlier writes are lost.
  for (const path of afterGap.toReversed()) {
    await rename(path, `${path}.after-gap`).catch(ignoreMissingFile)
    await syncPath(directory)
  }
  const repair = before && (await planRepair(directory, before, batches, damaged))
  const db = make()
  const binary = db as unknown as BinaryLevelDatabase
  try {
    await db.open()
    const manifest = await readLevelManifest(directory, damaged)
    // The repair would undo what another process has written since the scan.
    if (repair !== undefined && (manifest?.lastSequence ?? 0) > repair.sequence)
      throw createChangedDatabaseError(directory)
    await replaySkippedBatches(binary, manifest, batches)
    if (repair !== undefined && repair.deleted.length + repair.present.length > 0) {
      await applyRepair(binary, repair)
      await syncLevelLogs(db)
    }
    if (manifest !== undefined) await noteAsRepaired(directory, manifest.name)
    return db
  } catch (error) {
    await db.close().catch(() => undefined)
    throw error
  }
}

/**
 * Cleans up a database whose creation a power cut interrupted. LevelDB does not sync the first manifest of a new database, so that file can
 * be empty. No data is lost, because LevelDB replaces that manifest before it accepts a write. Deleting the file `CURRENT` makes LevelDB
 * create the database again.
 */
async function undoUnfinishedCreation(directory: string): Promise<void> {
  const first = 'MANIFEST-000001'
  if ((await stat(join(directory, first)).catch(ignoreMissingFile))?.size !== 0) return
  const current = join(directory, 'CURRENT')
  if ((await readFile(current, 'latin1').catch(ignoreMissingFile)) === `${first}\n`) await rm(current, { force: true })
}

function isInUse(error: unknown): boolean {
  return error instanceof InstarError ? error.code === 'DataDirectoryInUse' : isDatabaseLockedError(error)
}

export type BinaryLevelDatabase = Level<Buffer, Buffer>

// When LevelDB opens a database, it replays its log, silently skips damaged records, and deletes the log. So one corrupt byte could lose
// acknowledged calls. LevelDB's `paranoid_checks` option prevents this loss, but classic-level does not expose the option.
//
// This module therefore reads the log first, and later checks that LevelDB recovered every batch. `replaySkippedBatches` also detects writes by
// another process between these two steps.

/** The writes that are in the logs of a database, but not in its tables. */
export interface UnflushedWrites {
  /** The manifest that names these logs. It was read before them. */
  readonly manifest: NamedLevelManifest | undefined
  /** The batches that precede the first lost batch, oldest first. */
  readonly batches: readonly LoggedWriteBatch[]
  /**
   * The paths of the logs that come after a gap, where the end of an earlier log was lost. A power cut causes such a gap if a new log
   * reaches the disk before the old one. No write in these logs was acknowledged as durable. Before such an acknowledgement,
   * {@link syncOlderLevelLogs} would have synced the earlier log, and there would be no gap.
   */
  readonly afterGap: readonly string[]
}

/**
 * Reads the logs of a database, and changes nothing.
 *
 * @throws InstarError DataDirectoryInUse if another process changes the database, and the error that `damaged` creates for damaged files
 */
export async function readUnflushedWrites(directory: string, damaged: DamageErrorFactory): Promise<UnflushedWrites> {
  try {
    return await readLogs(directory, damaged)
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOENT') throw error
    throw createChangedDatabaseError(directory, error)
  }
}

async function readLogs(directory: string, damaged: DamageErrorFactory): Promise<UnflushedWrites> {
  const names = await readdir(directory).catch(ignoreMissingFile)
  const manifest = await readLevelManifest(directory, damaged)
  const batches: LoggedWriteBatch[] = []
  if (names === undefined || manifest === undefined) return { manifest, batches, afterGap: [] }
  const logs = listLiveLogs(names, manifest).map(name => join(directory, name))
  for (const [index, path] of logs.entries()) {
    const { records, end, endsAt } = readLevelLogRecords(await readFile(path))
    if (end === 'damaged') throw damaged(path, `it is damaged at byte ${endsAt}`)
    for (const record of records) {
      const batch = parseWriteBatch(record)
      const next = nextSequence(batches)
      const followsLog = index > 0 && record === records[0]
      if (followsLog && batch.sequence > (next ?? (await findFirstLoggedSequence(directory, manifest))))
        return { manifest, batches, afterGap: logs.slice(index) }
      if (next !== undefined && batch.sequence !== next)
        throw damaged(path, `operation ${batch.sequence} follows where ${next} is expected`)
      batches.push(batch)
    }
  }
  return { manifest, batches, afterGap: [] }
}

/**
 * Returns the sequence number at which the logs must begin. This number distinguishes an empty log that has lost its writes from a log that
 * never had any. The manifest's `lastSequence` gives only an upper bound, because it includes writes that were still in the log.
 */
async function findFirstLoggedSequence(
  directory: string,
  { flushedTable, lastSequence }: LevelManifest
): Promise<number> {
  const flushed = flushedTable === undefined ? undefined : await findLastSequenceInTable(directory, flushedTable)
  return (flushed ?? lastSequence) + 1
}

/**
 * Checks that the open database contains `batches`, which were read from its log before it was opened. Replays the batches if any are
 * missing.
 * @param manifest the manifest of the open database
 * @returns whether LevelDB had skipped some of the batches
 */
export async function replaySkippedBatches(
  db: BinaryLevelDatabase,
  manifest: LevelManifest | undefined,
  batches: readonly LoggedWriteBatch[]
): Promise<boolean> {
  const next = nextSequence(batches)
  if (next === undefined) return false
  // LevelDB skipped nothing if the manifest's last sequence number is at least that of the last batch. The manifest's number can be higher
  // if another process has written in the meantime.
  if (manifest === undefined || manifest.lastSequence >= next - 1) return false
  // Replay all batches. Replaying a batch that LevelDB has already applied is harmless.
  const asStored = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const
  for (const batch of batches) await db.batch([...batch.operations], { ...asStored, sync: batch === batches.at(-1) })
  return true
}

function nextSequence(batches: readonly LoggedWriteBatch[]): number | undefined {
  const last = batches.at(-1)
  return last === undefined ? undefined : last.sequence + last.operations.length
}

/** Returns the names of the logs that LevelDB will read, in order. */
function listLiveLogs(names: readonly string[], manifest: LevelManifest): readonly string[] {
  return names
    .flatMap(name => {
      const number = Number(/^([0-9]+)\.log$/.exec(name)?.[1] ?? Number.NaN)
      const isLive = number >= manifest.logsFrom || (number !== 0 && number === manifest.previousLog)
      return isLive ? [{ name, number }] : []
    })
    .sort((a, b) => a.number - b.number)
    .map(({ name }) => name)
}

/**
 * Ensures that the writes that preceded a synced write are durable too. Call it after each synced write, if the database also receives
 * unsynced writes.
 *
 * LevelDB syncs only its newest log, and starts a new log without syncing the old one. A power loss could then keep the synced write, and
 * erase the writes before it. Usually there is only one log, so this function only lists the directory.
 */
export function syncOlderLevelLogs(db: { readonly location?: string | undefined }): Promise<void> {
  return syncLevelLogs(db, 2)
}

/**
 * Makes all completed writes durable by syncing the database's log files. Unlike a synced write, this does not block other writes.
 * @param logsMin the function does nothing if the database has fewer logs than this
 */
export async function syncLevelLogs(
  { location }: { readonly location?: string | undefined },
  logsMin = 1
): Promise<void> {
  // A database in memory has no logs.
  if (location === undefined) return
  const names = (await readdir(location).catch(ignoreMissingFile)) ?? []
  const logs = names.filter(name => /^\d+\.log$/.test(name))
  if (logs.length < logsMin) return
  // Sync all logs, because a concurrent write may have started another one. A missing log is harmless, because LevelDB deletes a log only
  // after it has synced the table with that log's data.
  for (const name of logs) await syncPath(join(location, name)).catch(ignoreMissingFile)
}
