import { execFileSync } from 'node:child_process'
import { mkdtemp, readdir, readFile, realpath, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../../../test/fixtures/needs.js'
import { runInstarInProcess } from './in-process.js'

/** Runs a script beside the folders `data`, `disk` and `other`, and then creates a network that adopts `data`. */
async function adopt(script: string, options: string, volume = '{media}') {
  const cwd = await realpath(await mkdtemp(join(tmpdir(), 'instar-adopt-')))
  onTestFinished(() => rm(cwd, { recursive: true }))
  const files = 'umask 022; mkdir app data disk disk/photos other; touch app/serve; chmod +x app/serve'
  execFileSync('sh', ['-ec', `${files}; ${script}`], { cwd })
  const create = 'network create --data peer --no-passphrase --program app --volume media:kept --adopt data'
  return {
    cwd,
    ...(await runInstarInProcess(cwd, `${create} ${options} -- ./serve {data} {port} ${volume}`.split(/ +/)))
  }
}

test.each([
  ['ln -s $PWD/disk/photos data/link; ln -s ../disk data/near', ''],
  ['ln -s $PWD/disk data/link', '--copy']
])('adopts a link into a volume, and binds that volume: %s %s', async (script, copy) => {
  const { cwd, code, out, err } = await adopt(script, `--adopt media=disk ${copy}`)
  expect(code, err).toBe(0)
  expect(out).not.toContain('Note:')
  const values: unknown = JSON.parse(await readFile(join(cwd, 'peer/service-config.json'), 'utf8'))
  expect(values).toEqual({ 'folder.media': join(cwd, 'disk') })
})

test('notes a volume that no command uses', async () => {
  expect((await adopt('true', '', '{medai}')).out).toContain('No command uses the volume media.')
})

test.each([
  ['ln -s $PWD/disk data/link', '', /disk: replace it by its target, or bind a volume there with --adopt/],
  ['ln -s $PWD/other data/link', '--adopt media=disk', /other: replace it by its target/],
  ['ln -s ../other disk/on; ln -s $PWD/disk/on data/link', '--adopt media=disk', /other: replace it by its target/],
  // The sandbox shows the volume, but not the link `alias`.
  ['ln -s disk alias; ln -s $PWD/alias data/link', '--adopt media=alias', /make it point to \/.*\/disk\./],
  ['ln -s ../disk data/link', '--adopt media=disk --copy', /out of the copy, so make it point to \/.*\/disk\./],
  ['mkdir data/inner', '--adopt media=data/inner', /overlaps with/],
  ['true', '--adopt media=missing', /folder missing does not exist: create it/],
  ['true', '--adopt films=disk', /has no volume films/],
  ['true', '--adopt media=disk --copy --keys disk/keys', /could read the keys/]
])('refuses to adopt after `%s` with "%s", and leaves no peer behind', async (script, options, message) => {
  const { cwd, err } = await adopt(script, options)
  expect(err).toMatch(message)
  expect(await readdir(join(cwd, 'peer')).catch(() => [])).toEqual([])
})

test.each(['data', 'disk/photos'])(
  'refuses to adopt while a container has mounted %s (R27)',
  needs('Linux', 'root'),
  async folder => {
    const container = `mount --bind ${folder} other; echo $$; exec sleep 60 >&- 2>&-`
    const { cwd, err } = await adopt(`(unshare --mount sh -c '${container}' &) | cat > pid`, '--adopt media=disk')
    const pid = Number(await readFile(join(cwd, 'pid'), 'utf8'))
    process.kill(pid)
    expect(err).toMatch(new RegExp(`process ${pid} uses .* so stop its container first`))
  }
)
