import { setAndEvictOldest } from '@instar/formats'
import { bundleLimits } from '../overlay/limits.js'

interface ProviderStats {
  /** The number of attempts since the peer last sent a chunk. */
  readonly failures: number
  readonly liarUntilMs: number
}

/**
 * Ranks peers as download sources for bundles. Peers that recently delivered nothing are asked last, so false offers cannot crowd out real
 * sources. Peers that sent wrong bytes are skipped for a while.
 */
export class ProviderRanking {
  readonly #now: () => number
  readonly #random: () => number
  readonly #peers = new Map<string, ProviderStats>()

  constructor(now: () => number, random: () => number) {
    this.#now = now
    this.#random = random
  }

  /**
   * Selects up to `countMax` providers for a download, preferring peers with the fewest failed attempts. Ties are broken at random.
   *
   * Half of the selection is reserved for admitted peers. A new identity has no failed attempts, so strangers could otherwise fill the
   * whole selection.
   */
  selectProviders(
    known: readonly string[],
    countMax: number,
    isAdmitted?: (peer: string) => boolean
  ): readonly string[] {
    const ranked = known
      .filter(peer => !this.isSkipped(peer))
      .map(peer => ({ peer, ...this.#statsOf(peer), at: this.#random() }))
      .sort((a, b) => a.failures - b.failures || a.at - b.at)
      .map(({ peer }) => peer)
    const admitted = ranked.filter(peer => isAdmitted?.(peer)).slice(0, Math.ceil(countMax / 2))
    return [...new Set([...admitted, ...ranked])].slice(0, countMax)
  }

  /** Whether downloads skip this peer for now, because it has sent wrong bytes. */
  isSkipped(peer: string): boolean {
    return this.#statsOf(peer).liarUntilMs > this.#now()
  }

  recordDelivery(peer: string): void {
    setAndEvictOldest(this.#peers, peer, { ...this.#statsOf(peer), failures: 0 }, peersMax)
  }

  recordFailure(peer: string): void {
    const { failures, liarUntilMs } = this.#statsOf(peer)
    setAndEvictOldest(this.#peers, peer, { failures: failures + 1, liarUntilMs }, peersMax)
  }

  recordInvalidData(peer: string): void {
    setAndEvictOldest(
      this.#peers,
      peer,
      { ...this.#statsOf(peer), liarUntilMs: this.#now() + bundleLimits.liarMs },
      peersMax
    )
  }

  #statsOf(peer: string): ProviderStats {
    return this.#peers.get(peer) ?? { failures: 0, liarUntilMs: 0 }
  }
}

const peersMax = 1000
