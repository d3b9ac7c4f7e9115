import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, realpath, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { readGitCheckout } from '../src/project/git.js'
import { buildWithOldSources, restoreOldSources } from '../src/project/old-sources.js'

let root: string
beforeEach(async () => {
  root = await realpath(await mkdtemp(join(tmpdir(), 'instar-git-')))
  git('init')
})
afterEach(() => rm(root, { recursive: true }))

const git = (...words: string[]) =>
  execFileSync('git', ['-c', 'user.name=Ada', '-c', 'user.email=ada@example.org', ...words], {
    cwd: root,
    encoding: 'utf8',
    stdio: 'pipe'
  }).trim()

async function write(files: Record<string, string>): Promise<void> {
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(root, path)), { recursive: true })
    await writeFile(join(root, path), text)
  }
}

async function commit(files: Record<string, string>): Promise<string> {
  await write(files)
  git('add', '.')
  git('commit', '-m', 'Edit')
  return git('rev-parse', '--short=12', 'HEAD')
}

it("records no commit before the first one, and does not count Instar's own folders as changes", async () => {
  const read = () => readGitCheckout([join(root, 'app.ts'), 'docker://shop:2'], [join(root, 'data')])
  await write({ 'app.ts': '' })
  expect(await read()).toBeUndefined()
  await commit({})
  await write({ 'data/journal': '' })
  expect(await read()).toMatchObject({ commit: git('rev-parse', 'HEAD'), isClean: true })
  await write({ 'forgotten.ts': '' })
  expect(await read()).toMatchObject({ isClean: false })
})

it('gives old sources the old packages of their workspace, and leaves out their tests', async () => {
  const manifest = (name: string, exports: string) => JSON.stringify({ name, exports })
  const old = await commit({
    '.gitignore': 'node_modules\ndist\n',
    'types/package.json': manifest('types', './index.ts'),
    'types/index.ts': "export const type = 'old type'",
    'tools/package.json': manifest('tools', './dist/index.js'),
    'tools/dist/index.js': "export const tool = 'built tool'",
    'service/app.ts': "export * from 'types'\nexport * from 'tools'",
    'service/app.test.ts': ''
  })
  await mkdir(join(root, 'node_modules'))
  for (const name of ['types', 'tools']) await symlink(`../${name}`, join(root, 'node_modules', name))
  await write({
    'types/index.ts': "export const type = 'new type'",
    'service/upgrade.ts': `export * from './.instar-sources/${old}/service/app.ts'`
  })
  const { built } = await buildWithOldSources(join(root, 'service/upgrade.ts'))
  expect(new TextDecoder().decode(built.files.get(built.entry))).toMatch(/old type.*built tool/s)
  expect(existsSync(join(root, `service/.instar-sources/${old}/service/app.test.ts`))).toBe(false)
})

it('does not take a branch for the commit that a folder is named after', async () => {
  await commit({ 'app.ts': '' })
  git('branch', '0123456789ab')
  await expect(restoreOldSources(join(root, '.instar-sources/0123456789ab'))).rejects.toThrow('which this clone lacks')
})
