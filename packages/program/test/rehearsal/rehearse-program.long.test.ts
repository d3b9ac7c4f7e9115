import { once } from 'node:events'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HostPlan, ProgramPlan } from '@instar/formats'
import { dataPaths, ScratchFolderManager } from '@instar/disk'
import { isKilledProcessError, SwitchStageTimer, type SampledRead } from '@instar/driver'
import { detectSandbox, Launcher } from '@instar/sandbox'
import { pino } from 'pino'
import { expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { FolderVolumes } from '../../src/files/folder-volumes.js'
import { createLiveEnvironment } from '../../src/launch/environment.js'
import { ProgramRunner } from '../../src/processes/program-runner.js'
import { rehearseProgram } from '../../src/rehearsal/rehearse-program.js'
import { switchProgram } from '../../src/switch/switch-program.js'

/** Appends a byte to a file in each folder, in turn and without a pause. */
const writer = ['sh', '-c', 'while :; do printf x >> "$0/log"; printf x >> "$1/log"; done', '{data}', '{media}']
const agree = `const [a, b] = ['{data}', '{media}'].map(each => fs.statSync(each + '/log').size)
  if (a - b !== 0 && a - b !== 1) throw new Error('the copy mixes two moments')`

interface Options {
  /** Replaces parts of the writer. */
  readonly program?: Partial<ProgramPlan>
  readonly values?: Record<string, string>
  readonly reads?: SampledRead[]
}

/** Starts the writer, and rehearses an upgrade with this migration. */
async function rehearse(migrate: string[], { program: parts, values = {}, reads }: Options = {}) {
  const paths = dataPaths(await mkdtemp(join(tmpdir(), 'instar-rehearsal-')))
  const release = join(paths.root, 'release')
  for (const path of [paths.state, paths.scratch, release]) await mkdir(path)
  const lines: string[] = []
  const log = pino({}, { write: line => lines.push(line) })
  const runner = new ProgramRunner(
    createLiveEnvironment({
      launcher: new Launcher({ directory: paths.commands, log, sandbox: (await detectSandbox(paths)).sandbox }),
      folderOf: () => Promise.resolve(release),
      stateDirectory: paths.state,
      onFailed: output => lines.push(...output.lines),
      volumes: new FolderVolumes(paths, () => ({}))
    })
  )
  onTestFinished(() => runner.stop().then(() => rm(paths.root, { recursive: true })))
  const program: ProgramPlan = {
    bundle: '',
    run: writer,
    ready: ['test', '-s', '{media}/log'],
    migrate,
    config: [],
    endpoints: {},
    volumes: { media: { kind: 'folder' } },
    ...parts
  }
  const step = { from: 1, to: 2, program, transform: 'whole', fromRevision: 1, toRevision: 1 }
  const limits = { drainMs: 0, transformMs: 60_000 }
  const planOf = (version: number, steps: object[]) =>
    ({ object: { version, revision: 1, program }, steps, past: [], future: [], limits }) as unknown as HostPlan
  const shared = { runner, network: '', values, signal: new AbortController().signal, plan: planOf(1, []) }
  const meta = await switchProgram({ ...shared, stateDirectory: paths.state, clock: new SwitchStageTimer() })

  const result = await rehearseProgram({
    ...shared,
    plan: planOf(2, [step]),
    serving: { plan: shared.plan, meta, facades: [] },
    log,
    scratch: new ScratchFolderManager(paths.scratch),
    onProgress: () => undefined,
    ...(reads && { replays: true, sample: () => reads }),
    visit: () => Promise.reject(new Error('this program has no module'))
  })
  return { result, runner, output: lines.join('') }
}

it(
  'copies the data folder and a volume at one moment, while the program keeps writing',
  needs('bubblewrap'),
  async () => {
    const { result, runner } = await rehearse(['{node}', '-e', agree])
    expect(result).toMatchObject({ ok: true, report: { files: 2 } })
    expect(result).not.toHaveProperty('report.skipped')
    expect(await runner.check()).toBeUndefined()
  }
)

it.for([
  ['kill -KILL $$', true],
  ['exit 1', false]
] as const)('reports whether a failed migration was killed: %s', needs('bubblewrap'), async ([script, isKilled]) => {
  const { result } = await rehearse(['sh', '-c', script])
  expect(result.ok ? 'passed' : [result.error.code, isKilledProcessError(result.error)]).toEqual([
    'TransformFailed',
    isKilled
  ])
})

it.for([
  ['skipped', '', undefined],
  ['inconclusive', ".on('error', () => process.exit(1))", 'writesOutside']
])(
  'R23: a migration that needs a mounted socket does not reach it, and is %s',
  needs('bubblewrap'),
  async ([, handler, doubt]) => {
    const folder = await mkdtemp(join(tmpdir(), 'instar-mount-'))
    const server = createServer(socket => socket.end()).listen(join(folder, 'db'))
    onTestFinished(() => once(server.close(), 'close').then(() => rm(folder, { recursive: true })))
    const values = { 'mount.db': `${folder}/db:/run/db` }
    const { result } = await rehearse(['{node}', '-e', `net.connect('/run/db')${handler}`], { values })
    expect(result.ok && [result.report.skipped, result.report.doubt]).toEqual([
      expect.stringContaining("without the machine's sockets"),
      doubt
    ])
  }
)

it.for([
  ['a download', `fetch('https://example.invalid/')`],
  ['a connection to an address', `net.connect(80, '192.0.2.1')`]
])('is inconclusive if the migration needs the network for %s, and says so', needs('bubblewrap'), async ([, code]) => {
  const { result } = await rehearse(['{node}', '-e', code!])
  expect(result).toMatchObject({
    ok: true,
    report: { doubt: 'noNetwork', skipped: expect.stringMatching(/needs the network.*exit code 1/) as unknown }
  })
})

it.for([0, 1])(
  'R23: no command prints replayed credentials if the migration exits with %i',
  needs('bubblewrap'),
  async code => {
    const server = `const log = process.argv[1] + '/log'
    fs.appendFileSync(log, 'started ')
    console.log(fs.readFileSync(log, 'utf8'))
    net.createServer(socket => socket.on('data', bytes => (fs.appendFileSync(log, bytes), console.log('' + bytes), socket.end()))).listen(process.argv[2])`
    const read: SampledRead = {
      route: 'GET /',
      revision: 1,
      hasSameCaller: () => true,
      withoutCredentials: () => undefined,
      listKeyHeaders: () => [],
      withoutCookies: () => read,
      follow: () => undefined,
      async send({ connect }) {
        await once((await connect('port')!).end('a-session').resume(), 'close')
        return { status: 200, contentType: '', body: Buffer.from('page') }
      }
    }
    const program = {
      run: ['{node}', '-e', server, '{data}', '{port}'],
      ready: 'port',
      endpoints: { port: { kind: 'tcp' as const } }
    }
    const { result, output } = await rehearse(['sh', '-c', `cat $0/log; exit ${code}`, '{data}'], {
      program,
      reads: [read]
    })
    // The failed migration has its output again on the fresh copy.
    const outcome = result.ok ? `${result.report.replay?.reads} read` : result.error.message
    expect(outcome).toContain(code === 0 ? '1 read' : 'exit code 1, started')
    expect(outcome + output).not.toContain('a-session')
  }
)
