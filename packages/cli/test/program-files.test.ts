import { chmod, cp, mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Descriptor } from '@instar/core'
import { readGenesisSeed } from '@instar/node/control'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { buildProgram } from '../src/authoring/build-program.js'
import { rollbackModeOf } from '../src/authoring/rollback.js'
import { startFakePeer, type FakePeer } from './fake-peer.js'
import { instarHere } from './in-process.js'

const head = `import { defineContract, defineProgram, defineUpgrade, get, json, migrate } from '@instar/simulator-runtime'
const api = defineContract('Notes', { list: get('/notes', json()) })
const program = defineProgram(api, { files: { 'linux-x64': 'x64', 'linux-arm64': 'arm64' }, run: ['./serve', 'a b'], ready: '/' })`
const instar = (words: string) => instarHere(folder, words.split(' '))

let folder: string
let peer: FakePeer
let descriptor: Descriptor

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-program-'))
  for (const name of ['x64', 'arm64']) {
    await mkdir(join(folder, name))
    await writeFile(join(folder, name, 'serve'), name, { mode: 0o755 })
  }
  await writeFile(join(folder, 'v1.ts'), `${head}\nexport default program`)
  await writeFile(
    join(folder, 'v2.ts'),
    `${head}\nexport default defineUpgrade({ from: api, to: program, transform: migrate(['./serve', 'up']) })`
  )
  await instar('network create --keys keys --no-passphrase --class v1.ts')
  const seed = (await readGenesisSeed(join(folder, '.instar')))!
  peer = await startFakePeer(join(folder, '.instar'), seed.network)
  await peer.submit(seed)
  const { out } = await instar('upgrade build v2.ts --json --title Two')
  descriptor = (JSON.parse(out) as { descriptor: Descriptor }).descriptor
}, 60_000)
afterAll(async () => {
  await peer.close()
  await rm(folder, { recursive: true })
})

describe('an upgrade to a program', () => {
  it('rolls back by a copy, even as a patch, unless the author chooses `exact`', () => {
    const upgrade = descriptor.classes[0]!
    const patch = { fields: { ...upgrade, transform: 'none' as const } }
    expect([upgrade.back, rollbackModeOf(patch, undefined).back, rollbackModeOf(patch, 'exact').back]).toEqual([
      'copy',
      'copy',
      'exact'
    ])
  })

  it('shows its commands and bundles to signers', async () => {
    const { out } = await instar('proposal show upgrade/proposal.json')
    expect(out).toContain('run: ["./serve","a b"]')
    expect(out).toContain('migrate: ["./serve","up"]')
    expect(out).toContain(`files (linux-arm64): bundle ${descriptor.classes[0]?.program?.files['linux-arm64']}`)
  })

  it.each([
    ['', 1, 'NOT compared. Name their folder too.'],
    [' x64', 1, 'differs   serve'],
    [' x64 arm64', 0, 'match arm64.']
  ])('passes proposal show only with the files of all platforms (%j)', async (files, code, text) => {
    expect(await instar(`proposal show upgrade/proposal.json v2.ts${files}`)).toMatchObject({
      code,
      out: expect.stringContaining(text) as string
    })
  })

  it('is not signed if a file beside the proposal has changed', async () => {
    await cp(join(folder, 'upgrade'), join(folder, 'copy'), { recursive: true })
    await writeFile(
      join(folder, 'copy/bundles', descriptor.classes[0]!.program!.files['linux-x64']!, 'files/serve'),
      'X64'
    )
    expect((await instar('proposal sign copy/proposal.json --keys keys --yes')).err).toContain(
      'does not match its manifest'
    )
  })
})

describe('building the files of a program', () => {
  const build = (folders: Record<string, string>, run = ['./serve']) =>
    buildProgram({ folders, run, ready: '/', config: [] }, join(folder, 'v1.ts'))

  async function buildChanged(change: (copy: string) => Promise<unknown>) {
    const copy = await mkdtemp(join(folder, 'files-'))
    await cp(join(folder, 'x64'), copy, { recursive: true })
    await change(copy)
    return build({ any: copy })
  }

  it("gives the same bundle in another folder, and leaves out Python's cache", async () => {
    const { program } = await buildChanged(copy =>
      cp(join(folder, 'arm64'), join(copy, '__pycache__'), { recursive: true })
    )
    expect(program.files['any']).toBe(descriptor.classes[0]?.program?.files['linux-x64'])
  })

  it('keeps a link inside the folder', async () => {
    const { bundles } = await buildChanged(copy => symlink(join(copy, 'serve'), join(copy, 'alias')))
    expect(bundles[0]?.manifest.links).toEqual([{ path: 'alias', target: 'serve' }])
  })

  it.each<[string, (copy: string) => Promise<unknown>, string]>([
    ['a missing folder', copy => rm(copy, { recursive: true }), 'there is no such folder'],
    ['an empty folder', copy => rm(join(copy, 'serve')), 'the folder has no files'],
    ['a command that is not executable', copy => chmod(join(copy, 'serve'), 0o644), 'run chmod +x'],
    ['a link out of the folder', copy => symlink('../v1.ts', join(copy, 'out')), 'the link out does not lead'],
    ['a private file', copy => writeFile(join(copy, 'secret'), '', { mode: 0o600 }), 'a bundle is public']
  ])('refuses %s', async (_what, change, text) => {
    await expect(buildChanged(change)).rejects.toThrow(text)
  })

  it('warns if the command does not name the data directory', async () => {
    const { out } = await instar('network create --dry-run --data other --keys keys --class v1.ts')
    expect(out).toContain('does not contain {data}')
    expect((await build({ any: 'x64' }, ['./serve', '--db={data}/db'])).hints).toEqual([])
  })

  it('refuses a whole command line in one string', async () => {
    await expect(build({ any: 'x64' }, ['python3 app.py {data}'])).rejects.toThrow('without a shell')
  })

  it('refuses a folder outside the project, and a platform that no peer reports', async () => {
    await expect(build({ any: join(import.meta.dirname, '../../../docs') })).rejects.toThrow('outside of the project')
    await expect(build({ 'linux-amd64': 'x64' })).rejects.toThrow('unknown platform linux-amd64')
  })
})
