import { invariant } from '../errors.js'

/** An ordered collection with a known length, such as an array. */
export interface Sequence<T> extends Iterable<T> {
  readonly length: number
}

/** Returns at most `count` items from the start, without reading the other items. */
export function takeFirst<T>(items: Iterable<T>, count: number): T[] {
  const first: T[] = []
  for (const item of items) {
    if (first.length >= count) break
    first.push(item)
  }
  return first
}

/** Joins sequences without copying them. */
export function concatSequences<T>(parts: ReadonlyArray<Sequence<T>>): Sequence<T> {
  if (parts.length <= 1) return parts[0] ?? []
  return {
    length: parts.reduce((sum, { length }) => sum + length, 0),
    [Symbol.iterator]: () => flattenIterables(parts)
  }
}

function* flattenIterables<T>(parts: Iterable<Iterable<T>>): Generator<T> {
  for (const part of parts) yield* part
}

/**
 * A sorted list of distinct items. It is stored in short arrays, so an insertion or deletion moves few items even in a long list. Libraries
 * such as sorted-btree do not fit, because they search by key, while the roster searches by predicate (see `range`).
 */
export class SortedList<T> implements Sequence<T> {
  /** The items in order, split into short arrays. No chunk is empty. */
  readonly #chunks: T[][] = []
  readonly #isBefore: (a: T, b: T) => boolean
  readonly #chunkLengthMax: number
  #length = 0
  #revision = 0

  constructor(isBefore: (a: T, b: T) => boolean, chunkLengthMax = 32) {
    this.#isBefore = isBefore
    this.#chunkLengthMax = chunkLengthMax
  }

  get length(): number {
    return this.#length
  }

  /** The number of changes so far. */
  get revision(): number {
    return this.#revision
  }

  /** Whether the list contains the item. */
  has(item: T): boolean {
    const { chunk, index } = this.#find(each => this.#isBefore(each, item))
    return chunk[index] === item
  }

  /** Replaces the item that compares equal to the given item, and returns the old one. The list must contain such an item. */
  replace(item: T): T {
    const { chunk, index } = this.#find(each => this.#isBefore(each, item))
    const found = chunk[index]
    invariant(found !== undefined && !this.#isBefore(item, found), 'the item to replace is not in the sorted list')
    chunk[index] = item
    this.#revision++
    return found
  }

  /** Inserts an item at its place in the order. The list must not contain the item yet. */
  add(item: T): void {
    const { chunk, chunkIndex, index } = this.#find(each => this.#isBefore(each, item))
    if (index === chunk.length) chunk.push(item)
    else chunk.splice(index, 0, item)
    this.#revision++
    if (this.#length++ === 0) this.#chunks.push(chunk)
    if (chunk.length <= this.#chunkLengthMax) return
    const half = chunk.length >> 1
    this.#chunks.splice(chunkIndex, 1, chunk.slice(0, half), chunk.slice(half))
  }

  /** Removes the item that compares equal to the given item. The list must contain such an item. */
  delete(item: T): void {
    const { chunk, chunkIndex, index } = this.#find(each => this.#isBefore(each, item))
    const [found] = chunk.splice(index, 1)
    invariant(found !== undefined && !this.#isBefore(item, found), 'the item to delete is not in the sorted list')
    if (chunk.length === 0) this.#chunks.splice(chunkIndex, 1)
    this.#revision++
    this.#length--
  }

  /** Skips items while `isSkipped` holds, and then returns items while `isTaken` holds. The skipped items must be a prefix of the list. */
  range(isSkipped: (item: T) => boolean, isTaken: (item: T) => boolean): T[] {
    const taken: T[] = []
    for (let { chunkIndex, index } = this.#find(isSkipped); chunkIndex < this.#chunks.length; chunkIndex++, index = 0) {
      for (const chunk = this.#chunks[chunkIndex] ?? []; index < chunk.length; index++) {
        const item = chunk[index] as T
        if (!isTaken(item)) return taken
        taken.push(item)
      }
    }
    return taken
  }

  /** Returns a copy of at most `count` items from the start. */
  first(count: number): T[] {
    const chunk = this.#chunks[0] ?? []
    return chunk.length >= Math.min(count, this.#length) ? chunk.slice(0, count) : takeFirst(this, count)
  }

  /** Copies all items, in order. */
  toArray(): T[] {
    const items = new Array<T>(this.#length)
    let index = 0
    for (const chunk of this.#chunks) for (const item of chunk) items[index++] = item
    return items
  }

  /** Iterates over the items, in order. */
  [Symbol.iterator](): Iterator<T> {
    return flattenIterables(this.#chunks)
  }

  /** Returns the position of the first item for which `isSkipped` is false. If all items are skipped, returns the end of the last chunk. */
  #find(isSkipped: (item: T) => boolean): { chunk: T[]; chunkIndex: number; index: number } {
    const skipped = countMatchingPrefix(this.#chunks, chunk => isSkipped(chunk[chunk.length - 1] as T))
    const chunkIndex = Math.max(0, Math.min(skipped, this.#chunks.length - 1))
    const chunk = this.#chunks[chunkIndex] ?? []
    return { chunk, chunkIndex, index: countMatchingPrefix(chunk, isSkipped) }
  }
}

/** Counts the matching items by binary search. The matching items must form a prefix of the array. */
export function countMatchingPrefix<T>(items: readonly T[], matches: (item: T) => boolean): number {
  let low = 0
  for (let high = items.length; low < high;) {
    const middle = (low + high) >> 1
    if (matches(items[middle] as T)) low = middle + 1
    else high = middle
  }
  return low
}
