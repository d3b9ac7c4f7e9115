// These tests change a peer's machine behind its back, for example by unmounting its data disk. Each case removes one resource at one
// moment, and later restores it. In between, the peer must report the problem and its remedy, and must serve no wrong data. Afterwards it
// must continue, without marking the release as failed.

import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo, type Server } from 'node:net'
import { dirname, join, resolve } from 'node:path'
import { instarExecutablePath, type LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { expect, onTestFinished, test } from 'vitest'
import { sampleCases } from '../draw.js'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'

type Moment = 'a start' | 'a release' | 'a switch' | 'a restart on trial'

interface MachineFault {
  readonly name: string
  /** The moments at which the fault is injected, each with the test suite that covers it. */
  readonly at: Partial<Record<Moment, 'slow' | 'long'>>
  readonly setting?: MachineSetup
  /** Injects the fault, and returns a function that repairs it. */
  readonly strike: (machine: TestMachine) => Promise<() => Promise<unknown>>
  readonly says: RegExp
  /** What stops working while the fault lasts. */
  readonly stops: 'the peer' | 'the service' | 'the upgrade'
  /** The counter's expected value at the end: 1 if the test restores a backup, and 2 by default. */
  readonly total?: 1
}

interface MachineSetup {
  readonly adopts?: false
  readonly readyMs?: number
  readonly ownInstar?: true
  /** A folder that is copied to `backup` before the last write. */
  readonly backUp?: string
}

const faults: readonly MachineFault[] = [
  {
    name: 'the data disk is not mounted',
    at: { 'a start': 'slow', 'a switch': 'long', 'a restart on trial': 'long' },
    strike: machine => machine.takeAway('data', 'leaves an empty folder'),
    says: /data folder \S+ is empty: mount its disk/,
    stops: 'the service'
  },
  {
    name: 'the data folder is missing',
    at: { 'a start': 'long' },
    strike: machine => machine.takeAway('data'),
    says: /data folder \S+ is missing: mount its disk/,
    stops: 'the service'
  },
  {
    name: 'the data folder inside the peer is empty',
    at: { 'a start': 'long' },
    setting: { adopts: false },
    strike: machine => machine.takeAway('peer-1/state/data', 'leaves an empty folder'),
    says: /data folder \S+ is empty: mount its disk/,
    stops: 'the service'
  },
  {
    name: 'an older copy is written over the data folder',
    at: { 'a start': 'long', 'a restart on trial': 'long' },
    setting: { backUp: 'data' },
    async strike(machine) {
      machine.copy('backup', 'data')
      return () => machine.author.succeed('peer restore --as-is --yes')
    },
    says: /data folder \S+ is older than .*peer restore --as-is/,
    stops: 'the service',
    total: 1
  },
  {
    name: "an older copy is written over the peer's directory",
    at: { 'a start': 'long', 'a restart on trial': 'long' },
    setting: { backUp: 'peer-1', adopts: false },
    async strike(machine) {
      machine.copy('backup', 'peer-1')
      return async () => {
        expect((await machine.author.run('peer restore --as-is --yes')).err).toContain('mixes old and new files')
        await machine.takeAway('peer-1')
        machine.copy('backup', 'peer-1')
      }
    },
    says: /older copy was written over the peer's directory .*put the copy in its place/,
    stops: 'the peer',
    total: 1
  },
  {
    name: "the peer's directory is not mounted",
    at: { 'a start': 'long' },
    strike: machine => machine.takeAway('peer-1', 'leaves an empty folder'),
    says: /peer-1.*mount/,
    stops: 'the peer'
  },
  {
    name: "the release's files are missing",
    at: { 'a switch': 'long', 'a restart on trial': 'long' },
    async strike(machine) {
      const paths = await readdir(machine.author.path('peer-1/bundles'), { recursive: true })
      return machine.takeAway(join('peer-1/bundles', dirname(dirname(paths.find(each => each.endsWith('/2.mjs'))!))))
    },
    says: /Bundle \S+ is not here.*add-bundle.*version 2/,
    stops: 'the upgrade'
  },
  {
    name: "Instar's installation is moved",
    at: { 'a release': 'long', 'a switch': 'long' },
    setting: { ownInstar: true },
    strike: machine => machine.takeAway(machine.installation),
    says: /Instar was updated or moved.*restart this peer/,
    stops: 'the upgrade'
  },
  {
    name: "the service's port is taken",
    at: { 'a start': 'long', 'a restart on trial': 'long' },
    async strike({ port }) {
      const other = await listen(port)
      return () => close(other)
    },
    says: /cannot get its port.*Stop the process that has it/,
    stops: 'the service'
  },
  {
    name: 'a server that the service needs is late',
    at: { 'a start': 'long', 'a switch': 'long', 'a restart on trial': 'long' },
    strike: machine => machine.stopServer(/.{5}/),
    says: /cannot reach the database.*bring it back/,
    stops: 'the service'
  },
  {
    name: 'a server that the service needs stays away beyond the start timeout',
    at: { 'a restart on trial': 'long' },
    setting: { readyMs: 15_000 },
    strike: machine => machine.stopServer(/12/),
    says: /cannot reach the database.*bring it back/,
    stops: 'the service'
  }
]

/** Declares a test for each fault and moment that belong to this test suite. */
export function declareMachineFaultTests(job: 'slow' | 'long'): void {
  for (const fault of faults) {
    const moments = Object.entries(fault.at).filter(([, each]) => each === job)
    for (const [moment] of sampleCases(fault.name, moments))
      test(`the peer waits and goes on if ${fault.name} at ${moment}`, { timeout: 300_000 }, () =>
        runFaultCase(fault, moment as Moment)
      )
  }
}

async function runFaultCase({ setting = {}, strike, says, stops, total }: MachineFault, moment: Moment): Promise<void> {
  const machine = await TestMachine.create(setting)
  const { peer } = machine
  const restarts = moment === 'a start' || moment === 'a restart on trial'
  if (moment === 'a switch') await machine.release('manual', each => each.reason?.includes('calls will wait') === true)
  if (moment === 'a restart on trial') await machine.release('eager', each => each.phase === 'trial')
  await fetchJson(peer, '/add', {})
  if (setting.backUp !== undefined) machine.copy(setting.backUp, 'backup')
  await fetchJson(peer, '/add', {})
  if (restarts) await peer.stop()

  const bringBack = await strike(machine)
  if (stops === 'the peer') await expect(machine.start()).rejects.toThrow(says)
  else {
    if (restarts) await machine.start()
    else if (moment === 'a switch') await peer.control.approve(2)
    else await machine.release('eager', () => true)
    await peer.until('names the thing', ({ problems }) => problems.some(each => says.test(each)))
    if (stops === 'the service')
      await peer.until('does not serve', ({ host }) => (host.pid ?? host.isIdle) === undefined)
    else if (!restarts) {
      // The upgrade may continue here. The peer caches its last check of the machine for some seconds, and this program's switch needs no
      // file of Instar's installation.
      const mayGoOn = setting.ownInstar === true && moment === 'a switch'
      await machine.untilRelease(
        each => /Instar was|bundle/.test(each.reason ?? '') || (mayGoOn && each.phase === 'trial')
      )
      expect(await fetchJson(peer, '/')).toMatchObject({ total: 2, ...(!mayGoOn && { version: 1 }) })
    }
  }

  await bringBack()
  if (stops === 'the peer') await machine.start()
  if (moment !== 'a start') await machine.untilRelease(each => each.phase === 'trial')
  await machine.expectServing(moment === 'a start' ? 1 : 2, total ?? 2)
}

/** Returns the source of a counter program that starts only if it can connect to a stand-in database server. */
const programSource = (version: number, serverPort: number): string => `
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { connect } from 'node:net'
const [data, port, tries] = process.argv.slice(2)
if (existsSync(data + '/breaks-${version}')) process.exit(1)
const total = () => (existsSync(data + '/total') ? Number(readFileSync(data + '/total', 'utf8')) : 0)
const serve = () => createServer(({ url }, response) => {
  if (url === '/add') writeFileSync(data + '/total', String(total() + 1))
  if (url === '/clean') for (const name of readdirSync(data)) rmSync(data + '/' + name)
  if (url === '/recreate') rmSync(data, { recursive: true }), mkdirSync(data)
  if (url !== '/poll' || ${version} === 2) response.end(JSON.stringify({ version: ${version}, total: total() }))
}).listen(Number(port), '127.0.0.1')
if (process.env.INSTAR_REHEARSAL) serve()
else connect(${serverPort}, '127.0.0.1', serve).on('error', () => {
  appendFileSync(tries, '${version}')
  console.error('cannot reach the database')
  process.exit(1)
})`

/** A test fixture with one peer that runs the counter program, the author's files, and the server that the program needs. */
export class TestMachine {
  readonly peer: LocalPeer
  /** The sandbox setting that the peer gets at its next start. */
  sandbox: string

  private constructor(
    readonly author: AuthorWorkspace,
    readonly port: number,
    private readonly server: Server,
    readonly installation: string
  ) {
    this.peer = author.network.addPeer('peer')
    this.sandbox = `sandbox.write=${author.path('tries')}`
  }

  static async create(setting: MachineSetup): Promise<TestMachine> {
    const [server, spare] = [await listen(0), await listen(0)]
    const author = await AuthorWorkspace.with({
      'data/total': '0',
      tries: '',
      ...Object.fromEntries([1, 2].map(each => [`v${each}/${each}.mjs`, programSource(each, portOf(server))]))
    })
    const machine = new TestMachine(
      author,
      portOf(spare),
      server,
      setting.ownInstar ? await copyInstallation() : repositoryRoot
    )
    for (const version of [1, 2]) {
      const run = ['{node}', `${version}.mjs`, '{data}', '{port}', author.path('tries')]
      const endpoints = { port: { kind: 'http', port: machine.port } }
      const options = { files: `v${version}`, run, ready: '/', endpoints, readyMs: setting.readyMs }
      await writeFile(
        author.path(`v${version}.ts`),
        `import { defineContract, defineProgram } from '@instar/simulator-runtime'
        export default defineProgram(defineContract('Total', {}), ${JSON.stringify(options)})`
      )
    }
    await author.succeed(
      `network create --no-passphrase --class v1.ts${setting.adopts === false ? '' : ' --adopt data'}`
    )
    await close(spare)
    await machine.start()
    await machine.expectServing(1, 0)
    return machine
  }

  start(): Promise<void> {
    return this.peer.start({
      words: ['--http', '0', '--allow-programs', '--set', this.sandbox],
      timing: { retryMinMs: 100, retryMaxMs: 500 },
      instar: join(this.installation, 'packages/cli/bin/instar.js')
    })
  }

  async release(schedule: string, isReached: VersionCondition): Promise<void> {
    await this.author.succeed(`release v2.ts --yes --no-wait --probation 0s --stable 1h --schedule ${schedule}`)
    await this.untilRelease(isReached)
  }

  /** Waits until the status of version 2 meets the condition. Fails if version 2 fails or is rolled back. */
  async untilRelease(isReached: VersionCondition): Promise<void> {
    await this.peer.until('goes on with version 2', ({ versions }) => {
      const found = versions.find(each => each.version === 2)
      expect(found?.phase ?? '', found?.reason).not.toMatch(/failed|rolledBack/i)
      return found !== undefined && isReached(found)
    })
  }

  async expectServing(version: number, total: number): Promise<void> {
    await this.peer.until(
      'has no problem',
      ({ host, problems }) => (host.pid ?? host.isIdle) !== undefined && problems.length === 0
    )
    expect(await fetchJson(this.peer, '/')).toEqual({ version, total })
  }

  copy(from: string, to: string): void {
    execFileSync('cp', ['-a', `${this.author.path(from)}/.`, this.author.path(to)])
  }

  async takeAway(name: string, mountPoint?: 'leaves an empty folder'): Promise<() => Promise<void>> {
    const path = resolve(this.author.network.directory, name)
    const away = `${path}.away`
    await rename(path, away)
    if (mountPoint !== undefined) await mkdir(path)
    // This fails if anything was written to the mount point.
    return () => rename(away, path)
  }

  /**
   * Stops the server that the program needs, and returns a function that restarts it. Each failed start of the program appends its version
   * to a file, and the restart waits until that file matches `tries`.
   */
  async stopServer(tries: RegExp): Promise<() => Promise<unknown>> {
    const port = portOf(this.server)
    await close(this.server)
    return async () => {
      await expect.poll(() => readFile(this.author.path('tries'), 'utf8'), { timeout: 90_000 }).toMatch(tries)
      return listen(port)
    }
  }
}

type VersionCondition = (version: PeerStatus['versions'][number]) => boolean

const repositoryRoot = join(instarExecutablePath, '../../../..')

/** Copies Instar's own packages to a folder inside the repository, where they can still resolve their dependencies. Returns that folder. */
async function copyInstallation(): Promise<string> {
  const parent = await mkdtemp(join(repositoryRoot, 'node_modules/.installation-'))
  onTestFinished(() => rm(parent, { recursive: true }))
  const folder = join(parent, 'instar')
  await mkdir(folder)
  // After the test moves the copy, this empty package stops Node from resolving `@instar/core` in the repository instead.
  await mkdir(join(parent, 'node_modules/@instar/core'), { recursive: true })
  await writeFile(join(parent, 'node_modules/@instar/core/package.json'), '{ "exports": {} }')
  execFileSync('cp', ['-a', '--parents', 'packages', 'node_modules/@instar', folder], { cwd: repositoryRoot })
  return folder
}

async function listen(port: number): Promise<Server> {
  const server = createServer(socket => socket.destroy())
  onTestFinished(() => void server.close())
  await once(server.listen(port, '127.0.0.1'), 'listening')
  return server
}

function portOf(server: Server): number {
  return (server.address() as AddressInfo).port
}

function close(server: Server): Promise<unknown> {
  return once(server.close(), 'close')
}
