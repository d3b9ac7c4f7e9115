// Makes a file equal to another one, and writes only the blocks that differ. That leaves little to sync for a large database, and keeps
// the holes of a sparse file.

import { closeSync, fstatSync, openSync, read, readSync, write, writeSync } from 'node:fs'
import { truncate } from 'node:fs/promises'
import { promisify } from 'node:util'
import { syncPath } from '@instar/disk'

interface Differences {
  readonly source: Buffer
  readonly target: Buffer
  /** The size that the target gets. */
  readonly size: number
  /** Set it if callers wait, and the disk is local. Synchronous calls with small chunks are then about three times as fast. */
  readonly isUrgent: boolean
  /** Whether the caller will sync the target. Urgent work then begins to flush it early. */
  readonly isDurable: boolean
  /** Runs after each MiB. */
  readonly rest: () => Promise<void>
}

type Transfer = (file: number, buffer: Buffer, start: number, length: number, at: number) => number | Promise<number>

interface Access {
  readonly chunkBytes: number
  readonly read: Transfer
  readonly write: Transfer
}

const restBytes = 1024 * 1024
const [readLater, writeLater] = [promisify(read), promisify(write)]
/** Two chunks of this size stay in the processor's cache until they are compared. */
const urgent: Access = { chunkBytes: 256 * 1024, read: readSync, write: writeSync }
const patient: Access = {
  chunkBytes: restBytes,
  read: async (...words) => (await readLater(...words)).bytesRead,
  write: async (...words) => (await writeLater(...words)).bytesWritten
}

/** Returns whether it has changed the target. */
export async function writeDifferences(init: Differences): Promise<boolean> {
  const from = openSync(init.source, 'r')
  try {
    const to = openSync(init.target, 'r+')
    return await compare(init, from, to).finally(() => closeSync(to))
  } finally {
    closeSync(from)
  }
}

async function compare(init: Differences, from: number, to: number): Promise<boolean> {
  const { target, size, isUrgent, isDurable, rest } = init
  const { chunkBytes, read, write } = isUrgent ? urgent : patient
  const length = Math.min(size, chunkBytes)
  const [wanted, present] = [Buffer.allocUnsafe(length), Buffer.allocUnsafe(length)]
  const sizeBefore = fstatSync(to).size
  // Small holes would fragment a new file.
  const blockBytes = sizeBefore === 0 ? 64 * 1024 : 4096
  let isWritten = sizeBefore !== size
  if (isWritten) await truncate(target, size)
  let [flushed, isFlushing, isDirty] = [Promise.resolve(), false, false]
  try {
    for (let at = 0; at < size;) {
      if (at > 0 && at % restBytes < length) await rest()
      const counts = [read(from, wanted, 0, length, at), read(to, present, 0, length, at)]
      const count = Math.min(...(await allEnded(counts)))
      if (count === 0) break
      for (const { start, end } of differingRanges(wanted.subarray(0, count), present.subarray(0, count), blockBytes)) {
        isWritten = isDirty = true
        for (let done = start; done < end;) done += await write(to, wanted, done, end - done, at + done)
      }
      at += count
      if (!isUrgent || !isDurable || !isDirty || isFlushing || at >= size) continue
      // The disk works while the comparison goes on. Linux reports a failed write only once, so a failure stays in `flushed`.
      ;[isFlushing, isDirty] = [true, false]
      flushed = syncPath(target)
      flushed.then(
        () => (isFlushing = false),
        () => undefined
      )
    }
  } finally {
    await flushed
  }
  return isWritten
}

/** A file must stay open until its read has ended, even if the other read has failed. */
async function allEnded(counts: ReadonlyArray<number | Promise<number>>): Promise<number[]> {
  const reads = counts.map(async each => each)
  await Promise.allSettled(reads)
  return Promise.all(reads)
}

/** Lists the runs of blocks in which two buffers of one length differ. */
function differingRanges(a: Buffer, b: Buffer, blockBytes: number): Array<{ start: number; end: number }> {
  const ranges: Array<{ start: number; end: number }> = []
  if (a.equals(b)) return ranges
  for (let start = 0; start < a.length; start += blockBytes) {
    const end = Math.min(a.length, start + blockBytes)
    if (a.compare(b, start, end, start, end) === 0) continue
    const last = ranges.at(-1)
    if (last?.end === start) last.end = end
    else ranges.push({ start, end })
  }
  return ranges
}
