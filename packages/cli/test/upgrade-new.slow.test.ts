// These tests only generate a project. Installing and running it is covered by test/docs/first-steps.weekly.test.ts.
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { findInstarPackage } from '../src/project/pack-package.js'
import { buildProjectConfigFiles } from '../src/commands/upgrade-new.js'
import { instar } from './instar.js'

let folder: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-new-'))
})
afterEach(() => rm(folder, { recursive: true }))

it('accepts the current folder with a new Git repository, and writes nothing in a dry run', async () => {
  await mkdir(join(folder, '.git'))
  expect((await instar(folder, 'upgrade', 'new', '--dry-run')).out).toContain('Would write src/app.ts')
  expect(await readdir(folder)).toEqual(['.git'])
})

it.each([
  ['.', 'is not empty'],
  ['notes', 'is not a folder']
])('refuses "%s", which %s', async (name, reason) => {
  await writeFile(join(folder, 'notes'), '')
  expect(await instar(folder, 'upgrade', 'new', name)).toMatchObject({
    code: 2,
    err: expect.stringContaining(reason) as string
  })
})

it('installs the libraries from files, and pins all other packages to the versions that Instar is tested with', async () => {
  type Manifest = Record<'dependencies' | 'devDependencies' | 'engines' | 'overrides', Record<string, string>>
  const own = JSON.parse(await readFile(new URL('../../../package.json', import.meta.url), 'utf8')) as Manifest
  const settings = buildProjectConfigFiles(
    'My Service',
    await findInstarPackage('@instar/simulator-runtime'),
    await findInstarPackage('@instar/check')
  )
  const project = JSON.parse(settings['package.json']!) as Manifest
  const {
    '@instar/simulator-runtime': library,
    '@instar/check': checker,
    ...others
  } = { ...project.dependencies, ...project.devDependencies }
  for (const each of [library, checker]) expect(each).toMatch(/^file:.*\.tgz$/)
  expect(own.devDependencies).toMatchObject(others)
  expect(project).toMatchObject({
    name: 'my-service',
    engines: own.engines,
    overrides: own.overrides
  })
})
