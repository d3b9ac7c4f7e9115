/** A fake wall clock and monotonic clock with timers, for testing code that waits for days. The test advances time manually. */
export interface SimulatedClock {
  readonly wallMs: () => number
  readonly monoMs: () => number
  readonly after: (delayMs: number, callback: () => void) => () => void
  /** Advances the time, and runs each timer when it is due. The work that one timer starts finishes before the next timer runs. */
  pass(ms: number): Promise<void>
  setWall(ms: number): void
  /** Simulates a suspended laptop. Time passes only on the wall clock. */
  sleep(ms: number): void
  readonly waiting: number
}

export function createSimulatedClock(startMs: number): SimulatedClock {
  const timers = new Map<number, { readonly atMs: number; readonly callback: () => void }>()
  let monoMs = 0
  let offsetMs = startMs
  let ids = 0
  return {
    wallMs: () => monoMs + offsetMs,
    monoMs: () => monoMs,
    after(delayMs, callback) {
      const id = ids++
      timers.set(id, { atMs: monoMs + delayMs, callback })
      return () => timers.delete(id)
    },
    async pass(ms) {
      const endMs = monoMs + ms
      await flushAsyncWork()
      for (;;) {
        const [next] = [...timers].filter(([, { atMs }]) => atMs <= endMs).sort(([, a], [, b]) => a.atMs - b.atMs)
        if (next === undefined) break
        timers.delete(next[0])
        monoMs = Math.max(monoMs, next[1].atMs)
        next[1].callback()
        await flushAsyncWork()
      }
      monoMs = endMs
    },
    setWall(ms) {
      offsetMs = ms - monoMs
    },
    sleep(ms) {
      offsetMs += ms
    },
    get waiting() {
      return timers.size
    }
  }
}

/** Waits for short asynchronous work to finish, such as pending promises and signing. */
async function flushAsyncWork(): Promise<void> {
  for (let i = 0; i < 10; i++) await new Promise(resolve => setImmediate(resolve))
}
