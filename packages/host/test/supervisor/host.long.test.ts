import { fork } from 'node:child_process'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { CallError, type CodeRef, type HostPlan, type SwitchStage } from '@instar/formats'
import { ScratchFolderManager } from '@instar/disk'
import { type Channel, RpcCaller } from '@instar/rpc'
import { encodeValue, openSession } from '@instar/simulator-runtime/codec'
import { pino } from 'pino'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { hostModules } from '../host-modules.js'
import type { ServiceExit } from '@instar/driver'
import { HostManager } from '../../src/supervisor/host-manager.js'
import type { HostManagerInit } from '../../src/supervisor/host-options.js'
import { rehearseOnEmptyState } from '../../src/rehearsal/rehearsal.js'
import { budget } from '../../../../test/property-budget.js'

const network = 'ab'.repeat(32)

let folder: string
let manager: HostManager
let exits: ServiceExit[]
let plans = 0

const refOf = (entry: string): CodeRef => ({ bundle: 'b'.repeat(64), entry })
const modulePath = ({ entry }: CodeRef): string => join(folder, 'modules', `${entry}.mjs`)
const limits = { loadMs: 5_000, drainMs: 300, transformMs: 500, heapMiB: 64 }

function planOf(entry: string, version = 1, change: Partial<HostPlan> = {}): HostPlan {
  return {
    format: 1,
    plan: ++plans,
    className: 'Counter',
    object: { ...refOf(entry), version, chainId: '0'.repeat(16), revision: 1 },
    past: [],
    future: [],
    steps: [],
    rollBack: undefined,
    durability: 'os',
    limits,
    ...change
  }
}

const upgradePlan = (entry: string): HostPlan =>
  planOf(entry, 2, {
    steps: [
      { ...refOf(entry), from: 1, to: 2, chainId: '0'.repeat(16), transform: 'whole', fromRevision: 1, toRevision: 1 }
    ]
  })

function managerOf(change: Partial<HostManagerInit> = {}): HostManager {
  return new HostManager({
    stateDirectory: join(folder, 'state'),
    scratch: new ScratchFolderManager(folder),
    modulePath,
    network,
    outgoing: () => Promise.reject(new CallError('Unreachable', { message: 'no other peer runs' })),
    log: pino({ level: 'silent' }),
    now: () => performance.now(),
    onExit: exit => exits.push(exit),
    ...change
  })
}

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-host-'))
  await mkdir(join(folder, 'modules'))
  for (const [name, text] of Object.entries(hostModules)) await writeFile(join(folder, 'modules', `${name}.mjs`), text)
  exits = []
  manager = managerOf()
})
afterEach(async () => {
  await manager.stop()
  await rm(folder, { recursive: true, force: true })
})

/** Encodes arguments such as `[]`, `[n]` and `['text']` as MessagePack. Supports only small values. */
function encode(...args: ReadonlyArray<number | string>): Uint8Array {
  return Buffer.concat([
    Buffer.from([0x90 + args.length]),
    ...args.map(arg =>
      typeof arg === 'number'
        ? Buffer.from([arg])
        : Buffer.concat([Buffer.from([0xd9, Buffer.byteLength(arg)]), Buffer.from(arg)])
    )
  ])
}

interface CallOptions {
  readonly session?: string
  readonly seq?: number
  readonly remainingMs?: number
  readonly signal?: AbortSignal
}

const never = new AbortController().signal

function call(
  method: string,
  args: ReadonlyArray<number | string> = [],
  options: CallOptions = {}
): Promise<Uint8Array> {
  return manager.call(headerOf(method, options), encode(...args), options.signal ?? never)
}

function headerOf(method: string, { session, seq = 0, remainingMs = 10_000 }: CallOptions = {}) {
  const doneBelow = Math.min(seq, 1)
  const header = { version: 1, revision: 1, className: 'Counter', method, seq, doneBelow, remainingMs, caller: 'me' }
  return session === undefined ? header : { ...header, session }
}

/** Calls `get` and decodes its answer `[n, version]`. Supports only small values. */
async function state(): Promise<[number, number]> {
  const bytes = await call('get')
  const numbers = [...bytes.subarray(1)]
  if (numbers[0] === 0xcd) return [numbers[1]! * 256 + numbers[2]!, numbers[3]!]
  return numbers[0] === 0xcc ? [numbers[1]!, numbers[2]!] : [numbers[0]!, numbers[1]!]
}

async function up(entry = 'one'): Promise<void> {
  const result = await manager.switchTo(planOf(entry))
  expect(result).toMatchObject({ ok: true })
}

/** Makes calls until `stop` is called, and collects every error. */
function load(count: number): { stop(): Promise<{ added: number; errors: unknown[] }> } {
  let running = true
  const ownManager = manager
  let added = 0
  const errors: unknown[] = []
  const loops = Array.from({ length: count }, async () => {
    while (running && ownManager === manager) {
      try {
        await call('add', [1])
        added++
      } catch (error) {
        errors.push(error)
      }
      await new Promise(resolve => setImmediate(resolve))
    }
  })
  return {
    async stop() {
      running = false
      await Promise.all(loops)
      return { added, errors }
    }
  }
}

describe('switching hosts', () => {
  it('serves the versions in the plan, and reports each stage once', async () => {
    const stages: SwitchStage[] = []
    const result = await manager.switchTo(planOf('one'), { onStage: stage => stages.push(stage) })
    expect(result).toMatchObject({
      ok: true,
      meta: { current: 1 }
    })
    expect(stages).toEqual(['spawned', 'loaded', 'holding', 'opened', 'activated'])
    await call('add', [5])
    expect(await state()).toEqual([5, 1])
    expect(await manager.stats()).toMatchObject({ serving: true, calls: { total: 2 } })
  })

  it('executes no commands while `refuseCommands` returns an error, but answers queries', async () => {
    let refusal: CallError | undefined
    manager = managerOf({ refuseCommands: () => refusal })
    await up()
    await call('add', [5])
    refusal = new CallError('Copied', { message: 'a copy of this peer runs' })
    await expect(call('add', [1])).rejects.toBe(refusal)
    const session = await openSession(method => call(method))
    await expect(call('add', [1], { session, seq: 1 })).rejects.toBe(refusal)
    await call('get', [], { session, seq: 2 })
    expect(await state()).toEqual([5, 1])
    refusal = undefined
    await call('add', [1])
    expect(await state()).toEqual([6, 1])
  })

  it('opens a trusted session only if the peer trusts the caller, whatever the caller claims', async () => {
    let isAdmitted = false
    manager = managerOf({ isAdmitted: () => isAdmitted })
    await up()
    const trustMark = async (claim: boolean) =>
      (await openSession(method => manager.call(headerOf(method), encodeValue([claim]), never))).slice(16, 18)
    expect(await trustMark(true)).toBe('00')
    isAdmitted = true
    expect(await trustMark(false)).toBe('01')
  })

  it('answers all calls under load, also during the switch to the next version', async () => {
    await up()
    const callers = load(8)
    expect(await manager.switchTo(planOf('again'))).toMatchObject({ ok: true })
    expect((await manager.stats()).calls.cut).toBe(0)
    expect(await manager.switchTo(upgradePlan('two'))).toMatchObject({ ok: true, meta: { current: 2 } })
    const { added, errors } = await callers.stop()
    expect(errors).toEqual([])
    const [n, version] = await state()
    expect(version).toBe(2)
    expect(n).toBe(added)
    expect(exits).toEqual([])
  })

  it.each([
    ['throws at import', 'importThrows', 'BundleLoadFailed', /thrown at import/],
    ['exits at import', 'importExits', 'BundleLoadFailed', /exit code 7/],
    ['is no definition', 'nothing', 'BundleLoadFailed', /neither a class/]
  ])('leaves the running host alone when a module %s', async (_what, entry, code, sentence) => {
    await up()
    const { pid } = await manager.stats()
    const callers = load(2)
    const result = await manager.switchTo(planOf(entry, 2))
    expect(result).toMatchObject({ ok: false, restored: true, stage: 'spawned', error: { code } })
    expect(result.ok ? '' : result.error.message).toMatch(sentence)
    expect((await callers.stop()).errors).toEqual([])
    expect((await manager.stats()).pid).toBe(pid)
  })

  it.each([
    ['throws', 'throwing', 'TransformFailed'],
    ['hangs', 'hanging', 'TransformTimeout'],
    ['exits', 'exiting', 'TransformFailed']
  ])('serves the old version again when a transform %s', async (_what, entry, code) => {
    await up()
    await call('add', [7])
    const callers = load(2)
    const result = await manager.switchTo(upgradePlan(entry))
    expect(result).toMatchObject({
      ok: false,
      restored: true,
      stage: 'transforming',
      error: { code },
      meta: { current: 1 }
    })
    const { added, errors } = await callers.stop()
    expect(errors).toEqual([])
    expect(await state()).toEqual([7 + added, 1])
    expect(await manager.switchTo(upgradePlan('two'))).toMatchObject({ ok: true })
    expect(await state()).toEqual([7 + added, 2])
  })

  it('kills a process whose transform loops without end', async () => {
    manager = managerOf({ openMs: 3000 })
    await up()
    await call('add', [7])
    const result = await manager.switchTo(upgradePlan('looping'))
    expect(result).toMatchObject({ ok: false, restored: true, error: { code: 'TransformTimeout' } })
    expect(await state()).toEqual([7, 1])
  })

  const stagesBeforeMeta: readonly SwitchStage[] = budget(
    ['loaded', 'closed', 'transforming'],
    ['spawned', 'loaded', 'holding', 'drained', 'closed', 'opened', 'transforming']
  )
  it('gives a reverse transform as much time as a transform', async () => {
    manager = managerOf({ openMs: 200 })
    const patient = { ...limits, transformMs: 30_000 }
    expect(await manager.switchTo({ ...upgradePlan('backSlowly'), limits: patient })).toMatchObject({ ok: true })
    const step = { ...refOf('backSlowly'), from: 2, to: 1, chainId: '0'.repeat(16), fromRevision: 1, toRevision: 1 }
    const back = planOf('one', 1, { rollBack: 'transform', reverse: [step], limits: patient })
    expect(await manager.switchTo(back)).toMatchObject({ ok: true, meta: { current: 1 } })
  })

  it('gives the copy of the state for a rollback as much time as a transform', async () => {
    manager = managerOf({ openMs: 1 })
    const plan = upgradePlan('two')
    const steps = plan.steps.map(step => ({ ...step, transform: 'none' as const }))
    const copying = { ...plan, steps, limits: { ...limits, transformMs: 30_000 } }
    expect(await manager.switchTo(copying)).toMatchObject({ ok: false, error: { code: 'HostStartTimeout' } })
    expect(await manager.switchTo({ ...copying, rollback: { by: 'copy', to: 1 } })).toMatchObject({ ok: true })
  })

  it.each(stagesBeforeMeta)('restores the old host when the new one is killed at %s', async at => {
    await up()
    await call('add', [3])
    const old = (await manager.stats()).pid
    // This version's transform hangs, so the switch cannot finish before the test kills the new process.
    const result = await manager.switchTo(upgradePlan('hanging'), {
      onStage: stage => {
        if (stage === at) for (const pid of childrenNow()) if (pid !== old) process.kill(pid, 'SIGKILL')
      }
    })
    expect(result).toMatchObject({ ok: false, restored: true })
    expect(result.ok ? '' : result.error.message).toMatch(/SIGKILL/)
    expect(await state()).toEqual([3, 1])
  })

  it('continues with the new version if the new host dies after it has upgraded the state', async () => {
    await up()
    await call('add', [3])
    const old = (await manager.stats()).pid
    const result = await manager.switchTo(upgradePlan('two'), {
      onStage: stage => {
        if (stage === 'transformed') for (const pid of childrenNow()) if (pid !== old) process.kill(pid, 'SIGKILL')
      }
    })
    if ((await manager.stats()).memory === undefined) await expect.poll(() => exits).toHaveLength(1)
    expect(result).toMatchObject({ ok: true, meta: { current: 2 } })
    // The killed process's last message may still arrive. The switch then succeeds without a live host, so switch again.
    if (exits.length > 0) await manager.switchTo(upgradePlan('two'))
    expect(await state()).toEqual([3, 2])
  })

  it('can be cancelled during a transform', async () => {
    await up()
    const cancel = new AbortController()
    const result = await manager.switchTo(upgradePlan('hanging'), {
      signal: cancel.signal,
      onStage: stage => {
        if (stage === 'transforming') cancel.abort()
      }
    })
    expect(result).toMatchObject({ ok: false, restored: true, error: { code: 'Stopped' } })
    expect(await state()).toEqual([0, 1])
  })

  it('kills an old host that does not finish its calls, and reports `executed` of these calls as unknown', async () => {
    await up()
    const hung = call('hang').catch((error: unknown) => error)
    const spun = call('spin', [], { remainingMs: 60_000 }).catch((error: unknown) => error)
    expect(await manager.switchTo(planOf('again'))).toMatchObject({ ok: true })
    expect(await spun).toMatchObject({ code: 'Upgrading', detail: { executed: 'unknown' } })
    expect(await hung).toMatchObject({ code: 'Upgrading' })
    expect(await state()).toEqual([0, 1])
  })

  it('leaves no process after `close`, and holds calls for the next switch', async () => {
    await up()
    const { pid } = await manager.stats()
    await manager.close()
    expect(() => process.kill(pid!, 0)).toThrow('ESRCH')
    const held = state()
    await up()
    expect(await held).toEqual([0, 1])
  })

  /** Runs `request` when the switch has taken the old host out of service. Returns the result of the request. */
  async function requestInPause<T>(plan: HostPlan, request: () => Promise<T>): Promise<T> {
    const { promise, resolve } = Promise.withResolvers<T>()
    const switching = manager.switchTo(plan, {
      onStage: stage => {
        if (stage === 'holding') resolve(request())
      }
    })
    return promise.finally(() => switching)
  }

  it.each([
    ['succeeds', () => planOf('again')],
    ['fails', () => upgradePlan('hanging')]
  ])('lets a request wait for the next host if the switch %s', async (_, plan) => {
    await up()
    const listed = requestInPause(plan(), () => manager.waitForNextHost(60_000).then(() => manager.timers().list(1)))
    expect(await listed).toEqual([])
  })

  it('stops the wait of a request if the pause is long', async () => {
    await up()
    await expect(requestInPause(upgradePlan('hanging'), () => manager.waitForNextHost(1))).rejects.toMatchObject({
      code: 'Stopped',
      message: expect.stringContaining('being replaced') as unknown
    })
  })

  it('names unread configuration values also during the pause', async () => {
    await up()
    expect(await requestInPause(planOf('again'), () => manager.unreadConfig({ typo: '1' }))).toEqual(['typo'])
  })

  it('throws if another switch is under way', async () => {
    const first = manager.switchTo(planOf('one'))
    await expect(manager.switchTo(planOf('one'))).rejects.toThrow(/at most one/)
    await first
  })
})

describe('a host that ends unexpectedly', () => {
  it('is reported with its output, and its calls fail with `executed: unknown`', async () => {
    const ended = Promise.withResolvers<ServiceExit>()
    manager = managerOf({ onExit: exit => ended.resolve(exit) })
    await up()
    const other = call('hang')
    await expect(call('die')).rejects.toMatchObject({
      code: 'OutOfContract',
      message: expect.stringMatching(/crashed its host process/) as unknown,
      detail: { executed: 'unknown' }
    })
    await expect(other).rejects.toMatchObject({
      code: 'Upgrading',
      detail: { executed: 'unknown', retryAfterMs: expect.any(Number) as unknown }
    })
    const exit = await ended.promise
    expect(exit.cause).toMatch(/code 70.*died as asked/)
    await expect(call('get')).rejects.toMatchObject({ code: 'Upgrading', detail: { executed: 'no' } })
    await up()
    expect(await state()).toEqual([0, 1])
  })

  it('does not fail a call with a session; the next host executes the call once', async () => {
    const ended = Promise.withResolvers<ServiceExit>()
    manager = managerOf({ onExit: exit => ended.resolve(exit) })
    await up()
    const answer = call('dieOnce', [join(folder, 'died')], {
      session: await openSession(method => call(method)),
      seq: 1
    })
    await ended.promise
    await up()
    expect([...(await answer)]).toEqual([1])
    expect(await state()).toEqual([1, 1])
  })
})

describe('calls by the object', () => {
  it('carry the version of the object or simulation object that makes them', async () => {
    const asked: unknown[] = []
    manager = managerOf({
      outgoing: async ({ peer, className, version, method }) => {
        asked.push({ peer, className, version, method })
        return Buffer.from([7])
      }
    })
    await up()
    expect([...(await call('ask', ['another']))]).toEqual([7])
    expect(asked).toEqual([{ peer: 'another', className: 'Counter', version: 1, method: 'get' }])
  })
})

describe('held calls', () => {
  it('are refused with a retry delay if there are too many', async () => {
    manager = managerOf({ queue: { callsMax: 2 } })
    const switching = manager.switchTo(planOf('one'))
    const answers = await Promise.allSettled([call('get'), call('get'), call('get')])
    await switching
    expect(answers.map(each => each.status)).toEqual(['fulfilled', 'fulfilled', 'rejected'])
    expect((answers[2] as PromiseRejectedResult).reason).toMatchObject({
      code: 'Upgrading',
      detail: { executed: 'no', retryAfterMs: 250 }
    })
  })
})

describe('clients whose calls are refused because too many are held', () => {
  it('retry after the given time, and each command runs once', async () => {
    manager = managerOf({ queue: { callsMax: 2, bytesMax: 10, ageMaxMs: 50 }, retryAfterMs: 20 })
    const request: Channel['request'] = (header, args) =>
      manager.call({ ...header, revision: 1, caller: 'me' }, args, never)
    const caller = new RpcCaller({
      reach: () => Promise.resolve({ channel: { request } }),
      chainIdAt: () => undefined,
      openSession
    })
    const add = { className: 'Counter', version: 1, method: 'add', args: encode(1), remainingMs: 30_000 }
    const switching = manager.switchTo(planOf('one'))
    const answers = Array.from({ length: 12 }, () => caller.call(() => ['the peer'], add))
    expect(await switching).toMatchObject({ ok: true })
    expect((await Promise.all(answers)).map(each => each[0]).sort((a, b) => a! - b!)).toEqual(
      Array.from({ length: 12 }, (_, i) => i + 1)
    )
    expect(caller.counters).toMatchObject({ calls: 12, answered: 12, failed: 0 })
    // At least ten of the twelve calls were refused. The other two fit in the queue, but may have timed out there.
    expect(caller.counters.byCode.Upgrading).toBeGreaterThanOrEqual(10)
    expect(await state()).toEqual([12, 1])
  })
})

describe('the end of the peer', () => {
  it.each(['get', 'spin'])(
    'ends its host when the peer is killed (while the host does %s), and the next host opens the state',
    async method => {
      const peer = fork(await peerScript(method), { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
      const hostPid = await new Promise<number>((resolve, reject) => {
        peer.once('message', resolve as (pid: unknown) => void)
        peer.once('exit', () => reject(new Error('the peer ended')))
      })
      peer.kill('SIGKILL')
      await up()
      expect(await state()).toEqual([4, 1])
      expect(await isRunning(hostPid)).toBe(false)
    }
  )
})

describe('a simulation object that fails', () => {
  it('is reported with the cause, also at the next start, and the call succeeds (P2)', async () => {
    const reported: unknown[] = []
    manager = managerOf({ onSimulationFailed: ({ plan }, failed) => reported.push([plan, failed]) })
    const plan = planOf('one', 1, { future: [{ ...refOf('shadowThrows'), revision: 2, model: 'shadowed' }] })
    expect(await manager.switchTo(plan)).toMatchObject({ ok: true })
    await call('add', [3])
    expect(await state()).toEqual([3, 1])
    const cause = 'the future simulation object of Counter (version 2) failed in $add: no shadow today'
    expect(reported).toEqual([
      [
        plan.plan,
        {
          role: 'future',
          revision: 2,
          cause,
          by: { caller: expect.any(String) as unknown, method: 'add', revision: 1 }
        }
      ]
    ])
    const again = { ...plan, plan: plan.plan + 1, durability: 'disk' as const }
    plans++
    expect(await manager.switchTo(again)).toMatchObject({ ok: true, meta: { withdrawn: { future: { 2: cause } } } })
    expect(reported.at(-1)).toEqual([again.plan, { role: 'future', revision: 2, cause, kind: 'earlier' }])
    const without = planOf('one')
    expect((await manager.switchTo(without)).meta?.withdrawn).toBeUndefined()
    expect(reported).toHaveLength(2)
  })
})

describe('a rehearsal', () => {
  const tried = (...plans: HostPlan[]) =>
    rehearseOnEmptyState(
      {
        modulePath,
        network,
        scratch: new ScratchFolderManager(folder),
        log: pino({ level: 'silent' }),
        now: () => performance.now(),
        signal: never
      },
      plans,
      () => undefined
    ).then(
      () => ({ ok: true }),
      (error: unknown) => ({ ok: false, error })
    )

  it('succeeds for code that can be introduced', async () => {
    expect(await tried(planOf('one'))).toMatchObject({ ok: true })
    expect(await tried(planOf('one'), upgradePlan('two'))).toMatchObject({ ok: true })
  })

  it('fails if the transform of the upgrade fails', async () => {
    expect(await tried(planOf('one'), upgradePlan('throwing'))).toMatchObject({
      ok: false,
      error: { code: 'TransformFailed' }
    })
  })

  it.each([
    ['throws', 'importThrows', 'BundleLoadFailed'],
    ['exits', 'importExits', 'BundleLoadFailed'],
    ['loops', 'importLoops', 'HostStartTimeout'],
    ['floods memory', 'importFloods', 'BundleLoadFailed'],
    ['opens a connection', 'importConnects', 'BundleLoadFailed'],
    ['reads files outside its bundle', 'importReads', 'BundleLoadFailed']
  ])('fails for a module that %s', async (_what, entry, code) => {
    const plan = planOf(entry, 2, { limits: { ...limits, loadMs: entry === 'importLoops' ? 3_000 : 5_000 } })
    const result = await tried(plan)
    expect(result).toMatchObject({ ok: false, error: { code } })
  })

  it('blames the machine and not the module if Node does not start in time', async () => {
    const plan = planOf('importLoops', 2, { limits: { ...limits, loadMs: 1 } })
    expect(await tried(plan)).toMatchObject({ ok: false, error: { code: 'ProcessNotStarted' } })
  })
})

function childrenNow(): number[] {
  const handles = (
    process as unknown as { _getActiveHandles(): { pid?: number; connected?: boolean }[] }
  )._getActiveHandles()
  return handles.flatMap(each => (typeof each.pid === 'number' && each.connected === true ? [each.pid] : []))
}

/** Whether a process is still running. Returns false for a zombie. */
async function isRunning(pid: number): Promise<boolean> {
  const status = await readFile(`/proc/${pid}/status`, 'utf8').catch(() => 'State: gone')
  return !/State:\s*(Z|gone)/.test(status)
}

/** Writes a script that acts as a peer: it starts a host, adds 4 to the counter, keeps the host busy, and prints the host's process id. */
async function peerScript(method: string): Promise<string> {
  const path = join(folder, 'peer.mjs')
  const built = (name: string): string =>
    JSON.stringify(pathToFileURL(join(import.meta.dirname, '../../dist/supervisor', name)).href)
  await writeFile(
    path,
    `import { HostManager } from ${built('host-manager.js')}
    const log = { info () {}, warn () {}, error () {}, child: () => log }
    const manager = new HostManager({
      stateDirectory: ${JSON.stringify(join(folder, 'state'))},
      modulePath: ref => ${JSON.stringify(join(folder, 'modules'))} + '/' + ref.entry + '.mjs',
      network: ${JSON.stringify(network)}, outgoing: async () => { throw new Error() }, log, now: () => performance.now(), onExit () {}
    })
    const header = { version: 1, revision: 1, className: 'Counter', seq: 0, doneBelow: 0, remainingMs: 10_000, caller: 'me' }
    const call = (method, ...args) => manager.call({ ...header, method }, Buffer.from([0x90 + args.length, ...args]), new AbortController().signal)
    await manager.switchTo(${JSON.stringify(planOf('one'))})
    await call('add', 4)
    call(${JSON.stringify(method)}).catch(() => {})
    if (${JSON.stringify(method)} === 'spin') await new Promise(resolve => setTimeout(resolve, 50))
    process.send((await manager.stats()).pid)`
  )
  return path
}
