import {
  countsTowardsRollingLimit,
  formatShortPeerIds,
  listRollingStrategiesForPeer,
  passRateToStartNextWave,
  sortIntoWaves,
  type WaveOrder,
  type WavePeer
} from '@instar/formats'

/** A queue of the peers that are subject to the same limits of the `rolling` strategy. The peers are in roll-out order. */
interface Queue {
  readonly limits: ReturnType<typeof listRollingStrategiesForPeer>
  readonly peers: readonly WavePeer[]
  nextIndex: number
  /** The most recent reason why the first peer of the queue had to wait. */
  reason?: string
}

/**
 * Decides when the waves allow each peer of a class to upgrade, in a simulated roll-out without failures. It applies the same rules as
 * `findReasonToWaitForWave`, which decides for a single peer. It updates its counts incrementally, so a whole roll-out costs about as much as a few
 * calls of that function.
 */
export class WaveTracker {
  readonly #waves: Array<{ readonly length: number; passedCount: number }>
  /** The wave index of each peer that has not committed yet. */
  readonly #waveIndexes = new Map<string, number>()
  readonly #queues: readonly Queue[]
  /**
   * The peers that are allowed to upgrade but have not committed yet. `#busyByLimit` groups these peers by the limits of the `rolling`
   * strategy that apply to them.
   */
  readonly #busy = new Set<string>()
  readonly #busyByLimit: ReadonlyMap<Queue['limits'][number], Set<string>>
  /** Totals over the waves that have begun: the number of these waves, of their peers, and of those peers that have committed (`passedCount`). */
  readonly #begun = { wavesCount: 0, peersCount: 0, passedCount: 0 }

  constructor(order: WaveOrder, peers: readonly WavePeer[]) {
    const waves = sortIntoWaves(order, peers)
    this.#waves = waves.map(({ length }) => ({ length, passedCount: 0 }))
    waves.forEach((wave, index) => wave.forEach(({ peer }) => this.#waveIndexes.set(peer, index)))
    const waiting = waves.flat().filter(each => each.status === 'waiting')
    const byLimits = Map.groupBy(waiting, each => JSON.stringify(listRollingStrategiesForPeer(order, each)))
    this.#queues = [...byLimits.values()].map(queued => ({
      limits: listRollingStrategiesForPeer(order, queued[0] as WavePeer),
      peers: queued,
      nextIndex: 0
    }))
    this.#busyByLimit = new Map(this.#queues.flatMap(({ limits }) => limits.map(limit => [limit, new Set()])))
    for (const { peer, status } of peers) if (status === 'passed') this.recordCommit(peer)
  }

  /** Records the commit of a peer. */
  recordCommit(peer: string): void {
    const index = this.#waveIndexes.get(peer) ?? Infinity
    const wave = this.#waves[index]
    if (wave === undefined) return
    wave.passedCount++
    if (index < this.#begun.wavesCount) this.#begun.passedCount++
    this.#waveIndexes.delete(peer)
    this.#busy.delete(peer)
    for (const busy of this.#busyByLimit.values()) busy.delete(peer)
  }

  /** Calls `onTurn` for each peer that the waves have allowed to upgrade since the last call. `reason` says why that peer had to wait. */
  advance(onTurn: (peer: string, waveIndex: number, reason: string | undefined) => void): void {
    const begun = this.#begun
    while (begun.passedCount >= passRateToStartNextWave * begun.peersCount) {
      const wave = this.#waves[begun.wavesCount]
      if (wave === undefined) break
      begun.wavesCount++
      begun.peersCount += wave.length
      begun.passedCount += wave.passedCount
    }
    for (const queue of this.#queues) {
      for (; queue.nextIndex < queue.peers.length; queue.nextIndex++) {
        const next = queue.peers[queue.nextIndex] as WavePeer
        const index = this.#waveIndexes.get(next.peer)
        if (index === undefined) continue
        const reason = this.#findWait(queue, index)
        if (reason !== undefined) {
          queue.reason = reason
          break
        }
        this.#busy.add(next.peer)
        for (const [limit, busy] of this.#busyByLimit) if (countsTowardsRollingLimit(limit, next)) busy.add(next.peer)
        onTurn(next.peer, index, queue.reason)
      }
    }
  }

  /** Returns the peers that the waves do not yet allow to upgrade, each with the reason. */
  listWaiting(): Array<{ peer: string; reason: string }> {
    return this.#queues.flatMap(({ peers, nextIndex, reason = '' }) =>
      peers.slice(nextIndex).map(({ peer }) => ({ peer, reason }))
    )
  }

  #findWait({ limits }: Queue, waveIndex: number): string | undefined {
    const { wavesCount } = this.#begun
    if (waveIndex >= wavesCount)
      return `wave ${wavesCount} waits for ${this.#busy.size > 0 ? formatPeerSet(this.#busy) : 'silent or blocked peers'}`
    for (const limit of limits) {
      const busy = this.#busyByLimit.get(limit)
      if (busy !== undefined && busy.size >= limit.maxUnavailable)
        return `peers go ${limit.maxUnavailable} at a time, and this peer waits for ${formatPeerSet(busy)}`
    }
    return undefined
  }
}

/** Formats the names of the first few peers of a set, without iterating over the rest. */
function formatPeerSet(peers: ReadonlySet<string>): string {
  return formatShortPeerIds({ length: peers.size, [Symbol.iterator]: () => peers.values() })
}
