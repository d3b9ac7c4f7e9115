/** How many stores keep each key. */
export const replicationFactor = 3

/** Consistent hashing: stores and keys lie on a circle, and a key belongs to the stores that follow it. */
export class Ring {
  /** The ids of all stores, in their order on the circle. */
  readonly stores: readonly string[]
  /** A hash of the list of stores. Two peers have the same ring id if they know the same stores. */
  readonly id: number

  constructor(stores: readonly string[]) {
    this.stores = stores.toSorted().sort((a, b) => hashToUint32(a) - hashToUint32(b))
    this.id = hashToUint32(this.stores.join())
  }

  /** Returns the stores that keep a key. */
  ownersOf(key: string): string[] {
    return this.#listStoresAfter(key).slice(0, replicationFactor)
  }

  /**
   * Returns the stores that a read queries: the key's owners and the next store. If an owner has just joined, that next store may still
   * hold the copy.
   */
  readersOf(key: string): string[] {
    return this.#listStoresAfter(key).slice(0, replicationFactor + 1)
  }

  /** Whether the two stores are close enough on the ring that some read queries both. */
  areNeighbours(a: string, b: string): boolean {
    return this.readersOf(a).includes(b) || this.readersOf(b).includes(a)
  }

  #listStoresAfter(key: string): string[] {
    const position = hashToUint32(key)
    const before = this.stores.filter(id => hashToUint32(id) < position)
    return [...this.stores.slice(before.length), ...before]
  }
}

/**
 * Hashes a text with 32-bit FNV-1a. It does not use `node:crypto`, because the scheduling function also needs the ring, and cannot import
 * that module.
 */
export function hashToUint32(text: string): number {
  let sum = 0x811c9dc5
  for (let i = 0; i < text.length; i++) sum = Math.imul(sum ^ text.charCodeAt(i), 0x01000193)
  // Mix once more, so that keys which differ only at their end lie far apart.
  return Math.imul(sum ^ (sum >>> 16), 0x9e3779b1) >>> 0
}
