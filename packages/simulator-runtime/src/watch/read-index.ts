import { IntervalTree } from '@flatten-js/interval-tree'
import { isKeyInRange, type ByteKey, type ByteKeyRange } from '../state/write-layer.js'
import { allStatesKeyRange } from '../state/key-spaces.js'

/** The keys and ranges that one run of a query has read. */
export interface KeysAndRangesRead {
  readonly keys: ReadonlySet<ByteKey>
  readonly ranges: readonly ByteKeyRange[]
}

interface RangeReaders {
  readonly range: ByteKeyRange
  readonly ids: Set<number>
}

/**
 * The methods of the interval tree that this file uses. They are declared here, because the package's own types do not resolve with Node's
 * module resolution.
 */
interface RangeTree {
  insert(bounds: [ByteKey, ByteKey], readers: RangeReaders): void
  remove(bounds: [ByteKey, ByteKey], readers: RangeReaders): void
  search(bounds: [ByteKey, ByteKey]): RangeReaders[]
}

/** The approximate memory use of one index entry in bytes, not counting its keys. */
const entryBytes = 256
/** The fraction of the index's memory that one run of a query may use. */
const sharePerRunMax = 1 / 64

/** An index from database keys to the runs of watched queries that have read them. A lookup takes logarithmic time. */
export class QueryReadIndex {
  readonly #bytesMax: number
  readonly #runs = new Map<number, KeysAndRangesRead>()
  readonly #byKey = new Map<ByteKey, Set<number>>()
  readonly #byRange = new Map<string, RangeReaders>()
  readonly #tree = new (IntervalTree as new () => RangeTree)()
  #bytes = 0

  /**
   * Creates an empty index.
   * @param bytesMax the memory limit. If the keys that a query run has read do not fit, the index treats that run as having read all keys.
   */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  ids(): Iterable<number> {
    return this.#runs.keys()
  }

  get isEmpty(): boolean {
    return this.#runs.size === 0
  }

  add(id: number, exact: KeysAndRangesRead): void {
    this.delete(id)
    const fits = estimateBytes(exact) <= Math.min(this.#bytesMax * sharePerRunMax, this.#bytesMax - this.#bytes)
    const reads = fits ? exact : { keys: new Set<ByteKey>(), ranges: [allStatesKeyRange] }
    this.#runs.set(id, reads)
    this.#bytes += estimateBytes(reads)
    for (const key of reads.keys) this.#byKey.set(key, (this.#byKey.get(key) ?? new Set<number>()).add(id))
    for (const range of reads.ranges) (this.#byRange.get(toRangeId(range)) ?? this.#addRange(range)).ids.add(id)
  }

  delete(id: number): void {
    const reads = this.#runs.get(id)
    if (reads === undefined) return
    this.#runs.delete(id)
    this.#bytes -= estimateBytes(reads)
    for (const key of reads.keys) {
      const ids = this.#byKey.get(key)
      ids?.delete(id)
      if (ids?.size === 0) this.#byKey.delete(key)
    }
    for (const name of reads.ranges.map(toRangeId)) {
      const readers = this.#byRange.get(name)
      readers?.ids.delete(id)
      if (readers?.ids.size !== 0) continue
      this.#byRange.delete(name)
      this.#tree.remove([readers.range.lower, readers.range.upper], readers)
    }
  }

  /** Returns the ids of the runs that have read this key, or a range that contains it. An id can occur twice. */
  findReaders(key: ByteKey): number[] {
    const found = [...(this.#byKey.get(key) ?? [])]
    // Check the range again, because the tree treats both bounds as inclusive.
    for (const { range, ids } of this.#tree.search([key, key])) if (isKeyInRange(range, key)) found.push(...ids)
    return found
  }

  #addRange(range: ByteKeyRange): RangeReaders {
    const readers = { range, ids: new Set<number>() }
    this.#byRange.set(toRangeId(range), readers)
    this.#tree.insert([range.lower, range.upper], readers)
    return readers
  }
}

function toRangeId({ lower, lowerInside, upper, upperInside }: ByteKeyRange): string {
  return JSON.stringify([lower, lowerInside, upper, upperInside])
}

function estimateBytes({ keys, ranges }: KeysAndRangesRead): number {
  let bytes = 0
  for (const key of keys) bytes += entryBytes + key.length
  for (const { lower, upper } of ranges) bytes += 2 * (entryBytes + lower.length + upper.length)
  return bytes
}
