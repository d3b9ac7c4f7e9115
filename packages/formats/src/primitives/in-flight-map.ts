const deletionsPerMap = 256

/**
 * A map for short-lived entries, such as running calls.
 *
 * A long-lived `Map` makes such entries expensive to garbage-collect. After some deletions, V8 replaces the map's hash table, but the
 * discarded table still refers to its entries. Once one table reaches the heap's old generation, V8 allocates all later tables in the old
 * generation too. Every finished call would then survive until a full garbage collection. This class avoids the problem by regularly
 * copying its entries to a new `Map`.
 */
export class InFlightMap<Key, Value> {
  #map = new Map<Key, Value>()
  #deletions = 0

  /** The number of entries. */
  get size(): number {
    return this.#map.size
  }

  /** Returns the value of the key, or undefined if there is none. */
  get(key: Key): Value | undefined {
    return this.#map.get(key)
  }

  /** Adds an entry, or replaces its value. */
  set(key: Key, value: Value): void {
    this.#map.set(key, value)
  }

  /** Removes an entry. Returns false if there was none. */
  delete(key: Key): boolean {
    if (!this.#map.delete(key)) return false
    // The threshold grows with the size of the map. So a large map is copied less often, and a deletion takes amortised constant time.
    if (++this.#deletions > deletionsPerMap + this.#map.size) {
      this.#map = new Map(this.#map)
      this.#deletions = 0
    }
    return true
  }

  /** Visits the entries in the order of their insertion. Skips entries that are added or deleted during the loop. */
  *[Symbol.iterator](): Generator<[Key, Value]> {
    for (const key of [...this.#map.keys()]) if (this.#map.has(key)) yield [key, this.#map.get(key) as Value]
  }
}
