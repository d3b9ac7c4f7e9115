/** Bytes as a string with one character per byte ("latin1"). Such strings can be the keys of a map, and `<` sorts them like LevelDB. */
export type ByteKey = string

/** A set of buffered writes that are not in the database yet. The value `null` deletes its key. */
export class WriteLayer {
  readonly entries = new Map<ByteKey, Buffer | null>()

  get(key: ByteKey): Buffer | null | undefined {
    return this.entries.get(key)
  }

  /** Adds later writes. They replace earlier writes to the same keys. */
  merge(later: WriteLayer): void {
    for (const [key, value] of later.entries) this.entries.set(key, value)
  }
}

/** A range of database keys. `lowerInside` and `upperInside` say whether the bounds belong to the range. */
export interface ByteKeyRange {
  readonly lower: ByteKey
  readonly lowerInside: boolean
  readonly upper: ByteKey
  readonly upperInside: boolean
}

export function isKeyInRange(range: ByteKeyRange, key: ByteKey): boolean {
  if (key < range.lower || (key === range.lower && !range.lowerInside)) return false
  return key < range.upper || (key === range.upper && range.upperInside)
}

/**
 * Merges the writes of several layers, in the order of their keys. If layers write the same key, the last one wins. The result is a copy,
 * so later writes do not change it.
 */
export function mergeLayerEntries(
  layers: readonly WriteLayer[],
  range: ByteKeyRange,
  reverse: boolean
): Array<[key: ByteKey, value: Buffer | null]> {
  const merged = new Map<ByteKey, Buffer | null>()
  for (const layer of layers) {
    for (const [key, value] of layer.entries) if (isKeyInRange(range, key)) merged.set(key, value)
  }
  const sorted = [...merged].sort(([a], [b]) => (a < b ? -1 : 1))
  return reverse ? sorted.reverse() : sorted
}

export function byteKeyToBuffer(key: ByteKey): Buffer {
  return Buffer.from(key, 'latin1')
}
