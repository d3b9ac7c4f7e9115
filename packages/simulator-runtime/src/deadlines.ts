const granularityMs = 10
/** If the host was busy, an author's function may overrun its time limit by this many iterations of the event loop. */
const extraTurnsMax = 32

export interface DeadlineHandle {
  cancel(): void
}

/**
 * Handles many deadlines with one timer, because a timer for each call would cost more than a short call. A deadline fires up to 10 ms
 * late, but never early. It does not depend on the system time, which can jump.
 */
export class DeadlineScheduler {
  readonly #buckets = new Map<number, Set<() => void>>()
  #timer: ReturnType<typeof setTimeout> | undefined
  #armedFor = Infinity

  constructor(readonly monotonicMs: () => number) {}

  add(remainingMs: number, onExpired: () => void): DeadlineHandle {
    const bucket = Math.ceil((this.monotonicMs() + remainingMs) / granularityMs)
    let members = this.#buckets.get(bucket)
    if (members === undefined) {
      members = new Set()
      this.#buckets.set(bucket, members)
      if (bucket < this.#armedFor) this.#arm(bucket)
    }
    members.add(onExpired)
    const joined = members
    return {
      cancel: () => {
        // Delete an empty bucket. Most calls end long before their deadline, so the timer would otherwise visit many empty buckets.
        if (joined.delete(onExpired) && joined.size === 0 && this.#buckets.get(bucket) === joined) {
          this.#buckets.delete(bucket)
        }
      }
    }
  }

  /**
   * Returns a promise that settles like the given one, or rejects when the time is up.
   *
   * @param createTimeoutError creates the error for a timeout. If it returns undefined, it is called again in a later iteration of the
   *   event loop
   */
  withTimeout<T>(promise: Promise<T>, remainingMs: number, createTimeoutError: () => Error | undefined): Promise<T> {
    return new Promise((resolve, reject) => {
      const onExpired = (): void => {
        const error = createTimeoutError()
        if (error === undefined) deadline = this.add(granularityMs, onExpired)
        else reject(error)
      }
      let deadline = this.add(remainingMs, onExpired)
      promise.then(
        value => {
          deadline.cancel()
          resolve(value)
        },
        (error: unknown) => {
          deadline.cancel()
          // oxlint-disable-next-line typescript/prefer-promise-reject-errors -- whatever it threw is passed on
          reject(error)
        }
      )
    })
  }

  /**
   * Like {@link withTimeout}, but allows some extra iterations of the event loop if the host was busy. Use it where a timeout makes the
   * host stop serving a version. With a strict timeout, any caller could disable that version by keeping the host busy with a slow call.
   */
  withLoadTolerantTimeout<T>(promise: Promise<T>, allowedMs: number, createTimeoutError: () => Error): Promise<T> {
    const before = performance.eventLoopUtilization()
    let extraTurns = 0
    return this.withTimeout(promise, allowedMs, () => {
      const wasHostBusy = performance.eventLoopUtilization(before).utilization > 0.5
      return wasHostBusy && extraTurns++ < extraTurnsMax ? undefined : createTimeoutError()
    })
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#buckets.clear()
  }

  #arm(bucket: number): void {
    clearTimeout(this.#timer)
    this.#armedFor = bucket
    const waitMs = bucket * granularityMs - this.monotonicMs()
    this.#timer = setTimeout(() => this.#fire(), Math.min(Math.max(waitMs, 1), 0x7fff_ffff))
    this.#timer.unref()
  }

  #fire(): void {
    const reached = Math.floor(this.monotonicMs() / granularityMs)
    this.#armedFor = Infinity
    for (const [bucket, members] of this.#buckets) {
      if (bucket > reached) continue
      this.#buckets.delete(bucket)
      for (const onExpired of members) onExpired()
    }
    let next = Infinity
    for (const bucket of this.#buckets.keys()) if (bucket < next) next = bucket
    if (next < Infinity) this.#arm(next)
  }
}
