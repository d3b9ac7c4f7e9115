import { crc32 } from 'node:zlib'
import type { KnownPeerAddresses } from '../store/store.js'

const hashesPerNeighbourMax = 2000

/** Tracks which addresses each neighbour has sent or received, so that a sync does not repeat them. */
export class SharedAddressTracker {
  readonly #shared = new Map<string, Set<number>>()

  /**
   * Selects the peers whose addresses the neighbour lacks, and marks them as shared. The first entry of `peers` is included even if it was
   * shared before. So addresses that the neighbour has lost are eventually sent again.
   */
  takeUnshared(
    neighbour: string,
    peers: readonly KnownPeerAddresses[],
    countMax: number
  ): readonly KnownPeerAddresses[] {
    const shared = this.#shared.get(neighbour)
    const unshared = peers.filter((each, i) => i === 0 || shared?.has(hashAddresses(each)) !== true).slice(0, countMax)
    this.markShared(neighbour, unshared)
    return unshared
  }

  markShared(neighbour: string, peers: readonly KnownPeerAddresses[]): void {
    const shared = this.#shared.get(neighbour) ?? new Set()
    if (shared.size > hashesPerNeighbourMax) shared.clear()
    for (const each of peers) shared.add(hashAddresses(each))
    this.#shared.set(neighbour, shared)
  }

  /** Clears the record of the addresses shared with a neighbour. Call it when an exchange has failed, or the neighbour has disconnected. */
  forget(neighbour: string): void {
    this.#shared.delete(neighbour)
  }
}

function hashAddresses({ addresses }: KnownPeerAddresses): number {
  return crc32(addresses.join())
}
