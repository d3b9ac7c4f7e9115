import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { CodeRef, HostPlan } from '@instar/formats'
import { ScratchFolderManager } from '@instar/disk'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { pino } from 'pino'
import { afterEach, beforeEach, expect } from 'vitest'
import { faultyCounterSource } from './faulty-counter.js'
import type { MethodFault } from '../src/supervisor/fault-record.js'
import type { ServiceExit } from '@instar/driver'
import { HostManager } from '../src/supervisor/host-manager.js'

let folder: string
/** The manager that `start` has created. */
export let manager: HostManager
/** The exits and faults that the manager has reported in the current test. */
export let exits: ServiceExit[]
export let faults: Array<Omit<MethodFault, 'count' | 'lastWallMs'>>
let plans = 0

export const createCodeRef = (entry: string): CodeRef => ({ bundle: 'b'.repeat(64), entry })
export const createHostPlan = (change: Partial<HostPlan> = {}): HostPlan => ({
  format: 1,
  plan: ++plans,
  className: 'Counter',
  object: { ...createCodeRef('counter'), version: 1, chainId: '0'.repeat(16), revision: 1 },
  past: [],
  future: [],
  steps: [],
  rollBack: undefined,
  durability: 'os',
  limits: { loadMs: 10_000, drainMs: 300, transformMs: 500, heapMiB: 64 },
  ...change
})

/** Gives each test of the calling file a new folder with the source of a counter, and stops the host afterwards. */
export function useWatchedHost(source = faultyCounterSource): void {
  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'instar-watch-'))
    await mkdir(join(folder, 'modules'))
    await writeFile(join(folder, 'modules', 'counter.mjs'), source)
    await writeFile(join(folder, 'modules', 'upgrade.mjs'), `export { upgrade as default } from './counter.mjs'`)
    exits = []
    faults = []
  })
  afterEach(async () => {
    await manager.stop()
    await rm(folder, { recursive: true, force: true })
  })
}

/** By default, the limit for a blocked event loop is so high that a slow machine does not reach it. */
export async function startHost(
  change: Partial<HostPlan> = {},
  watch = { stallMs: 120_000, memoryMiB: 400 }
): Promise<void> {
  manager = new HostManager({
    stateDirectory: join(folder, 'state'),
    scratch: new ScratchFolderManager(folder),
    modulePath: ({ entry }) => join(folder, 'modules', `${entry}.mjs`),
    network: 'ab'.repeat(32),
    outgoing: () => Promise.reject(new Error('this test calls no other peer')),
    log: pino({ level: 'silent' }),
    now: () => performance.now(),
    watch,
    isAdmitted: caller => caller === 'member',
    onFault: fault => faults.push(fault),
    onExit: exit => exits.push(exit)
  })
  expect(await manager.switchTo(createHostPlan(change))).toMatchObject({ ok: true })
}

export const neverAbortedSignal = new AbortController().signal

export function call(
  method: string,
  args: readonly unknown[] = [],
  remainingMs = 30_000,
  session?: string,
  caller = 'me'
) {
  const header = {
    version: 1,
    revision: 1,
    className: 'Counter',
    method,
    seq: 0,
    doneBelow: 0,
    remainingMs,
    caller
  }
  const whole = session === undefined ? header : { ...header, session, seq: 1, doneBelow: 1 }
  return manager.call(whole, encodeValue(args), neverAbortedSignal).then(
    () => 'answered',
    (error: unknown) => error
  )
}
