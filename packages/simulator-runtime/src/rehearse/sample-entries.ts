// Picks a sample of a state's entries. Entries of one collection share a key prefix, such as a sublevel or `user:`. Simply taking the first
// entries would miss a small collection that sorts after a large one.
//
// So the sample is a breadth-first search over key ranges. Each step takes a few entries from a range. It splits the rest of the range in
// two, at the first byte in which the keys differ, and adds both halves to a queue. If the search runs to its end, it returns every entry
// exactly once.

import { useAndClose } from '@instar/core'
import type { BinaryLevelDatabase, LevelSnapshot } from '@instar/disk/level'

/** The keys from `gte` (inclusive) to `lt` (exclusive). */
export interface BufferKeyRange {
  readonly gte: Buffer
  readonly lt: Buffer
}

const entriesPerRange = 16

/** Returns the entries of these ranges in small chunks, in an order that reaches many different key prefixes early. */
export async function* sampleStateEntries(
  db: BinaryLevelDatabase,
  snapshot: LevelSnapshot,
  ranges: readonly BufferKeyRange[]
): AsyncGenerator<Array<[Buffer, Buffer]>, void> {
  const queue = [...ranges]
  for (const { gte, lt } of queue) {
    const iterator = db.iterator({ gte, lt, snapshot })
    // The database may return fewer entries than requested if they are large, so a short chunk does not mean that the range has ended.
    const part = await useAndClose(iterator, () => iterator.nextv(entriesPerRange))
    const [taken] = part.at(-1) ?? []
    if (taken === undefined) continue
    yield part
    const rest = { gt: taken, lt, snapshot, limit: 1 }
    const [first] = await db.keys(rest).all()
    if (first === undefined) continue
    const [last = first] = await db.keys({ ...rest, reverse: true }).all()
    const middle = findMiddleKey(first, last)
    queue.push({ gte: first, lt: middle }, { gte: middle, lt })
  }
}

/** Returns a short key between `first` (exclusive) and `last` (inclusive). If the two are equal, returns that key. */
function findMiddleKey(first: Buffer, last: Buffer): Buffer {
  const at = last.findIndex((byte, i) => byte !== first[i])
  if (at < 0) return last
  return Buffer.concat([last.subarray(0, at), Buffer.of(Math.ceil(((first[at] ?? 0) + last.readUInt8(at)) / 2))])
}
