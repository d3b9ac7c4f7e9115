import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { CodeRef, HostPlan } from '@instar/core'
import { ScratchFolder } from '@instar/disk'
import { pino } from 'pino'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { hostModules } from '../host-modules.js'
import { HostManager } from '../../src/supervisor/host-manager.js'
import { rehearseState } from '../../src/rehearsal/rehearse-state.js'

const init = { network: 'ab'.repeat(32), log: pino({ level: 'silent' }), now: () => performance.now() }
const chainId = '0'.repeat(16)
const refOf = (entry: string): CodeRef => ({ bundle: 'b'.repeat(64), entry })

let folder: string
let manager: HostManager

function planOf(entry: string, version: number, steps: HostPlan['steps'] = []): HostPlan {
  return {
    format: 1,
    plan: version,
    className: 'Counter',
    object: { ...refOf(entry), version, chainId, revision: 1 },
    past: [],
    future: [],
    steps,
    rollBack: undefined,
    durability: 'os',
    limits: { loadMs: 30_000, drainMs: 300, transformMs: 10_000, heapMiB: 64 }
  }
}

const modulePath = ({ entry }: CodeRef): string => join(folder, 'modules', `${entry}.mjs`)

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-rehearse-'))
  for (const name of ['modules', 'scratch']) await mkdir(join(folder, name))
  for (const [name, text] of Object.entries(hostModules)) await writeFile(join(folder, 'modules', `${name}.mjs`), text)
  manager = new HostManager({
    ...init,
    modulePath,
    stateDirectory: join(folder, 'state'),
    outgoing: () => Promise.reject(new Error('this test calls no other peer')),
    onExit: () => undefined
  })
})
afterEach(async () => {
  await manager.stop()
  await rm(folder, { recursive: true, force: true })
})

it('rehearses an upgrade on a copy of the state with two interruptions, and deletes all files afterwards', async () => {
  expect(await manager.switchHost(planOf('one', 1))).toMatchObject({ ok: true })
  const header = { version: 1, revision: 1, className: 'Counter', method: 'add', seq: 0, doneBelow: 0, caller: 'me' }
  const { signal } = new AbortController()
  await manager.call({ ...header, remainingMs: 10_000 }, Buffer.from([0x91, 3]), signal)
  const step = { ...refOf('two'), from: 1, to: 2, chainId, transform: 'whole', fromRevision: 1, toRevision: 1 } as const
  const result = await rehearseState({
    ...init,
    plan: planOf('two', 2, [step]),
    modulePath,
    stateDirectory: join(folder, 'state'),
    scratch: new ScratchFolder(join(folder, 'scratch')),
    copyState: (to, options) => manager.copyState(to, options),
    signal,
    onProgress: () => undefined
  })
  expect(result).toMatchObject({ ok: true, report: { stateVersion: 1 } })
  expect(await readdir(join(folder, 'scratch'))).toEqual([])
}, 60_000)
