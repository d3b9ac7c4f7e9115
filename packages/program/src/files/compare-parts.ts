// The inner loop of write-differences.ts. Threads load this file too, so it imports only Node's own modules.

import { read, readSync, write, writeSync } from 'node:fs'
import { promisify } from 'node:util'

/** Two open files of one size. Several threads can share the work. */
export interface Comparison {
  readonly source: number
  readonly target: number
  readonly size: number
  /** Whether the target has only zeros, which need no reading. */
  readonly isEmpty: boolean
  /** Whether to make synchronous calls. */
  readonly isUrgent: boolean
  /** One number in shared memory: how many parts have been begun. */
  readonly begun: Int32Array
}

type Transfer = (file: number, buffer: Buffer, start: number, length: number, at: number) => number | Promise<number>

interface Access {
  readonly chunkBytes: number
  readonly read: Transfer
  readonly write: Transfer
}

const partBytes = 1024 * 1024
const [readLater, writeLater] = [promisify(read), promisify(write)]
/** Two chunks of this size stay in the processor's cache until they are compared. */
const urgent: Access = { chunkBytes: 256 * 1024, read: readSync, write: writeSync }
const patient: Access = {
  chunkBytes: partBytes,
  read: async (...words) => (await readLater(...words)).bytesRead,
  write: async (...words) => (await writeLater(...words)).bytesWritten
}

/**
 * Takes one MiB after the other, and writes the blocks that differ. Returns whether it has written any.
 *
 * @param between runs between two parts, and learns whether the last one has changed
 */
export async function compareParts(
  { source, target, size, isEmpty, isUrgent, begun }: Comparison,
  between?: (isWritten: boolean) => Promise<void>
): Promise<boolean> {
  const { chunkBytes, read, write } = isUrgent ? urgent : patient
  const [wanted, present] = [Buffer.allocUnsafe(Math.min(size, chunkBytes)), Buffer.alloc(Math.min(size, chunkBytes))]
  // A difference makes the loop write a whole block. Small holes would fragment a new file.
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
      // Both files must stay open until both reads have ended.
      await Promise.allSettled(reads)
      const count = Math.min(...(await Promise.all(reads)))
      // The running service has shortened the file. The next round notices that change.
      if (count === 0) return writes > 0
      for (const range of differingRanges(wanted.subarray(0, count), present.subarray(0, count), blockBytes))
        for (let done = range.start; done < range.end; writes++)
          done += await write(target, wanted, done, range.end - done, at + done)
      at += count
    }
    if (end === size) return writes > 0
    await between?.(writes > writesBefore)
  }
}

/** Makes all threads end after their present part. */
export function skipRest({ begun, size }: Comparison): void {
  Atomics.store(begun, 0, Math.ceil(size / partBytes))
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
