import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { createTestObject } from '@instar/simulator-runtime/testing'
import { bench } from '../fixtures/contract.js'

/** An object and its simulation objects, run in this process to measure calls without peer or network overhead. */
export interface BenchObject {
  /** Makes the calls. @returns microseconds per call */
  measure(calls: Calls): Promise<HostSample>
  stop(): Promise<void>
}

export interface Calls {
  readonly method: 'echo' | 'write'
  readonly version: number
  readonly count: number
}

export type HostSample = Record<keyof typeof hostUnits, number>

/** The unit of each metric. `cpu` is processor time, including the time of the threads that write to disk. */
export const hostUnits = { time: 'µs', cpu: 'µs' } as const

const inFlight = 64
const caller = 'bench'
const never = { aborted: false, addEventListener: () => undefined, removeEventListener: () => undefined }

export async function startBenchObject(
  versions: readonly [ClassDefinition, ...UpgradeDefinition[]]
): Promise<BenchObject> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-bench-'))
  const object = await createTestObject({ versions, directory })
  for (let version = 2; version <= versions.length; version++) await object.introduce(version)
  const session = await object.openSession(caller)
  const args = encodeValue([new Uint8Array(100)])
  let seq = 0
  let answered = 0

  async function callOne({ method, version }: Calls): Promise<void> {
    const request = {
      revision: version,
      version,
      className: bench.name,
      method,
      args,
      remainingMs: 10_000,
      caller,
      signal: never
    }
    if (method === 'echo') await object.host.call({ ...request, seq: 0, doneBelow: 0 })
    else await object.host.call({ ...request, session, seq: ++seq, doneBelow: answered + 1 })
    if (method === 'write') answered = Math.max(answered, seq - inFlight)
  }

  return {
    async measure(calls) {
      let left = calls.count
      const callOneAfterTheOther = async (): Promise<void> => {
        while (left-- > 0) await callOne(calls)
      }
      const usedBefore = process.cpuUsage()
      const startedAt = performance.now()
      await Promise.all(Array.from({ length: inFlight }, callOneAfterTheOther))
      const time = performance.now() - startedAt
      const { user, system } = process.cpuUsage(usedBefore)
      return { time: (time * 1000) / calls.count, cpu: (user + system) / calls.count }
    },
    async stop() {
      await object.close()
      await rm(directory, { recursive: true, force: true })
    }
  }
}
