import { once } from 'node:events'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HostPlan, ProgramPlan } from '@instar/formats'
import { dataPaths } from '@instar/disk'
import type { ProgramLease } from '@instar/driver'
import { pino } from 'pino'
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { detectSandbox, Launcher } from '@instar/sandbox'
import { ProgramRunner } from '../../src/processes/program-runner.js'
import { createRehearsalEnvironment } from '../../src/rehearsal/rehearsal-environment.js'
import { createLiveEnvironment, type ProgramJob } from '../../src/launch/environment.js'
import { selectMigrationCommand } from '../../src/processes/migrations.js'
import { snapshotAndMigrate } from '../../src/switch/switch-steps.js'
import { needs } from '../../../../test/fixtures/needs.js'

const server = `require('node:http').createServer((_, response) =>
  response.end(JSON.stringify({ pid: process.pid, argv: process.argv.slice(1), env: process.env }))
).listen(process.env.PORT, '127.0.0.1')`
const run = ['{node}', '-e', server, '{data}', '--name={NAME}', '{OTHER}']
const given: Record<string, string> = { NAME: 'a b', OTHER: 'secret' }
const plan = { object: { revision: 1 }, past: [], future: [], steps: [] } as unknown as HostPlan
const { signal } = new AbortController()

const onFailed = vi.fn()
let folder: string
let runner: ProgramRunner
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-runner-'))
  await mkdir(join(folder, 'files/old'), { recursive: true })
  await writeFile(join(folder, 'files/old/data'), 'old')
  const launcher = new Launcher({ directory: join(folder, 'commands'), log: pino({ level: 'silent' }) })
  runner = new ProgramRunner(
    createLiveEnvironment({
      launcher,
      declaredNames: () => ['OTHER'],
      onFailed,
      folderOf: () => Promise.resolve(folder),
      stateDirectory: folder
    })
  )
  return async () => {
    await runner.stop()
    await rm(folder, { recursive: true })
  }
})

/** Gives the runner a sandbox, with the folder `granted`. The other tests need the process ids that their programs report. */
async function useSandbox(): Promise<void> {
  await mkdir(join(folder, 'granted'))
  const { sandbox } = await detectSandbox(dataPaths(folder), { read: [join(folder, 'granted')] })
  const launcher = new Launcher({ directory: join(folder, 'commands'), log: pino({ level: 'silent' }), sandbox })
  runner = new ProgramRunner(
    createLiveEnvironment({ launcher, folderOf: () => Promise.resolve(folder), stateDirectory: folder })
  )
}

function createRehearsal(): ProgramRunner {
  const copy = { stateDirectory: join(folder, 'copy'), databaseCopies: [] }
  return new ProgramRunner(createRehearsalEnvironment(runner.environment, copy))
}

function jobWith(
  options: Partial<ProgramPlan> = {},
  { drainMs = 60_000, values = given, at = runner } = {}
): ProgramJob {
  const program = { bundle: '', run, ready: '/', config: ['NAME'], ...options }
  const limits = { loadMs: 0, drainMs, transformMs: 60_000, heapMiB: 0 }
  return at.createJob({ version: 1, program }, { limits, values, signal })
}

async function started(job: ProgramJob) {
  if (!(await runner.reconcile(job))) await runner.start(job, 'old')
  const port = runner.running!.port!
  const answer = await fetch(`http://127.0.0.1:${port}`)
  return { port, ...((await answer.json()) as { pid: number; argv: string[]; env: Record<string, string> }) }
}

it('gives a program only the values that it declares, and restarts it only if one of them changes', async () => {
  const { pid, argv, env } = await started(jobWith())
  expect(argv).toEqual([join(folder, 'data'), '--name=a b', '{OTHER}'])
  expect(['NAME', 'OTHER', 'VITEST'].filter(name => name in env)).toEqual(['NAME'])
  expect(await started(jobWith({}, { values: { NAME: 'a b' } }))).toMatchObject({ pid })
  expect(await started(jobWith({}, { values: { NAME: 'c' } }))).toMatchObject({ env: { NAME: 'c' } })
  expect(() => process.kill(pid, 0)).toThrow('ESRCH')
})

it('holds requests until they are released; when stopping, it closes streams but waits for other requests', async () => {
  const job = jobWith()
  const { port } = await started(job)
  const onCut = vi.fn()
  expect(runner.gate.enter(1, onCut)).toBe('wait')
  const opened = runner.gate.opened(signal)
  runner.release(plan)
  await opened
  expect(runner.gate.enter(2, onCut)).toBeUndefined()
  const request = runner.gate.enter(1, onCut) as ProgramLease
  const streamCut = new Promise<void>(resolve => (runner.gate.enter(1, resolve) as ProgramLease).streaming())
  const stopped = runner.stop()
  await streamCut
  expect((await fetch(`http://127.0.0.1:${port}`)).ok).toBe(true)
  request.release()
  await stopped
  expect(onCut).not.toHaveBeenCalled()
})

it('serves while old requests end, and does not wait `drainMs` for a long poll', async () => {
  const job = jobWith({}, { drainMs: 3_600_000 })
  await started(job)
  const [onCut, onPollCut, onEnded] = [vi.fn(), vi.fn(), vi.fn()]
  runner.release(plan)
  const old = runner.gate.enter(1, onCut, { isRead: true }) as ProgramLease
  const ended = runner.gate.awaitRunningRequests(3_600_000, signal).then(onEnded)
  expect(runner.gate.enter(1, onPollCut, { isRead: true })).toHaveProperty('port')
  await started(job)
  expect(onEnded).not.toHaveBeenCalled()
  old.release()
  await ended
  await runner.stop()
  expect(onPollCut).toHaveBeenCalledOnce()
  expect(onCut).not.toHaveBeenCalled()
})

it('says how a program has died, and aborts a request that is never released', async () => {
  const job = jobWith({}, { drainMs: 1 })
  const { pid } = await started(job)
  runner.release(plan)
  const cause = new Promise(resolve => (runner.onEnded = ({ exit }) => resolve(exit)))
  const onCut = vi.fn()
  runner.gate.enter(1, onCut)
  process.kill(pid, 'SIGKILL')
  expect(await cause).toMatchObject({ cause: 'the program of version 1 ended: SIGKILL' })
  expect((await started(job)).pid).not.toBe(pid)
  expect(onCut).toHaveBeenCalledOnce()
})

it('says why a program did not get ready', async () => {
  await expect(started(jobWith({ run: ['sleep', '600'], readyMs: 50 }))).rejects.toMatchObject({
    message: expect.stringContaining('not ready within 50 ms') as string,
    detail: { timeoutMs: 50 }
  })
  await expect(started(jobWith({ run: ['sh', '-c', 'echo bad flag >&2; exit 3'] }))).rejects.toThrow(
    'ended before it was ready: exit code 3, bad flag'
  )
})

it('keeps the last lines of a failed start, also from stdout, and hides secrets', async () => {
  const job = jobWith(
    { run: ['sh', '-c', 'seq 30; echo "bad key $NAME"; exit 1'] },
    { values: { NAME: 'a-long-secret' } }
  )
  await expect(started(job)).rejects.toThrow('exit code 1, bad key')
  const [{ lines }] = onFailed.mock.lastCall as [{ lines: string[] }]
  expect(lines.join()).toMatch(/^12,13,.*,30,bad key (?!a-long-secret)/)
})

const askServer = ['{node}', '-e', 'fetch("http://127.0.0.1:{port}")']

it.for([{ ready: '/' }, { ready: askServer }])('the check $ready notices a frozen program', async options => {
  const { pid } = await started(jobWith(options))
  expect(await runner.check(60_000)).toBeUndefined()
  process.kill(pid, 'SIGSTOP')
  expect(await runner.check(500)).toMatchObject({ isSilent: true })
})

it('waits for an open port', async () => {
  await expect(started(jobWith({ ready: 'port', run: ['sleep', '600'], readyMs: 50 }))).rejects.toThrow(
    'accepted no connection'
  )
  expect(await started(jobWith({ ready: 'port' }))).toHaveProperty('pid')
})

it('a `ready` command that fails is an answer, and a suspended program is not checked', async () => {
  const job = jobWith({ ready: ['sh', '-c', '! cat {data}/complaint'] })
  const { argv } = await started(job)
  await writeFile(join(argv[0]!, 'complaint'), 'still loading')
  expect(await runner.check(60_000)).toEqual({
    words: 'its `ready` command failed with exit code 1, still loading',
    isSilent: false
  })
  runner.running!.processes.suspend(signal)
  await expect(runner.check()).rejects.toThrow('does not run now')
})

it('refuses a directory outside the state', async () => {
  await expect(runner.start(jobWith(), '..')).rejects.toThrow('not a valid directory name')
})

it(
  'rehearses on a copy at the real path and port, and reaches neither the real files nor the network',
  needs('bubblewrap'),
  async () => {
    await useSandbox()
    const { port } = await started(jobWith())
    await mkdir(join(folder, 'copy/files/old'), { recursive: true })
    const rehearsal = createRehearsal()
    const harm = `fetch('http://127.0.0.1:${port}').then(() => 'online', () => 'offline').then(text => {
    require('node:fs').writeFileSync('${folder}/data/data', text); ${server} })`
    try {
      const job = jobWith({ ready: 'port', rehearse: ['{node}', '-e', harm, '{data}'] }, { at: rehearsal })
      const { port: bridged } = await rehearsal.start(job, 'old')
      expect(await (await fetch(`http://127.0.0.1:${bridged}`)).json()).toMatchObject({
        argv: [join(folder, 'data')],
        env: { INSTAR_REHEARSAL: '1', PORT: String(port) }
      })
    } finally {
      await rehearsal.stop()
    }
    expect(await readFile(join(folder, 'copy/data/data'), 'utf8')).toBe('offline')
    expect(await readFile(join(folder, 'data/data'), 'utf8')).toBe('old')
  }
)

it('keeps a rehearsed migration from the Unix sockets of other services', needs('bubblewrap'), async () => {
  await useSandbox()
  const path = join(folder, 'granted/socket')
  const database = createServer(socket => socket.end()).listen(path)
  onTestFinished(() => void database.close())
  await once(database, 'listening')
  const options = { migrate: ['{node}', '-e', `require('node:net').connect('${path}').resume()`] }
  const migrate = (at: ProgramRunner) =>
    snapshotAndMigrate(
      at,
      jobWith(options, { at }),
      { from: 'old', to: 'new', isReverse: false },
      selectMigrationCommand(jobWith(options, { at }), 'migrate')
    )
  await migrate(runner)
  await mkdir(join(folder, 'copy/files/old'), { recursive: true })
  await expect(migrate(createRehearsal())).rejects.toThrow(/connect E/)
})

it('lets a rehearsed `ready` command reach the copy, and never the live program', needs('bubblewrap'), async () => {
  await useSandbox()
  const { port } = await started(jobWith())
  await mkdir(join(folder, 'copy/files/old'), { recursive: true })
  const rehearsal = createRehearsal()
  const ask = `fetch('http://127.0.0.1:${port}').then(answer => answer.text())
    .then(text => require('node:fs').writeFileSync('{data}/answer', text))`
  const job = jobWith({ rehearse: run, ready: ['{node}', '-e', ask] }, { at: rehearsal })
  await rehearsal.start(job, 'old').finally(() => rehearsal.stop())
  expect(await readFile(join(folder, 'copy/data/answer'), 'utf8')).toContain('INSTAR_REHEARSAL')
})

it('gives a program its time to save after a crash of the peer, even if it was suspended', needs('Linux'), async () => {
  await useSandbox()
  const save = `() => process.exit(require('node:fs').writeFileSync('{data}/data', 'saved'))`
  const job = jobWith({ run: ['{node}', '-e', `process.on('SIGTERM', () => setTimeout(${save}, 300)); ${server}`] })
  await started(job)
  runner.running!.processes.suspend(signal)
  await new Launcher({ directory: join(folder, 'commands'), log: pino({ level: 'silent' }) }).stopLeftoverProcesses(0)
  expect(await readFile(join(folder, 'data/data'), 'utf8')).toBe('saved')
})

it('checks each endpoint in a rehearsal, also over UDP', needs('bubblewrap'), async () => {
  await useSandbox()
  await started(jobWith())
  await mkdir(join(folder, 'copy/files/old'), { recursive: true })
  const rehearsal = createRehearsal()
  const socket = `const udp = require('node:dgram').createSocket('udp4'); udp.on('message', (text, from) =>`
  const both = ['{node}', '-e', `${socket} udp.send(text, from.port)).bind({dns}); ${server}`]
  const ready = ['{node}', '-e', `${socket} udp.close()).send('?', {dns})`]
  try {
    const closed = jobWith(
      {
        ready: 'port',
        endpoints: { s3: { kind: 'direct' } },
        run: ['sleep', '600'],
        readyMs: 50
      },
      { at: rehearsal }
    )
    await expect(rehearsal.start(closed, 'old')).rejects.toThrow('(s3) accepted no connection')
    const endpoints = { port: { kind: 'http' }, dns: { kind: 'udp', ready } } as const
    await rehearsal.start(
      jobWith({ run: both, endpoints, caughtUp: ['sh', '-c', 'echo behind; exit 3'] }, { at: rehearsal }),
      'old'
    )
    expect((await rehearsal.check(60_000, 'caughtUp'))?.words).toContain('exit code 3, behind')
  } finally {
    await rehearsal.stop()
  }
})

it('notices that the port of a new endpoint is taken while the running program still serves', async () => {
  await started(jobWith())
  const other = createServer().listen(0, '127.0.0.1')
  onTestFinished(() => void other.close())
  await once(other, 'listening')
  const options = { endpoints: { port: { kind: 'http' }, sync: { kind: 'direct' } } } as const
  await runner.prepare(plan, jobWith(options))
  const taken = { 'endpoint.sync': String((other.address() as { port: number }).port) }
  await expect(runner.prepare(plan, jobWith(options, { values: taken }))).rejects.toThrow('endpoint bind sync')
})
