import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { DataCountRequest, HostPlan, ProgramPlan } from '@instar/formats'
import { dataPaths, ScratchFolderManager } from '@instar/disk'
import { SwitchStageTimer, type SampledRead } from '@instar/driver'
import { detectSandbox, Launcher } from '@instar/sandbox'
import { pino } from 'pino'
import { onTestFinished } from 'vitest'
import { FolderVolumes } from '../../src/files/folder-volumes.js'
import { createLiveEnvironment } from '../../src/launch/environment.js'
import { ProgramRunner } from '../../src/processes/program-runner.js'
import { rehearseProgram } from '../../src/rehearsal/rehearse-program.js'
import { switchProgram } from '../../src/switch/switch-program.js'

/** Appends a byte to a file in each folder, in turn and without a pause. */
const writer = ['sh', '-c', 'while :; do printf x >> "$0/log"; printf x >> "$1/log"; done', '{data}', '{media}']

interface Options {
  /** Replaces parts of the writer. */
  readonly program?: Partial<ProgramPlan>
  readonly values?: Record<string, string>
  readonly reads?: SampledRead[]
  readonly counts?: DataCountRequest
}

/** Starts the writer, and rehearses an upgrade with this migration. */
export async function rehearse(migrate: string[], { program: parts, values = {}, reads, counts }: Options = {}) {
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
    ...(counts && { counts }),
    visit: () => Promise.reject(new Error('this program has no module'))
  })
  return { result, runner, paths, output: lines.join('') }
}
