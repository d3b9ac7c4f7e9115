import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { createTestObject, type TestObject } from '@instar/simulator-runtime/testing'
import { bench } from '../fixtures/contract.js'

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

/** An object and its simulation objects, run in this process to measure calls without peer or network overhead. */
export class BenchObject {
  readonly #directory: string
  readonly #object: TestObject
  readonly #session: string
  readonly #args = encodeValue([new Uint8Array(100)])
  #seq = 0
  #answered = 0

  private constructor(directory: string, object: TestObject, session: string) {
    this.#directory = directory
    this.#object = object
    this.#session = session
  }

  static async start(versions: readonly [ClassDefinition, ...UpgradeDefinition[]]): Promise<BenchObject> {
    const directory = await mkdtemp(join(tmpdir(), 'instar-bench-'))
    const object = await createTestObject({ versions, directory })
    for (let version = 2; version <= versions.length; version++) await object.introduce(version)
    return new BenchObject(directory, object, await object.openSession(caller))
  }

  /** Makes the calls. @returns microseconds per call */
  async measure(calls: Calls): Promise<HostSample> {
    let left = calls.count
    const callOneAfterTheOther = async (): Promise<void> => {
      while (left-- > 0) await this.#callOne(calls)
    }
    const usedBefore = process.cpuUsage()
    const startedAt = performance.now()
    await Promise.all(Array.from({ length: inFlight }, callOneAfterTheOther))
    const time = performance.now() - startedAt
    const { user, system } = process.cpuUsage(usedBefore)
    return { time: (time * 1000) / calls.count, cpu: (user + system) / calls.count }
  }

  async stop(): Promise<void> {
    await this.#object.close()
    await rm(this.#directory, { recursive: true, force: true })
  }

  async #callOne({ method, version }: Calls): Promise<void> {
    const request = {
      revision: version,
      version,
      className: bench.name,
      method,
      args: this.#args,
      remainingMs: 10_000,
      caller,
      signal: never
    }
    const { host } = this.#object
    if (method === 'echo') await host.call({ ...request, seq: 0, doneBelow: 0 })
    else await host.call({ ...request, session: this.#session, seq: ++this.#seq, doneBelow: this.#answered + 1 })
    if (method === 'write') this.#answered = Math.max(this.#answered, this.#seq - inFlight)
  }
}
