import { percentile } from './statistics.js'
import type { RpcWorkload, WorkloadSample } from './load.js'

export type EchoFunction = (bytes: Uint8Array) => Promise<Uint8Array>

export interface GenerateLoadInit {
  readonly echo: EchoFunction
  readonly load: Pick<RpcWorkload, 'bytes' | 'inFlight'>
  readonly durationMs: number
  /** Returns milliseconds from a monotonic clock. */
  readonly now: () => number
}

/**
 * Makes calls for `durationMs`. There are always `load.inFlight` open calls, because each response triggers the next call.
 *
 * @throws Error if a call fails or returns a wrong number of bytes
 */
export async function generateLoad({ echo, load, durationMs, now }: GenerateLoadInit): Promise<WorkloadSample> {
  const payload = new Uint8Array(load.bytes).map((_, i) => i)
  const latencies: number[] = []
  const startedAt = now()
  const until = startedAt + durationMs
  let lastAt = startedAt

  async function callSequentially(): Promise<void> {
    do {
      const sentAt = now()
      const response = await echo(payload)
      lastAt = now()
      if (response.byteLength !== load.bytes) {
        throw new Error(`sent ${load.bytes} bytes, but the answer has ${response.byteLength}`)
      }
      latencies.push(lastAt - sentAt)
    } while (lastAt < until)
  }

  await Promise.all(Array.from({ length: load.inFlight }, callSequentially))
  const sorted = Float64Array.from(latencies).sort()
  return {
    throughput: (latencies.length / (lastAt - startedAt)) * 1000,
    p50: percentile(sorted, 0.5),
    p99: percentile(sorted, 0.99),
    calls: latencies.length
  }
}
