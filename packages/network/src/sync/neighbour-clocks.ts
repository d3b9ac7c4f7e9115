import { peerShareToBlockUpgrade } from '@instar/core'
import { formatDuration, formatShortPeerIds } from '@instar/formats'

/** The difference between this peer's wall clock and the clocks of its neighbours. */
export interface ClockDifference {
  /** How far this peer's clock is ahead, in milliseconds; negative if it is behind. It is the median over the neighbours that disagree. */
  readonly aheadMs: number
  /** The neighbours whose clocks disagree with this peer's clock. `asked` is the number of neighbours that were compared. */
  readonly peers: readonly string[]
  readonly asked: number
}

/** If two clocks differ by more than this, one is wrong. Sync delays explain only a few seconds, and NTP drift less than a second. */
const toleranceMs = 5 * 60_000
/** The maximum number of neighbours whose clocks are compared. The most recently synced neighbours are kept. */
const neighboursMax = 64

export interface ClockSkewDetectorInit {
  readonly wallMs: () => number
  readonly monoMs: () => number
  /**
   * Whether to include a neighbour's clock in the comparison. It should exclude peers that are not admitted, because they could lie about
   * the time.
   */
  readonly counts: (peer: string) => boolean
}

/** Compares this peer's wall clock with the times that its neighbours report in each sync exchange. */
export class ClockSkewDetector {
  readonly #init: ClockSkewDetectorInit
  /**
   * Each peer's wall clock, stored as an offset from the local monotonic clock. If the local wall clock is corrected, the comparison
   * reflects that immediately.
   */
  readonly #offsetsMs = new Map<string, number>()

  constructor(init: ClockSkewDetectorInit) {
    this.#init = init
  }

  /**
   * Records the time that a neighbour has reported.
   *
   * @param theirMs - the neighbour's wall clock, read a moment ago
   */
  recordTime(peer: string, theirMs: number): void {
    this.#offsetsMs.delete(peer)
    this.#offsetsMs.set(peer, theirMs - this.#init.monoMs())
    if (this.#offsetsMs.size <= neighboursMax) return
    // Evict unadmitted peers first, so that they cannot displace all admitted neighbours and hide a wrong local clock.
    const peers = [...this.#offsetsMs.keys()]
    this.#offsetsMs.delete(peers.find(each => !this.#init.counts(each)) ?? peers[0] ?? peer)
  }

  /**
   * Returns the clock difference if this peer's clock is ahead of most neighbours' clocks, or behind most of them.
   *
   * @param counts selects the neighbours to compare with
   */
  findClockDifference(counts = this.#init.counts): ClockDifference | undefined {
    const own = this.#init.wallMs() - this.#init.monoMs()
    const ahead = [...this.#offsetsMs]
      .filter(([peer]) => counts(peer))
      .map(([peer, theirs]) => ({ peer, ms: own - theirs }))
    const sooner = ahead.filter(({ ms }) => ms > toleranceMs)
    const later = ahead.filter(({ ms }) => ms < -toleranceMs)
    const disagreeing = (sooner.length >= later.length ? sooner : later).sort((a, b) => a.ms - b.ms)
    const aheadMs = disagreeing[Math.floor(disagreeing.length / 2)]?.ms
    if (aheadMs === undefined || disagreeing.length <= ahead.length / 2) return undefined
    return { aheadMs, peers: disagreeing.map(({ peer }) => peer), asked: ahead.length }
  }

  /**
   * Whether so many peers disagree with this peer's clock that it must stop renewing trust documents. Stopping the renewal eventually
   * blocks all upgrades. So it requires the same minimum share of the live peers as every other way to block upgrades.
   *
   * @param countLivePeers counts the admitted peers that are not silent. It is called only if the clocks differ
   */
  shouldStopRenewal(countLivePeers: () => number): boolean {
    const disagreeing = this.findClockDifference()?.peers.length
    return disagreeing !== undefined && disagreeing >= peerShareToBlockUpgrade * countLivePeers()
  }
}

/** Describes the clock difference. The text appears in the status, and in errors when a wrong clock prevents signing. */
export function describeClockDifference({ aheadMs, peers, asked }: ClockDifference): string {
  const disagree = peers.length
  const off = `${formatDuration(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'}`
  const neighbours =
    disagree === asked
      ? asked === 1
        ? 'its only neighbour'
        : `all ${asked} neighbours`
      : `${disagree} of ${asked} neighbours`
  return `The clock of this machine is ${off} ${neighbours} (${formatShortPeerIds(peers)}): set it. Until then, commands on this machine sign nothing.`
}
