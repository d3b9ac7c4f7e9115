import { percentile } from './statistics.js'
import type { DriveSample, Load } from './load.js'

export type Echo = (bytes: Uint8Array) => Promise<Uint8Array>

export interface DriveInit {
  readonly echo: Echo
  readonly load: Pick<Load, 'bytes' | 'inFlight'>
  readonly durationMs: number
  /** Returns milliseconds from a monotonic clock. */
  readonly now: () => number
}

/**
 * Makes calls for `durationMs`. There are always `load.inFlight` open calls, because each response triggers the next call.
 *
 * @throws Error if a call fails or returns a wrong number of bytes
 */
export async function drive({ echo, load, durationMs, now }: DriveInit): Promise<DriveSample> {
  const payload = new Uint8Array(load.bytes).map((_, i) => i)
  const latencies: number[] = []
  const startedAt = now()
  const until = startedAt + durationMs
  let lastAt = startedAt

  async function callOneAfterTheOther(): Promise<void> {
    do {
      const sentAt = now()
      const answer = await echo(payload)
      lastAt = now()
      if (answer.byteLength !== load.bytes) {
        throw new Error(`sent ${load.bytes} bytes, but the answer has ${answer.byteLength}`)
      }
      latencies.push(lastAt - sentAt)
    } while (lastAt < until)
  }

  await Promise.all(Array.from({ length: load.inFlight }, callOneAfterTheOther))
  const sorted = Float64Array.from(latencies).sort()
  return {
    throughput: (latencies.length / (lastAt - startedAt)) * 1000,
    p50: percentile(sorted, 0.5),
    p99: percentile(sorted, 0.99),
    calls: latencies.length
  }
}
