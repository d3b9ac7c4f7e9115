import { acceptableMedianLatencyMs } from '@instar/core'

const bucketsPerDoubling = 8
/**
 * The index of the bucket whose upper bound is exactly `acceptableMedianLatencyMs`. The first bucket ends at 1 ms, and the last one at 17
 * minutes.
 */
const middleBucket = 10 * bucketsPerDoubling

/** A histogram of call latencies. Each bucket ends 9 % later than the previous one. */
export class CallLatencyHistogram {
  readonly #counts = new Float64Array(2 * middleBucket + 1)

  add(ms: number): void {
    const index =
      ms < 1
        ? 0
        : middleBucket +
          Math.min(middleBucket, Math.ceil(bucketsPerDoubling * Math.log2(ms / acceptableMedianLatencyMs)))
    this.#counts[index] = (this.#counts[index] ?? 0) + 1
  }

  /** Combines this histogram with another. Returns the total number of calls, and the upper bound of the bucket that contains their median. */
  computeCombinedMedian(other: CallLatencyHistogram): { readonly timed: number; readonly medianMs: number } {
    let timed = 0
    const sums = this.#counts.map((count, index) => (timed += count + (other.#counts[index] ?? 0)))
    const index = sums.findIndex(sum => 2 * sum >= timed)
    return {
      timed,
      medianMs: Math.round(acceptableMedianLatencyMs * 2 ** ((index - middleBucket) / bucketsPerDoubling))
    }
  }
}
