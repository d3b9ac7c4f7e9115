import { sha256Hex } from '../codec/hash.js'

/** Caches the last result. The rules ask for this peer's roll-out position several times per step, and hashing takes microseconds. */
let last: PeerWithRollOutPosition | undefined

/**
 * Returns a peer's position in the roll-out order, in the range [0, 1). Positions come from a hash, so they are evenly distributed and
 * differ for each version.
 */
export function computeRollOutPosition(peer: string, versionHash: string): number {
  last = toPeerWithRollOutPosition(peer, versionHash, last)
  return last.place
}

/** Returns a peer with its roll-out position (see `computeRollOutPosition`). Reuses `known` if the result would be the same. */
export function toPeerWithRollOutPosition(
  peer: string,
  versionHash: string,
  known?: PeerWithRollOutPosition
): PeerWithRollOutPosition {
  if (known?.versionHash === versionHash && known.peer === peer) return known
  return { peer, versionHash, place: parseInt(sha256Hex(peer, versionHash).slice(0, 8), 16) / 0x1_0000_0000 }
}

/** A peer and its position in the roll-out order of one version. */
export interface PeerWithRollOutPosition {
  readonly versionHash: string
  readonly peer: string
  readonly place: number
}

/** Orders peers by roll-out position, and breaks ties by id. */
export function isEarlierInRollOut(
  a: Pick<PeerWithRollOutPosition, 'peer' | 'place'>,
  b: Pick<PeerWithRollOutPosition, 'peer' | 'place'>
): boolean {
  return a.place === b.place ? a.peer < b.peer : a.place < b.place
}
