import { setNewest } from '@instar/core'
import { bundleLimits } from '../overlay/limits.js'

interface Experience {
  /** The number of attempts since the peer last sent a chunk. */
  readonly failures: number
  readonly liarUntilMs: number
}

/**
 * Ranks peers as download sources for bundles. Peers that recently delivered nothing are asked last, so false offers cannot crowd out real
 * sources. Peers that sent wrong bytes are skipped for a while.
 */
export class ProviderRecord {
  readonly #now: () => number
  readonly #random: () => number
  readonly #peers = new Map<string, Experience>()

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
  choose(known: readonly string[], countMax: number, isAdmitted?: (peer: string) => boolean): readonly string[] {
    const nowMs = this.#now()
    const ranked = known
      .map(peer => ({ peer, ...this.#of(peer), at: this.#random() }))
      .filter(({ liarUntilMs }) => liarUntilMs <= nowMs)
      .sort((a, b) => a.failures - b.failures || a.at - b.at)
      .map(({ peer }) => peer)
    const admitted = ranked.filter(peer => isAdmitted?.(peer)).slice(0, Math.ceil(countMax / 2))
    return [...new Set([...admitted, ...ranked])].slice(0, countMax)
  }

  gave(peer: string): void {
    setNewest(this.#peers, peer, { ...this.#of(peer), failures: 0 }, peersMax)
  }

  gaveNothing(peer: string): void {
    const { failures, liarUntilMs } = this.#of(peer)
    setNewest(this.#peers, peer, { failures: failures + 1, liarUntilMs }, peersMax)
  }

  lied(peer: string): void {
    setNewest(this.#peers, peer, { ...this.#of(peer), liarUntilMs: this.#now() + bundleLimits.liarMs }, peersMax)
  }

  #of(peer: string): Experience {
    return this.#peers.get(peer) ?? { failures: 0, liarUntilMs: 0 }
  }
}

const peersMax = 1000
