const reportEveryMs = 10_000

/** Measures how many calls per second this peer serves, for schedules that wait for low load. */
export class CallRateMonitor {
  #last: { calls: number; atMs: number }
  #reported = 0
  readonly #timer: NodeJS.Timeout

  /**
   * @param init.calls - returns the total number of calls since startup
   * @param init.report - receives the calls per second whenever that rate changes
   */
  constructor(init: {
    readonly calls: () => number
    readonly report: (callsPerSecond: number) => void
    /** Returns the monotonic time in milliseconds. */
    readonly now: () => number
  }) {
    this.#last = { calls: init.calls(), atMs: init.now() }
    this.#timer = setInterval(() => {
      const next = { calls: init.calls(), atMs: init.now() }
      const callsPerSecond = Math.round(
        ((next.calls - this.#last.calls) * 1000) / Math.max(1, next.atMs - this.#last.atMs)
      )
      this.#last = next
      if (callsPerSecond === this.#reported) return
      this.#reported = callsPerSecond
      init.report(callsPerSecond)
    }, reportEveryMs).unref()
  }

  stop(): void {
    clearInterval(this.#timer)
  }
}
