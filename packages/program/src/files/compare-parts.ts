// The inner loop of write-differences.ts. Worker threads load this file too, so it imports only Node's built-in modules.

import { read, readSync, write, writeSync } from 'node:fs'
import { promisify } from 'node:util'

/** The job of making one open file equal to another of the same size. Several threads can share this job. */
export interface FileComparisonJob {
  readonly source: number
  readonly target: number
  readonly size: number
  /** Whether the target contains only zeros, so that it need not be read. */
  readonly isEmpty: boolean
  /** Whether to use synchronous reads and writes, which are faster but block the thread. */
  readonly isUrgent: boolean
  /** A counter in shared memory: how many 1 MiB parts the threads have claimed. */
  readonly begun: Int32Array
}

type Transfer = (file: number, buffer: Buffer, start: number, length: number, at: number) => number | Promise<number>

interface FileAccessMode {
  readonly chunkBytes: number
  readonly read: Transfer
  readonly write: Transfer
}

const partBytes = 1024 * 1024
const [readLater, writeLater] = [promisify(read), promisify(write)]
/** Synchronous I/O, with chunks small enough that two stay in the CPU cache until they are compared. */
const syncAccess: FileAccessMode = { chunkBytes: 256 * 1024, read: readSync, write: writeSync }
const asyncAccess: FileAccessMode = {
  chunkBytes: partBytes,
  read: async (...args) => (await readLater(...args)).bytesRead,
  write: async (...args) => (await writeLater(...args)).bytesWritten
}

/**
 * Compares the files in parts of 1 MiB, and overwrites the target's blocks that differ. Returns whether it has written any.
 * @param between runs between two parts, and receives whether the last part was written to
 */
export async function writeDifferingBlocks(
  { source, target, size, isEmpty, isUrgent, begun }: FileComparisonJob,
  between?: (isWritten: boolean) => Promise<void>
): Promise<boolean> {
  const { chunkBytes, read, write } = isUrgent ? syncAccess : asyncAccess
  const [wanted, present] = [Buffer.allocUnsafe(Math.min(size, chunkBytes)), Buffer.alloc(Math.min(size, chunkBytes))]
  // If any byte differs, the whole block is rewritten. A new file uses larger blocks, because many small sparse holes would fragment it.
  const blockBytes = isEmpty ? 64 * 1024 : 4096
  let writes = 0
  for (;;) {
    let at = Atomics.add(begun, 0, 1) * partBytes
    const [end, writesBefore] = [Math.min(size, at + partBytes), writes]
    while (at < end) {
      const length = Math.min(chunkBytes, end - at)
      const reads = [read(source, wanted, 0, length, at), isEmpty ? length : read(target, present, 0, length, at)].map(
        async each => each
      )
      // Wait for both reads even if one fails, because both files must stay open until both reads have ended.
      await Promise.allSettled(reads)
      const count = Math.min(...(await Promise.all(reads)))
      // The running service has shortened the file. The next round notices that change.
      if (count === 0) return writes > 0
      for (const range of listDifferingRanges(wanted.subarray(0, count), present.subarray(0, count), blockBytes))
        for (let done = range.start; done < range.end; writes++)
          done += await write(target, wanted, done, range.end - done, at + done)
      at += count
    }
    if (end === size) return writes > 0
    await between?.(writes > writesBefore)
  }
}

/** Makes all threads stop once they have compared their current 1 MiB part of the file. */
export function cancelFileComparison({ begun, size }: FileComparisonJob): void {
  Atomics.store(begun, 0, Math.ceil(size / partBytes))
}

/** Lists the ranges of consecutive blocks in which two buffers of equal length differ. */
function listDifferingRanges(a: Buffer, b: Buffer, blockBytes: number): Array<{ start: number; end: number }> {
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
