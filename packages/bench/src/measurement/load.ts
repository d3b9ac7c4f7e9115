/** A workload: the size of each call and the number of concurrent calls. Every RPC implementation is measured with each workload. */
export interface RpcWorkload {
  readonly name: string
  /** Size of the argument in bytes. The result has the same size. */
  readonly bytes: number
  readonly inFlight: number
}

export const rpcWorkloads: readonly RpcWorkload[] = [
  { name: 'null call (100 B), 1 in flight', bytes: 100, inFlight: 1 },
  { name: 'null call (100 B), 64 in flight', bytes: 100, inFlight: 64 },
  { name: '64 KiB, 1 in flight', bytes: 64 * 1024, inFlight: 1 },
  { name: '64 KiB, 64 in flight', bytes: 64 * 1024, inFlight: 64 }
]

/** The unit of each metric. `cpu` is the processor time per call, summed over all processes. Some systems do not report it. */
export const workloadMetricUnits = { throughput: 'calls/s', p50: 'ms', p99: 'ms', cpu: 'µs' } as const

export interface WorkloadSample {
  readonly throughput: number
  readonly p50: number
  readonly p99: number
  readonly calls: number
}
