import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HostPlan, ProgramPlan } from '@instar/formats'
import type { ProgramFailureOutput } from '@instar/driver'
import { Launcher } from '@instar/sandbox'
import { pino } from 'pino'
import { beforeEach, expect, it, vi } from 'vitest'
import { createLiveEnvironment } from '../../src/launch/environment.js'
import { ProgramRunner } from '../../src/processes/program-runner.js'
import { ProgramWatchdog } from '../../src/processes/program-watchdog.js'
import { selectMigrationCommand } from '../../src/processes/migrations.js'
import { snapshotAndMigrate } from '../../src/switch/switch-steps.js'

/** Notes its start and its end in `{data}/order`. It is ready a moment after its start, and does not start while its file `broken` exists. */
const script = `cd "$0"; echo "hello from $NAME"; [ ! -e "$NAME.broken" ] || exit 3
trap 'sleep "\${STOP_S:-0}"; rm "$NAME.pid"; echo "-$NAME" >> order; exit' TERM
sleep 0.1; echo "+$NAME" >> order; echo $$ > "$NAME.pid"; while :; do sleep 0.05; done`
const service = (name: string, env = {}) => ({
  run: ['sh', '-c', script, '{data}'],
  env: { NAME: name, ...env },
  ready: ['sh', '-c', 'cd "$0"; while [ -e "$NAME.hangs" ]; do sleep 1; done; kill -0 "$(cat "$NAME.pid")"', '{data}']
})
const server = `require('node:http').createServer((_, response) => response.end(String(process.pid))).listen(process.env.PORT)`
const stack = {
  bundle: '',
  config: [],
  ...service('app'),
  name: 'app',
  after: ['setup'],
  endpoints: { port: { kind: 'http', process: 'web' } },
  processes: {
    web: { run: ['{node}', '-e', server], after: ['app'] },
    worker: { ...service('worker'), after: ['app'] },
    setup: { run: ['sh', '-c', 'echo setup >> {data}/order'], once: true, after: ['db'] },
    db: service('db', { STOP_S: '0.3' })
  }
} satisfies ProgramPlan
const plan = { object: { revision: 1 }, past: [], future: [], steps: [] } as unknown as HostPlan

let folder: string
let runner: ProgramRunner
let failed: Array<Omit<ProgramFailureOutput, 'at'>>
let log: string[]
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-processes-'))
  await mkdir(join(folder, 'files/old'), { recursive: true })
  ;[failed, log] = [[], []]
  const write = (line: string) => void log.push((JSON.parse(line) as { msg: string }).msg)
  const launcher = new Launcher({ directory: join(folder, 'commands'), log: pino({}, { write }) })
  const place = { launcher, folderOf: () => Promise.resolve(folder), stateDirectory: folder }
  const watchdog = new ProgramWatchdog({ silenceMs: 1200, onChange: () => undefined })
  runner = new ProgramRunner(createLiveEnvironment({ ...place, onFailed: output => failed.push(output) }), watchdog)
  return async () => {
    await runner.stop()
    await rm(folder, { recursive: true })
  }
})

function jobWith(options: Partial<ProgramPlan> = {}) {
  const limits = { loadMs: 0, drainMs: 0, transformMs: 60_000, heapMiB: 0 }
  const { signal } = new AbortController()
  return runner.createJob({ version: 1, program: { ...stack, ...options } }, { limits, values: {}, signal })
}

const nextEnd = () => new Promise(resolve => (runner.onEnded = ({ exit }) => resolve(exit)))
const pathOf = (name: string) => join(folder, 'data', name)
const order = async () => (await readFile(pathOf('order'), 'utf8')).trim().replaceAll('\n', ' ')
const kill = async (name: string) => process.kill(Number(await readFile(pathOf(`${name}.pid`), 'utf8')), 'SIGKILL')

it('starts processes in order, stops them in reverse, and gives each its own time to stop', async () => {
  await runner.start(jobWith({ stopMs: 60_000 }), 'old')
  await runner.stop()
  expect(await order()).toBe('+db setup +app +worker -worker -app -db')
  expect(log).toEqual(expect.arrayContaining(['db: hello from db', 'worker: hello from worker']))
  expect(failed).toEqual([])
})

it('restarts a crashed process alone, and holds callers only if they go to that process', async () => {
  const { port } = await runner.start(jobWith(), 'old')
  const ended = nextEnd()
  runner.release(plan)
  await writeFile(pathOf('worker.broken'), '')
  await kill('worker')
  expect(await ended).toMatchObject({ cause: 'the process worker of version 1 ended: SIGKILL', process: 'worker' })
  expect(failed).toMatchObject([{ process: 'worker', lines: ['hello from worker'] }])
  expect(runner.gate.enter(1, vi.fn())).toHaveProperty('port')

  const webEnded = nextEnd()
  process.kill(Number(await (await fetch(`http://127.0.0.1:${port}`)).text()), 'SIGKILL')
  expect(await webEnded).toMatchObject({ process: 'web' })
  expect(runner.gate.enter(1, vi.fn())).toBe('wait')
  await expect(runner.reconcile(jobWith())).rejects.toThrow('The process worker of version 1 ended before it was ready')
  expect(runner.gate.enter(1, vi.fn())).toHaveProperty('port')

  await rm(pathOf('worker.broken'))
  expect(await runner.reconcile(jobWith())).toBe(true)
  expect(await runner.check(60_000)).toBeUndefined()
  expect(await order()).toBe('+db setup +app +worker +worker')
})

it('names a process that fails its one run, starts none behind it, and stops the others', async () => {
  const setup = { ...stack.processes.setup, run: ['sh', '-c', 'echo no such table; exit 2'] }
  await expect(runner.start(jobWith({ processes: { ...stack.processes, setup } }), 'old')).rejects.toMatchObject({
    message: 'The process setup of version 1 failed: exit code 2, no such table.',
    detail: { process: 'setup' }
  })
  expect(await order()).toBe('+db -db')
  expect(failed).toMatchObject([{ process: 'setup', lines: ['no such table'] }])
})

it('tries a server again while its database has no check, and may still be starting', async () => {
  const db = { run: ['sh', '-c', 'cd {data}; until [ -e tried ]; do sleep 0.05; done; touch up; exec sleep 600'] }
  const run = ['sh', '-c', 'cd {data}; [ -e up ] || { touch tried; exit 1; }; touch served; exec sleep 600']
  const app = { run, ready: ['test', '-e', '{data}/served'], after: ['db'], endpoints: {} }
  await runner.start(jobWith({ ...app, processes: { db } }), 'old')

  const broken = { ...app, run: ['false'], ready: ['false'], processes: { db: { ...db, readyMs: 500 } } }
  await expect(runner.start(jobWith(broken), 'old')).rejects.toThrow('app of version 1 ended before it was ready')
})

it('blames the database that dies while another process waits for it', async () => {
  const run = ['sh', '-c', 'kill -KILL "$(cat {data}/db.pid)"; sleep 600']
  await expect(runner.start(jobWith({ run, readyMs: 3_600_000 }), 'old')).rejects.toThrow(
    'The process app of version 1 could not start, because the process db of version 1 ended: SIGKILL.'
  )
  expect(failed.map(each => each.process)).toEqual(['db'])
})

it('runs a migration while the processes before the main process run', async () => {
  const job = jobWith({ migrate: ['sh', '-c', 'echo "migrate-$NAME" >> {data}/order'] })
  await snapshotAndMigrate(
    runner,
    job,
    { from: 'old', to: 'new', isReverse: false },
    selectMigrationCommand(job, 'migrate')
  )
  expect(await order()).toBe('+db setup migrate-app -db')
})

it('restarts a frozen database, but not a process that waits for it', async () => {
  await runner.start(jobWith(), 'old')
  const ended = nextEnd()
  await Promise.all(['app', 'db'].map(name => writeFile(pathOf(`${name}.hangs`), '')))
  expect(await runner.check(2000)).toMatchObject({ process: 'db', isSilent: true })
  expect(await ended).toMatchObject({ process: 'db', cause: expect.stringContaining('gave no answer') as string })
  expect(await order()).toBe('+db setup +app +worker -db')
})
