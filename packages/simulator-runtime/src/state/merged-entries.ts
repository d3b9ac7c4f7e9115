import { omitUndefined } from '@instar/formats'
import type { LevelSnapshot } from '@instar/disk/level'
import type { StateDatabase } from './database.js'
import type { EntryChunkIterator } from './access.js'
import { subtractPrefixes } from './view.js'
import { type ByteKey, type ByteKeyRange, byteKeyToBuffer, mergeLayerEntries, type WriteLayer } from './write-layer.js'

export interface ReadOptions {
  readonly reverse: boolean
  readonly limit: number
  readonly snapshot?: LevelSnapshot | undefined
  /** The maximum number of bytes that one read from the database returns. Default: 16 KiB. */
  readonly highWaterMarkBytes?: number
}

/** The options for reading a whole range in large chunks. With small chunks, most of the time would be spent waiting for LevelDB's worker thread. */
export const bulkReadOptions: ReadOptions = { reverse: false, limit: -1, highWaterMarkBytes: 256 * 1024 }

export function iterateStoredEntries(
  db: StateDatabase,
  range: ByteKeyRange,
  options = bulkReadOptions
): EntryChunkIterator {
  const iterator = db.iterator({
    [range.lowerInside ? 'gte' : 'gt']: byteKeyToBuffer(range.lower),
    [range.upperInside ? 'lte' : 'lt']: byteKeyToBuffer(range.upper),
    reverse: options.reverse,
    limit: options.limit,
    ...omitUndefined({ snapshot: options.snapshot, highWaterMarkBytes: options.highWaterMarkBytes })
  })
  return {
    next: async count => {
      const entries = await iterator.nextv(count)
      return entries.map(([key, value]): [ByteKey, Buffer] => [key.toString('latin1'), value])
    },
    close: () => iterator.close()
  }
}

/** Merges stored entries with the writes of `layers`, which are not stored yet. A write replaces the stored entry with the same key. */
export function iterateMergedEntries(
  db: StateDatabase,
  layers: readonly WriteLayer[],
  range: ByteKeyRange,
  how: ReadOptions
): EntryChunkIterator {
  const { reverse, limit } = how
  const writes = mergeLayerEntries(layers, range, reverse)
  if (writes.length === 0) return iterateStoredEntries(db, range, { reverse, limit })
  const stored = iterateStoredEntries(db, range, { reverse, limit: -1 })
  let at = 0
  let ahead: Array<[ByteKey, Buffer]> = []
  let ended = false

  async function next(count: number): Promise<Array<[ByteKey, Buffer]>> {
    const merged: Array<[ByteKey, Buffer]> = []
    while (merged.length < count) {
      if (ahead.length === 0 && !ended) {
        ahead = (await stored.next(count)).reverse()
        ended = ahead.length === 0
      }
      const old = ahead.at(-1)
      const write = writes[at]
      if (old === undefined && write === undefined) break
      if (write === undefined || (old !== undefined && (reverse ? old[0] > write[0] : old[0] < write[0]))) {
        merged.push(old as [ByteKey, Buffer])
        ahead.pop()
        continue
      }
      if (old !== undefined && old[0] === write[0]) ahead.pop()
      if (write[1] !== null) merged.push([write[0], write[1]])
      at++
    }
    return merged
  }

  return { next, close: () => stored.close() }
}

/** Joins iterators into one. It opens all of them now, so that they show one moment and need no snapshot later. */
export function chainEntryIterators(openers: ReadonlyArray<() => EntryChunkIterator>): EntryChunkIterator {
  const sources = openers.map(open => open())
  return {
    async next(count) {
      for (let source = sources[0]; source !== undefined; source = sources[0]) {
        const entries = await source.next(count)
        if (entries.length > 0) return entries
        await sources.shift()?.close()
      }
      return []
    },
    async close() {
      await Promise.all(sources.splice(0).map(each => each.close()))
    }
  }
}

/** Returns the stored entries of a range, without those under the `skipped` prefixes. */
export function iterateEntriesExcept(
  db: StateDatabase,
  range: ByteKeyRange,
  skipped: readonly ByteKey[] = []
): EntryChunkIterator {
  return chainEntryIterators(subtractPrefixes(range, skipped).map(each => () => iterateStoredEntries(db, each)))
}

/** Yields all entries of `source` in chunks. Closes the source afterwards, even if the consumer stops early. */
export async function* iterateEntryChunks(
  source: EntryChunkIterator,
  count = 500
): AsyncGenerator<Array<[key: ByteKey, value: Buffer]>> {
  try {
    for (let part = await source.next(count); part.length > 0; part = await source.next(count)) yield part
  } finally {
    await source.close()
  }
}
