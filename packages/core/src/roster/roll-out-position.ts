import { sha256Hex } from '../codec/hash.js'

/** Caches the last result. The rules ask for this peer's roll-out position several times per step, and hashing takes microseconds. */
let last: Placed | undefined

/**
 * Returns a peer's position in the roll-out order, in the range [0, 1). Positions come from a hash, so they are evenly distributed and
 * differ for each version.
 */
export function placeOf(peer: string, versionHash: string): number {
  last = toPlaced(peer, versionHash, last)
  return last.place
}

/** Returns a peer with its roll-out position (see `placeOf`). Reuses `known` if the result would be the same. */
export function toPlaced(peer: string, versionHash: string, known?: Placed): Placed {
  if (known?.versionHash === versionHash && known.peer === peer) return known
  return { peer, versionHash, place: parseInt(sha256Hex(peer, versionHash).slice(0, 8), 16) / 0x1_0000_0000 }
}

/** A peer and its position in the roll-out order of one version. */
export interface Placed {
  readonly versionHash: string
  readonly peer: string
  readonly place: number
}

/** Orders peers by roll-out position, and breaks ties by id. */
export function isPlacedBefore(a: Pick<Placed, 'peer' | 'place'>, b: Pick<Placed, 'peer' | 'place'>): boolean {
  return a.place === b.place ? a.peer < b.peer : a.place < b.place
}
