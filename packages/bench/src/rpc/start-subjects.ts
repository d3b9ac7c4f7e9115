import { readProcessTreeCpuMs } from '../processes/usage.js'
import { WorkerProcess } from '../processes/worker.js'
import type { LoadDriverRequest, LoadDriverResult } from './driver/main.js'
import { type BenchPeerKind, BenchPeerPool } from './instar-peers.js'
import type { RpcWorkload } from '../measurement/load.js'
import type { BaselineServerKind, RpcBenchTarget } from './subjects/target.js'

/** One RPC implementation to measure, for example gRPC. It has a server process and a client process. */
export interface RpcSubject {
  readonly name: string
  /** Makes calls for `durationMs`. @returns the value of each metric in `workloadMetricUnits` */
  drive(load: RpcWorkload, durationMs: number): Promise<Readonly<Record<string, number>>>
}

export interface StartedRpcSubjects {
  readonly all: readonly RpcSubject[]
  stop(): Promise<void>
}

/** Display names of the RPC implementations that serve as baselines. */
export const grpcCaseName = 'grpc-js'
export const unversionedCaseName = 'Instar without versions, query'
export const directQueryCaseName = 'Instar, query'
export const recordQueryCaseName = 'Instar, record'

type SubjectPlan =
  | { readonly name: string; readonly served: BaselineServerKind }
  | {
      readonly name: string
      readonly peer: BenchPeerKind
      readonly method: 'echo' | 'write' | 'record'
      /** The version that is called. Each version after the first adds one simulation object through which the call must pass. */
      readonly version: number
    }

export const subjectPlans: readonly SubjectPlan[] = [
  { name: 'raw libp2p stream', served: 'raw' },
  { name: '@instar/rpc channel', served: 'channel' },
  { name: grpcCaseName, served: 'grpc' },
  { name: 'HTTP/2', served: 'http2' },
  { name: unversionedCaseName, served: 'bare' },
  { name: directQueryCaseName, peer: 'chain', method: 'echo', version: 1 },
  { name: 'Instar, query, no sandbox', peer: 'unsandboxed', method: 'echo', version: 1 },
  { name: 'Instar, query, relayed', peer: 'relayed', method: 'echo', version: 1 },
  { name: 'Instar, query, 1 hop', peer: 'chain', method: 'echo', version: 2 },
  { name: 'Instar, query, 8 hops', peer: 'chain', method: 'echo', version: 9 },
  { name: recordQueryCaseName, peer: 'derived', method: 'record', version: 1 },
  { name: 'Instar, record, derived', peer: 'derived', method: 'record', version: 2 },
  { name: 'Instar, command (os)', peer: 'chain', method: 'write', version: 1 },
  { name: 'Instar, command (os), 1 hop', peer: 'chain', method: 'write', version: 2 },
  { name: 'Instar, command (os), 8 hops', peer: 'chain', method: 'write', version: 9 },
  { name: 'Instar, command (os), twin', peer: 'twin', method: 'write', version: 1 },
  { name: 'Instar, command (disk)', peer: 'disk', method: 'write', version: 1 }
]

interface StartedServer {
  readonly target: RpcBenchTarget
  /** Process id of the server. The measured processor time includes that of its child processes. */
  readonly pid: number
}

/** Starts a server and a client process for each benchmark case. Cases that need the same kind of Instar peer share that peer. */
export async function startSubjects(
  plans: readonly SubjectPlan[],
  signal: AbortSignal,
  progress: (text: string) => void
): Promise<StartedRpcSubjects> {
  const workers: Array<WorkerProcess<never, unknown>> = []
  const peers = new BenchPeerPool(signal, progress)

  async function stop(): Promise<void> {
    await Promise.all([...workers.map(worker => worker.terminate()), peers.stop()])
  }

  async function start(plan: SubjectPlan): Promise<StartedServer> {
    if ('peer' in plan) {
      const { pid, ticket, peer } = await peers.get(plan.peer)
      return { pid, target: { kind: 'instar', ticket, peer, method: plan.method, version: plan.version } }
    }
    const server = new WorkerProcess<BaselineServerKind, RpcBenchTarget>(
      new URL('./server/main.js', import.meta.url),
      signal
    )
    workers.push(server)
    return { pid: server.pid, target: await server.request(plan.served) }
  }

  async function connect(name: string, { target, pid }: StartedServer): Promise<RpcSubject> {
    const driver = new WorkerProcess<LoadDriverRequest, LoadDriverResult>(
      new URL('./driver/main.js', import.meta.url),
      signal
    )
    workers.push(driver)
    await driver.request({ connect: target })
    const used = (): number => (readProcessTreeCpuMs(pid) ?? NaN) + (readProcessTreeCpuMs(driver.pid) ?? NaN)
    return {
      name,
      async drive({ bytes, inFlight }, durationMs) {
        const before = used()
        const sample = await driver.request({ load: { bytes, inFlight }, durationMs })
        if (sample === null) throw new Error(`${name} returned no measurement`)
        const { calls, ...figures } = sample
        const cpu = ((used() - before) * 1000) / calls
        return Number.isNaN(cpu) ? figures : { ...figures, cpu }
      }
    }
  }

  try {
    const all: RpcSubject[] = []
    for (const plan of plans) {
      progress(`starting ${plan.name}`)
      all.push(await connect(plan.name, await start(plan)))
    }
    return { all, stop }
  } catch (thrown) {
    await stop()
    throw thrown
  }
}
