import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HostPlan, ProgramPlan } from '@instar/core'
import { dataPaths, ScratchFolder } from '@instar/disk'
import { SwitchClock, wasKilled } from '@instar/driver'
import { findSandbox, Launcher } from '@instar/sandbox'
import { pino } from 'pino'
import { expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { FolderVolumes } from '../../src/files/folder-volumes.js'
import { ProgramRunner } from '../../src/processes/program-runner.js'
import { rehearseProgram } from '../../src/rehearsal/rehearse-program.js'
import { switchProgram } from '../../src/switch/switch-program.js'

/** Appends a byte to a file in each folder, in turn and without a pause. */
const writer = ['sh', '-c', 'while :; do printf x >> "$0/log"; printf x >> "$1/log"; done', '{data}', '{media}']
const agree = `const [a, b] = ['{data}', '{media}'].map(each => fs.statSync(each + '/log').size)
  if (a - b !== 0 && a - b !== 1) throw new Error('the copy mixes two moments')`

/** Starts the writer, and rehearses an upgrade with this migration. */
async function rehearse(migrate: string[]) {
  const paths = dataPaths(await mkdtemp(join(tmpdir(), 'instar-rehearsal-')))
  const release = join(paths.root, 'release')
  for (const path of [paths.state, paths.scratch, release]) await mkdir(path)
  const log = pino({ level: 'silent' })
  const runner = new ProgramRunner({
    launcher: new Launcher({ directory: paths.commands, log, sandbox: (await findSandbox(paths)).sandbox }),
    folderOf: () => Promise.resolve(release),
    stateDirectory: paths.state,
    volumes: new FolderVolumes(paths, () => ({}))
  })
  onTestFinished(() => runner.stop().then(() => rm(paths.root, { recursive: true })))
  const program: ProgramPlan = {
    ...{ bundle: '', run: writer, ready: ['test', '-s', '{media}/log'], migrate },
    ...{ config: [], endpoints: {}, volumes: { media: { kind: 'folder' } } }
  }
  const step = { from: 1, to: 2, program, transform: 'whole', fromRevision: 1, toRevision: 1 }
  const limits = { drainMs: 0, transformMs: 60_000 }
  const planOf = (version: number, steps: object[]) =>
    ({ object: { version, revision: 1, program }, steps, past: [], future: [], limits }) as unknown as HostPlan
  const shared = { runner, network: '', values: {}, signal: new AbortController().signal, plan: planOf(1, []) }
  const meta = await switchProgram({ ...shared, stateDirectory: paths.state, clock: new SwitchClock() })

  const result = await rehearseProgram({
    ...{ ...shared, plan: planOf(2, [step]), serving: { plan: shared.plan, meta, facades: [] } },
    ...{ log, scratch: new ScratchFolder(paths.scratch), onProgress: () => undefined },
    visit: () => Promise.reject(new Error('this program has no module'))
  })
  return { result, runner }
}

it(
  'copies the data folder and a volume at one moment, while the program keeps writing',
  needs('bubblewrap'),
  async () => {
    const { result, runner } = await rehearse(['{node}', '-e', agree])
    expect(result).toMatchObject({ ok: true, report: { files: 1 } })
    expect(result).not.toHaveProperty('report.skipped')
    expect(await runner.check()).toBeUndefined()
  }
)

it.for([
  ['kill -KILL $$', true],
  ['exit 1', false]
] as const)('tells a killed migration from one that fails: %s', needs('bubblewrap'), async ([script, isKilled]) => {
  const { result } = await rehearse(['sh', '-c', script])
  expect(result.ok ? 'passed' : [result.error.code, wasKilled(result.error)]).toEqual(['TransformFailed', isKilled])
})
