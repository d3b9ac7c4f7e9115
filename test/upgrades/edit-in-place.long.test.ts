// One author edits a class in one git tree, and releases it at a real peer. Each test continues where the test before it ended.

import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { appendFile, cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { LocalNetwork } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, test } from 'vitest'

const clone = join(import.meta.dirname, '../..')
const home = await mkdtemp(join(tmpdir(), 'instar-in-place-'))
const project = join(home, 'project')
const network = new LocalNetwork(home)
const peer = network.addPeer('ada')
const fast = '--probation 0s --stable 1s --yes'

const gitIn = (cwd: string, ...words: string[]) =>
  execFileSync('git', ['-c', 'user.name=Ada', '-c', 'user.email=ada@example.org', ...words], {
    cwd,
    encoding: 'utf8',
    stdio: 'pipe'
  }).trim()
const git = (...words: string[]) => gitIn(project, ...words)

/** Commits all files, and returns the short id of the commit. */
function commit(): string {
  git('add', '.')
  git('commit', '-m', 'Edit')
  return git('rev-parse', '--short=12', 'HEAD')
}

async function instar(line: string, code = 0, cwd = project): Promise<string> {
  const env = { INSTAR_DATA: peer.dataDirectory, INSTAR_KEYS: network.keysDirectory }
  const ran = await runCliCaptured(line.split(' '), { cwd, env })
  expect(ran.code, `${line}\n${ran.out}${ran.err}`).toBe(code)
  return ran.out + ran.err
}

async function edit(file: string, from: string | RegExp, to: string): Promise<void> {
  const text = await readFile(join(project, file), 'utf8')
  expect(text).toMatch(from)
  await writeFile(join(project, file), text.replace(from, to))
}

const listOldSources = async () =>
  (await readdir(join(project, '.instar-sources'))).filter(name => name !== '.gitignore')

let first: string
beforeAll(async () => {
  await cp(join(clone, 'packages/cli/src/skeleton/app.ts'), join(project, 'src/app.ts'))
  await writeFile(join(project, 'package.json'), '{ "type": "module" }')
  // `git archive` would leave the class out.
  await writeFile(join(project, '.gitattributes'), 'src export-ignore\n')
  await symlink(join(clone, 'node_modules'), join(home, 'node_modules'))
  git('init', '--initial-branch=main')
  first = commit()
  expect(await instar('network create --class src/app.ts --no-passphrase')).toContain(`from commit ${first}.`)
  await peer.start()
  await peer.until('serves', ({ served }) => served !== undefined)
  await instar('call save 1 {"title":"Try","done":true}')
})
afterAll(() => network.stop())

test('a new optional field of the starter needs no upgrade code', async () => {
  await edit('src/app.ts', 'done:', 'note: z.string().optional(), done:')
  expect(await instar('release src/app.ts --dry-run')).toContain('Checked: no lost data')
  git('checkout', 'src/app.ts')
})

test('release refuses a renamed field, and names the command that drafts the upgrade', async () => {
  await edit('src/app.ts', 'title', 'summary')
  expect(await instar('release src/app.ts', 2)).toContain('run instar upgrade draft src/app.ts')
})

test('the drafted rename is complete, and its old sources stay out of git', async () => {
  expect(await instar('upgrade draft src/app.ts')).toContain(`come from commit ${first}, and build its bundle`)
  expect(git('status', '--porcelain').split('\n')).toEqual(['M src/app.ts', '?? src/upgrade-from-v1.ts'])
  expect(await instar('upgrade check src/upgrade-from-v1.ts --histories 3')).toContain('No defect found')
})

test("a second draft keeps the author's file", async () => {
  await appendFile(join(project, 'src/upgrade-from-v1.ts'), '// Reviewed.\n')
  expect(await instar('upgrade draft src/app.ts')).toContain('stays as it is')
  expect(await readFile(join(project, 'src/upgrade-from-v1.ts'), 'utf8')).toContain('// Reviewed.')
})

test('the plan of the rename fits a screen, and only --verbose shows hashes', async () => {
  const plan = await instar('release src/upgrade-from-v1.ts --dry-run')
  expect(plan).toContain('~ field title becomes summary')
  expect(plan).toContain(`Old sources: commit ${first}, which builds the bundle of version 1.`)
  expect(plan).toContain('Risks: none found.\nChecked: no lost data')
  expect(plan).not.toMatch(/[0-9a-f]{16}|model|revision|lose/i)
  expect(
    plan
      .trimEnd()
      .split('\n')
      // A terminal shows the progress in one line.
      .filter(line => !line.startsWith('Checking: '))
      .reduce((rows, line) => rows + Math.max(1, Math.ceil(line.length / 80)), 0)
  ).toBeLessThanOrEqual(24)
  expect(await instar('release src/upgrade-from-v1.ts --dry-run --verbose')).toMatch(/bundle [0-9a-f]{64}/)
})

test('the build refuses edited old sources, and recreates deleted ones', async () => {
  await edit(`.instar-sources/${first}/src/app.ts`, 'min(1)', 'min(2)')
  expect(await instar('release src/upgrade-from-v1.ts --dry-run', 2)).toContain('has been edited')
  await rm(join(project, '.instar-sources'), { recursive: true })
  await instar('release src/upgrade-from-v1.ts --dry-run')
})

test('a rollback of the rename asks no question, and keeps all writes', async () => {
  await instar('release src/upgrade-from-v1.ts --probation 0s --stable 1h --yes --no-wait')
  await peer.until('tries version 2', ({ versions }) => versions.at(-1)?.phase === 'trial')
  expect(await instar('status')).toContain(`commit ${first} with uncommitted changes, as the authors claim`)
  await instar('call save 2 {"summary":"Again","done":false} --at-version 2')
  expect(await instar('halt --local 2')).toBe('This peer goes back from v2, and holds it.\n')
  await peer.until('runs version 1', ({ running }) => running.version === 1)
  expect(await instar('call list --at-version 1')).toMatch(/title: 'Try'.*title: 'Again'/s)
  await instar(`release src/upgrade-from-v1.ts --supersedes 2 ${fast}`)
  expect(await instar('call list --at-version 3')).toContain("summary: 'Again'")
})

test('the released upgrade counts as a patch, whose plan shows no rename', async () => {
  expect(await instar('release src/upgrade-from-v1.ts --dry-run')).not.toContain('field')
})

let third: string
test('after a release from a dirty tree, the draft finds the commit that followed', async () => {
  await writeFile(join(project, '.gitignore'), '/upgrade/\n')
  third = commit()
  await edit('src/app.ts', ', done: z.boolean()', '')
  const drafted = await instar('upgrade draft src/app.ts')
  expect(drafted).toContain(`come from commit ${third}, and build its bundle`)
  expect(drafted).toContain('src/upgrade-from-v1.ts is for an earlier version')
  git('rm', 'src/upgrade-from-v1.ts')
})

test('an unfinished draft does not build, and a removed field is a loss of the upgrade', async () => {
  expect(await instar('release src/upgrade-from-v3.ts --dry-run', 1)).toMatch(/upgrade-from-v3.ts:\d+ is not finished/)
  await edit('src/upgrade-from-v3.ts', 'FILL_IN', 'false')
  const built = await instar('upgrade build src/upgrade-from-v3.ts')
  const loss = 'The upgrade deletes the field done of the stored tasks'
  expect(built).toContain(loss)
  const review = await instar('proposal sign upgrade/proposal.json --dry-run')
  expect(review).toContain(loss)
  expect(review).toContain(`source, as the author claims: commit ${git('rev-parse', 'HEAD')}, WITH uncommitted changes`)
})

test("a colleague's fresh clone recreates the old sources without a peer, and builds the same upgrade", async () => {
  commit()
  const colleague = join(home, 'colleague')
  gitIn(home, 'clone', 'project', colleague)
  expect((await runCliCaptured(['upgrade', 'draft'], { cwd: colleague })).code).toBe(0)
  expect(existsSync(join(colleague, `.instar-sources/${third}/src/app.ts`))).toBe(true)
  const compared = await instar('proposal show ../project/upgrade/proposal.json src/upgrade-from-v3.ts', 0, colleague)
  expect(compared).toMatch(new RegExp(`matches src/upgrade-from-v3.ts.\n.*old sources from commit ${third}`))

  gitIn(home, 'clone', '--depth=1', `file://${project}`, 'shallow')
  expect(await instar('upgrade draft', 2, join(home, 'shallow'))).toContain('--unshallow')
})

test('the draft refuses sources with another contract, other collections or other stored data, and leaves no folder of them', async () => {
  await rm(join(project, '.instar-sources'), { recursive: true })
  expect(await instar(`upgrade draft src/app.ts --from ${first}`, 2)).toContain('their contract differs')
  await mkdir(join(home, 'copy'))
  const source = git('show', `${third}:src/app.ts`)
  await writeFile(join(home, 'copy/app.ts'), source.replace('...task }', '...task, id }'))
  expect(await instar('upgrade draft src/app.ts --from ../copy', 2)).toContain('they store tasks.id as a number')
  await writeFile(join(home, 'copy/app.ts'), source.replace('collection(z.int()', 'collection(z.number()'))
  expect(await instar('upgrade draft src/app.ts --from ../copy', 2)).toContain('their collections differ')
  expect(await instar('upgrade draft src/app.ts --from nowhere', 2)).toContain('neither a folder nor a commit')
  expect(await listOldSources()).toEqual([])
})

test('the plan warns of old sources that do not build the running bundle', async () => {
  await writeFile(
    join(home, 'copy/app.ts'),
    git('show', `${third}:src/app.ts`).replaceAll('id', 'key').replaceAll('vokey', 'void')
  )
  expect(await instar('upgrade draft src/app.ts --from ../copy --out src/other.ts')).toContain(
    'They do not build its bundle'
  )
  await edit('src/other.ts', 'FILL_IN', 'false')
  expect(await instar('release src/other.ts --dry-run')).toContain('do not build the bundle of version 3')
  await rm(join(project, 'src/other.ts'))
})

test('release suggests a merge to a branch that lacks a released method', async () => {
  git('switch', '--create', 'feature', third)
  await edit('src/app.ts', /list: query.*/, '$&,\n  count: query(z.tuple([]), z.int())')
  await edit('src/app.ts', '  list()', '  count() { return 0 }\n$&')
  const fourth = commit()
  const plan = await instar(`release src/app.ts ${fast}`)
  expect(plan).toMatch(new RegExp(`from commit ${fourth}\n[^]*\\+ method count`))
  expect(plan).not.toContain('Results differ')
  git('switch', '--detach', third)
  expect(await instar('release src/app.ts', 2)).toContain(`which has count: first run git merge ${fourth}`)
})

test('after the released commit was amended, the draft takes the new one, which other clones have', async () => {
  git('switch', 'feature')
  git('commit', '--amend', '-m', 'Count the tasks')
  const amended = git('rev-parse', '--short=12', 'HEAD')
  const drafted = await instar('upgrade draft src/app.ts')
  expect(drafted).toContain(`come from commit ${amended}, and build its bundle`)
  expect(drafted + (await instar('release src/app.ts --dry-run'))).not.toContain('git merge')
})

test('the release and the draft notice a renamed collection, and the draft refuses a folder as its file', async () => {
  await edit('src/app.ts', /(?<=collections\W+)tasks/g, 'todos')
  expect(await instar('release src/app.ts --dry-run', 2)).toMatch(/collections.tasks is gone[^]*instar upgrade draft/)
  expect(await instar('upgrade draft src/app.ts --out src', 2)).toContain('name a new file')
  await instar('upgrade draft src/app.ts')
  expect(await readFile(join(project, 'src/upgrade-from-v4.ts'), 'utf8')).toContain("tasks: { renamed: 'todos' }")
})

test('without a recorded commit, the draft asks for --from', async () => {
  const plain = join(home, 'plain')
  await mkdir(plain)
  await writeFile(join(plain, 'app.ts'), git('show', 'feature:src/app.ts').replace('return 0', 'return 1'))
  await instar(`release app.ts ${fast}`, 0, plain)
  expect(await instar('upgrade draft src/app.ts', 2)).toContain('without a git commit: name its sources with --from')
})

test('the plan of a revert names the version whose code runs again, and no loss', async () => {
  const plan = await instar('revert --dry-run')
  expect(plan).toContain('~ the code of version 4 runs again')
  expect(plan).not.toMatch(/lose/i)
})
