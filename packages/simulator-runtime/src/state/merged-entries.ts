import { defined } from '@instar/core'
import type { Database, Snapshot } from '@instar/disk/level'
import type { EntrySource } from './access.js'
import { toBytes, type ByteKey, type KeyRange, entriesOf, type Layer } from './layer.js'

interface ReadOptions {
  readonly reverse: boolean
  readonly limit: number
  readonly snapshot?: Snapshot | undefined
  /** The maximum number of bytes that one read from the database returns. Default: 16 KiB. */
  readonly highWaterMarkBytes?: number
}

/** The options for reading a whole range in large chunks. With small chunks, most of the time would be spent waiting for LevelDB's worker thread. */
const inBulk: ReadOptions = { reverse: false, limit: -1, highWaterMarkBytes: 256 * 1024 }

export function storedEntries(db: Database, range: KeyRange, options = inBulk): EntrySource {
  const iterator = db.iterator({
    [range.lowerInside ? 'gte' : 'gt']: toBytes(range.lower),
    [range.upperInside ? 'lte' : 'lt']: toBytes(range.upper),
    reverse: options.reverse,
    limit: options.limit,
    ...defined({ snapshot: options.snapshot, highWaterMarkBytes: options.highWaterMarkBytes })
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
export function mergedEntries(db: Database, layers: readonly Layer[], range: KeyRange, how: ReadOptions): EntrySource {
  const { reverse, limit } = how
  const writes = entriesOf(layers, range, reverse)
  if (writes.length === 0) return storedEntries(db, range, { reverse, limit })
  const stored = storedEntries(db, range, { reverse, limit: -1 })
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

/** Yields all entries of `source` in chunks. Closes the source afterwards, even if the consumer stops early. */
export async function* partsOf(source: EntrySource, count = 500): AsyncGenerator<Array<[key: ByteKey, value: Buffer]>> {
  try {
    for (let part = await source.next(count); part.length > 0; part = await source.next(count)) yield part
  } finally {
    await source.close()
  }
}
