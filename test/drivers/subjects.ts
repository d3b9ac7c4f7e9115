// The same counter as a class and as a program, each with its driver. Version 2 stores the count in hundredths.

import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defaultModuleBundleId, type HostPlan, type ObjectPlan } from '@instar/formats'
import { dataPaths, ScratchFolderManager } from '@instar/disk'
import type { Driver, ServiceExit } from '@instar/driver'
import { ClassDriver } from '@instar/host'
import { createLiveEnvironment, FolderVolumes, ProgramDriver, ProgramRunner } from '@instar/program/internal'
import { Launcher } from '@instar/sandbox'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import { pino } from 'pino'

/** A driver that works on a peer's data directory, with the means to call and observe its service. */
export interface DriverHarness {
  readonly driver: Driver
  readonly exits: readonly ServiceExit[]
  /** Adds to the stored count. Returns the new count, and the version that served the call. */
  readonly add: (amount: number) => Promise<[count: number, version: number]>
}

export interface DriverUnderTest {
  readonly name: string
  /** Returns the code of a version. With `isBroken`, its conversion changes the data and then fails. */
  codeOf(version: number, isBroken?: boolean): Pick<ObjectPlan, 'bundle' | 'entry' | 'program'>
  /** The name of a health probe that succeeds for this service. */
  readonly probe: string
  start(folder: string): DriverHarness
}

const network = 'ab'.repeat(32)
const log = pino({ level: 'silent' })
const { signal } = new AbortController()

const counterClass = (version: number, rest = ''): string => `
const any = { '~standard': { version: 1, vendor: 'test', validate: value => ({ value }) } }
const contract = { name: 'Counter', methods: { add: { kind: 'command', input: any, output: any }, get: { kind: 'query', input: any, output: any } } }
const to = { instar: 'class', format: 1, contract, implementation: class {
  constructor(ctx) { this.state = ctx.state }
  async get() { return (await this.state.get('n')) ?? 0 }
  async add(amount) { await this.state.put('n', (await this.get()) + amount); return [await this.get(), ${version}] }
} }
export default ${version} === 1 ? to : { instar: 'upgrade', format: 1, from: contract, to,
  async transform({ oldState, newState }) { await newState.put('n', 100 * (await oldState.get('n'))); ${rest} },
  reverse: { loses: 'hundredths', transform: async ({ oldState, newState }) => oldState.put('n', (await newState.get('n')) / 100) } }`

function createClassDriver(folder: string, exits: ServiceExit[], modulePath: (ref: { entry: string }) => string) {
  const paths = dataPaths(folder)
  for (const path of [paths.state, paths.scratch]) mkdirSync(path, { recursive: true })
  const shared = {
    network,
    log,
    scratch: new ScratchFolderManager(paths.scratch),
    onExit: (exit: ServiceExit) => void exits.push(exit)
  }
  const outgoing = () => Promise.reject(new Error('this test calls no other peer'))
  const init = { ...shared, stateDirectory: paths.state, modulePath, outgoing, now: () => performance.now() }
  return { paths, shared, host: new ClassDriver(init) }
}

const asClass: DriverUnderTest = {
  name: 'classes',
  probe: 'get',
  codeOf: (version, isBroken) => ({ bundle: 'b'.repeat(64), entry: isBroken === true ? 'broken' : `${version}` }),
  start(folder) {
    const modules = { 1: counterClass(1), 2: counterClass(2), broken: counterClass(2, `throw new Error('broken')`) }
    mkdirSync(join(folder, 'modules'), { recursive: true })
    const modulePath = ({ entry }: { entry: string }): string => join(folder, 'modules', `${entry}.mjs`)
    for (const [entry, code] of Object.entries(modules)) writeFileSync(modulePath({ entry }), code)
    const exits: ServiceExit[] = []
    const { host: driver } = createClassDriver(folder, exits, modulePath)
    const header = { version: 1, revision: 1, className: 'Counter', method: 'add', seq: 0, doneBelow: 0, caller: 'me' }
    const add = async (amount: number) =>
      decodeValue(await driver.call({ ...header, remainingMs: 60_000 }, encodeValue([amount]), signal)) as [
        number,
        number
      ]
    return { driver, exits, add }
  }
}

/**
 * The source of the counter program. It stores the count both in `{data}` and in a volume, and returns an error text instead of the count
 * if they differ.
 */
const counterServer = `const [, data, copy, version] = process.argv, files = [data + '/n', copy + '/n']
http.createServer((request, response) => {
  const [n, same] = files.map(file => (fs.existsSync(file) ? +fs.readFileSync(file, 'utf8') : 0)), amount = +request.url.slice(1)
  if (amount > 0) for (const file of files) fs.writeFileSync(file, String(n + amount))
  response.end(JSON.stringify([n === same ? n + amount : 'the volume has another state', +version]))
}).listen(process.env.PORT, '127.0.0.1')`

const migrationCommand = (formula: string, code = 0): string[] => [
  'sh',
  '-c',
  `for each; do n=$(cat "$each/n"); echo $((n ${formula})) > "$each/n"; done; exit ${code}`,
  'sh',
  '{data}',
  '{copy}'
]

const asProgram: DriverUnderTest = {
  name: 'programs',
  probe: '`ready`',
  codeOf: (version, isBroken) => ({
    bundle: defaultModuleBundleId,
    entry: 'program.mjs',
    program: {
      bundle: `${version}`,
      ready: '/',
      config: [],
      volumes: { copy: { kind: 'folder' } },
      run: ['{node}', '-e', counterServer, '{data}', '{copy}', `${version}`],
      ...(version > 1 && {
        migrate: migrationCommand('* 100', isBroken === true ? 1 : 0),
        reverse: migrationCommand('/ 100')
      })
    }
  }),
  start(folder) {
    const exits: ServiceExit[] = []
    const { paths, shared, host } = createClassDriver(folder, exits, () => {
      throw new Error('a program without a module of its own needs no host')
    })
    const runner = new ProgramRunner(
      createLiveEnvironment({
        launcher: new Launcher({ directory: paths.commands, log }),
        folderOf: () => Promise.resolve(folder),
        stateDirectory: paths.state,
        volumes: new FolderVolumes(paths, () => ({}))
      })
    )
    async function add(amount: number): Promise<[number, number]> {
      await runner.gate.opened(signal)
      const lease = runner.gate.enter('any', () => undefined)
      if (typeof lease !== 'object') throw new Error('the program gets no requests')
      const response = await fetch(`http://127.0.0.1:${lease.port}/${amount}`, { headers: { connection: 'close' } })
      return response.json().finally(() => lease.release()) as Promise<[number, number]>
    }
    return { driver: new ProgramDriver({ ...shared, runner, host, config: () => ({}) }), exits, add }
  }
}

export const driversUnderTest = [asClass, asProgram]

let plans = 0

/** Returns the host plans that the core would issue: to run version 1, to put version 2 on trial, to commit it, and to roll it back. */
export function createHostPlans(subject: DriverUnderTest) {
  const chainId = (version: number): string => `${version}`.repeat(16)
  const planOf = (version: number, change: Partial<HostPlan> = {}, isBroken = false): HostPlan => ({
    format: 1,
    plan: ++plans,
    className: 'Counter',
    past: [],
    future: [],
    steps: [],
    rollBack: undefined,
    object: { ...subject.codeOf(version, isBroken), version, chainId: chainId(version), revision: 1 },
    durability: 'os',
    limits: { loadMs: 60_000, drainMs: 1000, transformMs: 60_000, heapMiB: 64 },
    ...change
  })
  const step = (from: number, to: number, isBroken = false) =>
    ({ ...subject.codeOf(2, isBroken), from, to, chainId: chainId(to), fromRevision: 1, toRevision: 1 }) as const
  const upgrade = (isBroken: boolean): HostPlan =>
    planOf(2, { steps: [{ ...step(1, 2, isBroken), transform: 'whole' }], rollback: { by: 'copy', to: 1 } }, isBroken)
  return {
    first: planOf(1),
    upgrade: upgrade(false),
    broken: upgrade(true),
    commit: planOf(2),
    toCopy: planOf(1, { rollBack: 'copy' }),
    reverse: planOf(1, { rollBack: 'transform', reverse: [step(2, 1)] })
  }
}
