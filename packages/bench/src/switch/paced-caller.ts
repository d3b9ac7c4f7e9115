import { percentile } from '../measurement/statistics.js'

interface CallStatistics {
  /** Median call latency in milliseconds. It is measured from the scheduled send time, so it includes any delay in sending. */
  readonly p50: number
  readonly p99: number
  readonly worst: number
  readonly errors: number
  readonly rate: number
}

/** A point in time, with the cumulative counts of responses and errors. */
export interface CallCountSnapshot {
  readonly atMs: number
  readonly answered: number
  readonly errors: number
}

const everyMs = 2
const inFlight = 64
/** Maximum number of calls in flight. The limit is high so that calls are still sent on schedule while the peer pauses. */
const waitingMax = 200_000

/** Makes `pace` calls per second without waiting for earlier responses. If `pace` is `Infinity`, keeps 64 calls in flight. */
export class FixedRateCaller {
  readonly #call: (i: number) => Promise<unknown>
  readonly #latencies: number[] = []
  #errors = 0
  #made = 0
  #waiting = 0
  #stopped = false
  readonly #ended: Array<Promise<void>> = []

  readonly #timer: NodeJS.Timeout

  constructor(pace: number, call: (i: number) => Promise<unknown>) {
    this.#call = call
    const startedMs = performance.now()
    let due = 0
    this.#timer = setInterval(() => {
      const now = performance.now()
      for (; startedMs + (due * 1000) / pace <= now && this.#waiting < waitingMax; due++)
        this.#ended.push(this.#callOnce(startedMs + (due * 1000) / pace))
    }, everyMs)
    if (pace === Infinity) {
      clearInterval(this.#timer)
      this.#ended.push(...Array.from({ length: inFlight }, () => this.#callSequentially()))
    }
  }

  takeSnapshot(): CallCountSnapshot {
    return { atMs: performance.now(), answered: this.#latencies.length, errors: this.#errors }
  }

  /** Returns the call latencies and the number of errors in the period from `from` to `to`. Without `to`, the period ends now. */
  computeStatistics(from: CallCountSnapshot, to: CallCountSnapshot = this.takeSnapshot()): CallStatistics {
    const sorted = Float64Array.from(this.#latencies.slice(from.answered, to.answered)).sort()
    const none = sorted.length === 0
    return {
      p50: none ? NaN : percentile(sorted, 0.5),
      p99: none ? NaN : percentile(sorted, 0.99),
      worst: sorted.at(-1) ?? NaN,
      errors: to.errors - from.errors,
      rate: (sorted.length * 1000) / (to.atMs - from.atMs)
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true
    clearInterval(this.#timer)
    await Promise.all(this.#ended)
  }

  async #callOnce(dueMs: number): Promise<void> {
    this.#waiting++
    try {
      await this.#call(this.#made++)
    } catch {
      this.#errors++
    }
    this.#waiting--
    this.#latencies.push(performance.now() - dueMs)
  }

  async #callSequentially(): Promise<void> {
    while (!this.#stopped) await this.#callOnce(performance.now())
  }
}
