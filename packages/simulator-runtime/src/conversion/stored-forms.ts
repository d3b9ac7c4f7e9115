// Reads the old and the new forms of a conversion's entries together.

import type { EntryChunkIterator } from '../state/access.js'
import type { ByteKey } from '../state/write-layer.js'

/** A key, with its value in the state below and its value beside that state. At least one of them exists. */
export type StoredForms = readonly [key: ByteKey, below: Buffer | undefined, beside: Buffer | undefined]

/** Returns items in chunks. An empty chunk is the end. */
export interface ChunkIterator<T> {
  next(count: number): Promise<T[]>
  close(): Promise<void>
}

/** Returns the first chunk, and closes the iterator. */
export async function takeFirst<T>(source: ChunkIterator<T>, count: number): Promise<T[]> {
  try {
    return await source.next(count)
  } finally {
    await source.close()
  }
}

/** Merges two sorted iterators, and pairs their values that have the same key. */
export function joinByKey(
  below: EntryChunkIterator,
  beside: EntryChunkIterator,
  reverse: boolean
): ChunkIterator<StoredForms> {
  // Each side holds its unread entries in reverse order.
  const createSide = (source: EntryChunkIterator) => ({
    source,
    ahead: new Array<[ByteKey, Buffer]>(),
    hasEnded: false
  })
  const sides = [createSide(below), createSide(beside)] as const
  const [left, right] = sides
  const needsChunk = ({ ahead, hasEnded }: typeof left): boolean => ahead.length === 0 && !hasEnded
  return {
    async next(count) {
      for (const side of sides.filter(needsChunk)) {
        side.ahead = (await side.source.next(count)).reverse()
        side.hasEnded = side.ahead.length === 0
      }
      const joined: StoredForms[] = []
      while (joined.length < count && !needsChunk(left) && !needsChunk(right)) {
        const [a, b] = [left.ahead.at(-1)?.[0], right.ahead.at(-1)?.[0]]
        const key = a === undefined || (b !== undefined && b < a !== reverse) ? b : a
        if (key === undefined) break
        joined.push([
          key,
          key === a ? left.ahead.pop()?.[1] : undefined,
          key === b ? right.ahead.pop()?.[1] : undefined
        ])
      }
      return joined
    },
    async close() {
      await Promise.all([below.close(), beside.close()])
    }
  }
}
