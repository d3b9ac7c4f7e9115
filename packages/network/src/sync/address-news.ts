import { crc32 } from 'node:zlib'
import type { KnownPeer } from '../store/store.js'

const rememberedMax = 2000

/** Tracks which addresses each neighbour has sent or received, so that a sync does not repeat them. */
export class AddressNews {
  readonly #shared = new Map<string, Set<number>>()

  /**
   * Selects the peers whose addresses the neighbour lacks, and marks them as shared. The first peer of the list is always included, so that
   * lost addresses are eventually sent again.
   */
  take(neighbour: string, peers: readonly KnownPeer[], countMax: number): readonly KnownPeer[] {
    const shared = this.#shared.get(neighbour)
    const news = peers.filter((each, i) => i === 0 || shared?.has(hashOf(each)) !== true).slice(0, countMax)
    this.note(neighbour, news)
    return news
  }

  note(neighbour: string, peers: readonly KnownPeer[]): void {
    const shared = this.#shared.get(neighbour) ?? new Set()
    if (shared.size > rememberedMax) shared.clear()
    for (const each of peers) shared.add(hashOf(each))
    this.#shared.set(neighbour, shared)
  }

  /** Clears the record of the addresses shared with a neighbour. Call it when an exchange has failed, or the neighbour has disconnected. */
  forget(neighbour: string): void {
    this.#shared.delete(neighbour)
  }
}

function hashOf({ addresses }: KnownPeer): number {
  return crc32(addresses.join())
}
