// What `instar release` finds in a real folder of steps. The storm supplies the earlier releases.
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeProgramFiles } from '@instar/bundler'
import { bundleFolderOf } from '@instar/node/control'
import type { PlannerContext } from '@instar/planner'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { buildProgramFromFolder } from '../../packages/cli/src/authoring/build-program.js'
import {
  type AuthoringContext,
  buildNextVersion,
  type BuildUpgradeOptions
} from '../../packages/cli/src/authoring/build-upgrade.js'
import { resolveProgramSettings } from '../../packages/cli/src/authoring/program-folder.js'
import type { Io } from '../../packages/cli/src/io.js'
import type { ProgramCliSettings } from '../../packages/cli/src/options/program.js'
import type { SimulatedAuthor } from './author.js'
import { release, runStormSteps, thenMs } from './stories.js'

let cwd: string

beforeAll(async () => {
  cwd = await mkdtemp(join(tmpdir(), 'instar-'))
  await mkdir(join(cwd, 'app/steps'), { recursive: true })
  for (const file of ['serve', 'steps/10-b', 'steps/2-a'])
    await writeFile(join(cwd, 'app', file), `#!/bin/sh\n# ${file}`, { mode: 0o755 })
})
afterAll(() => rm(cwd, { recursive: true }))

const build = (settings: ProgramCliSettings) =>
  buildProgramFromFolder(resolveProgramSettings('app', { run: ['./serve', '{data}'], ...settings }), join(cwd, 'app'))

/** Builds the folder as the next release. Only a refusal can be tested, because the storm has no trust documents for a proposal. */
function tryRelease(author: SimulatedAuthor, knowledge: PlannerContext, program: ProgramCliSettings) {
  const view = { ...knowledge, published: { ...knowledge.published, prefetchPrograms: () => undefined } }
  const { nowMs, schedule, ...terms } = author.terms({})
  const options = { ...terms, schedule: schedule.strategy, data: 'peer', out: 'upgrade', program }
  const io = { cwd, env: {}, now: () => nowMs }
  return buildNextVersion(
    ['app'],
    view as unknown as AuthoringContext,
    options as unknown as BuildUpgradeOptions,
    io as Io
  )
}

it.for(['steps', 'steps/', './steps/'])('finds the steps of --migrations %s in numeric order', async migrations => {
  expect(Object.keys((await build({ migrations })).steps!)).toEqual(['2-a', '10-b'])
})

it('refuses a folder with steps if a revert has taken --migrations back', async () => {
  const { author, first } = await runStormSteps(
    ['stable'],
    [release({ migrates: true }), { does: 'revert', on: 'current', thenMs }]
  )
  await expect(tryRelease(author, author.knowledge(first), {})).rejects.toThrow(
    'add --migrations steps, or --migrations none'
  )
})

it('asks whether all data has had the steps whose files the last release had without --migrations', async () => {
  const { world, author, first, draft } = await runStormSteps(['stable'], [])
  const built = await build({})
  const files = built.bundles[0]!
  await writeProgramFiles(bundleFolderOf(join(cwd, 'peer'), files.bundle), files)
  world.sign(first, (await draft({}, [{ entry: 'app', readProgram: async () => built }])).descriptor)
  await expect(tryRelease(author, author.knowledge(first), { migrations: 'steps' })).rejects.toMatchObject({
    options: ['--had', '2-a=1', '--had', '10-b=1']
  })
})
