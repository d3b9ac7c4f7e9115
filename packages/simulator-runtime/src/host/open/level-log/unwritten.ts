import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { errorCodeOf, InstarError, unlessMissing } from '@instar/core'
import type { Database } from '../../state/merged-entries.js'
import { parseBatch, type LoggedBatch } from './batches.js'
import { readManifest, type Damaged } from './current.js'
import { readLogRecords } from './log-records.js'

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
