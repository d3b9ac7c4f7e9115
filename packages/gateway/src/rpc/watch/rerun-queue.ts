import { setTimeout as sleep } from 'node:timers/promises'

/** A round should take about this long, because commands wait behind its queries. */
const roundMs = 25
const roundSize = { min: 4, max: 256 }
const restMsMax = 250

/**
 * Paces the reruns of watched queries, so that they never starve commands. Reruns go to the host in rounds, and each round is followed by a
 * rest of the same length. Each method has its own lane, so a slow query delays no other.
 */
export class RerunQueue<T> {
  readonly #run: (item: T) => Promise<void>
  readonly #now: () => number
  readonly #lanes = new Map<string, Set<T>>()

  /**
   * @param run must not reject
   * @param now returns monotonic milliseconds
   */
  constructor(run: (item: T) => Promise<void>, now: () => number) {
    this.#run = run
    this.#now = now
  }

  /** An item that already waits keeps its place. An item that runs gets one more run. */
  add(method: string, item: T): void {
    const lane = this.#lanes.get(method)
    if (lane === undefined) void this.#drain(method, new Set([item]))
    else lane.add(item)
  }

  delete(method: string, item: T): void {
    this.#lanes.get(method)?.delete(item)
  }

  async #drain(method: string, lane: Set<T>): Promise<void> {
    this.#lanes.set(method, lane)
    // Let the caller add the other items of the same write.
    await Promise.resolve()
    for (let size = roundSize.min; lane.size > 0;) {
      const begunMs = this.#now()
      const runs: Array<Promise<void>> = []
      for (const item of lane) {
        lane.delete(item)
        if (runs.push(this.#run(item)) >= size) break
      }
      await Promise.all(runs)
      const elapsedMs = Math.max(this.#now() - begunMs, 1)
      size = Math.max(roundSize.min, Math.min((runs.length * roundMs) / elapsedMs, 2 * size, roundSize.max))
      await sleep(Math.min(elapsedMs, restMsMax))
    }
    this.#lanes.delete(method)
  }
}
