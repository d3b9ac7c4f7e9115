import { execFileSync } from 'node:child_process'
import { chmod, mkdir, mkdtemp, readFile, rm, stat, symlink, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { encodeBundleManifest, sha256Hex, type BundleManifest } from '@instar/formats'
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { BundleStore } from '../../src/bundles/bundle-store.js'

function programOf(texts: Readonly<Record<string, string>>): [Uint8Array, Map<string, Uint8Array>] {
  const entries = Object.entries(texts)
  const files = entries.map(([path, text]) => ({
    path,
    bytes: text.length,
    sha256: sha256Hex(text),
    chunks: text === '' ? [] : [sha256Hex(text)],
    ...(path === 'serve' ? { executable: true as const } : {})
  }))
  const manifest = encodeBundleManifest({ format: 2, files, links: [{ path: '.bin/serve', target: 'serve' }] })
  return [manifest, new Map(entries.map(([path, text]) => [path, Buffer.from(text)]))]
}

const first = programOf({ '@lib/__init__.py': '', '@lib/a b': 'library', serve: 'one' })
const second = programOf({ moved: 'library', serve: 'two' })

let store: BundleStore
let id: string
let folder: string
beforeEach(async () => {
  const directory = await mkdtemp(join(tmpdir(), 'instar-program-files-'))
  store = new BundleStore({ directory })
  await store.start()
  id = await store.put(...first)
  folder = await store.programFolder(id)
  return () => rm(directory, { recursive: true })
})

describe('the files of a program', () => {
  it('have their executable bits and links', async () => {
    expect((await stat(join(folder, '.bin/serve'))).mode & 0o777).toBe(0o700)
    expect((await stat(join(folder, '@lib/__init__.py'))).mode & 0o777).toBe(0o600)
  })

  it.each(['../out', '/out', '.bin/serve/out', 'serve'])('cannot have the empty folder %s', async path => {
    const manifest = JSON.parse(Buffer.from(first[0]).toString()) as BundleManifest
    await store.put(encodeBundleManifest({ ...manifest, folders: ['empty'] }), first[1])
    await expect(store.put(encodeBundleManifest({ ...manifest, folders: [path] }), first[1])).rejects.toThrow(path)
  })

  it('are copied from another version, and changing the copy does not affect that version', async () => {
    expect((await store.openPartial(second[0])).listMissingFiles()).toEqual(['serve'])
    await writeFile(join(await store.programFolder(await store.put(...second)), 'moved'), 'changed')
    expect(await store.programFolder(id)).toBe(folder)
  })

  it('are stored once while neither version runs', async () => {
    const idle = await store.put(...second)
    const third = await store.put(...programOf({ serve: 'two', z: 'new' }))
    expect((await stat(join(store.folderOf(third), 'files/serve'))).nlink).toBe(2)
    // A killed peer has left this folder behind.
    await mkdir(join(store.folderOf(third), 'unshared'))
    await writeFile(join(await store.programFolder(third), 'serve'), 'TWO')
    expect(await readFile(join(await store.programFolder(idle), 'serve'), 'utf8')).toBe('two')
  })

  it('are fetched if the file of the other version is damaged', async () => {
    await writeFile(join(folder, '@lib/a b'), 'LIBRARY')
    expect((await store.openPartial(second[0])).listMissingFiles()).toEqual(['moved', 'serve'])
  })

  it.each(['moved', 'serve'])('are not stored if the verified file %s changes before the download ends', async name => {
    const partial = await store.openPartial(second[0])
    await partial.write(partial.listMissingChunks()[0]!, Buffer.from('two'))
    const path = join(partial.folder, 'files', name)
    const { ctimeMs, size } = await stat(path)
    // The clock of a file system advances in steps of some milliseconds.
    while ((await stat(path)).ctimeMs === ctimeMs) await writeFile(path, 'x'.repeat(size))
    await expect(partial.finish()).rejects.toThrow(`${name} does not match`)
  })

  it('stay usable when the program adds a file', async () => {
    await writeFile(join(folder, 'cache'), 'x')
    expect(await store.programFolder(id)).toBe(folder)
  })

  it.each([
    ['changed bytes', () => writeFile(join(folder, 'serve'), 'ONE')],
    ['a lost executable bit', () => chmod(join(folder, 'serve'), 0o600)],
    ['a lost link', () => rm(join(folder, '.bin/serve'))]
  ])('are refused and then repaired after %s', async (_what, damage) => {
    await damage()
    const refusal = { reason: { code: 'BundleUnavailable' } }
    expect(await Promise.allSettled([store.programFolder(id), store.programFolder(id)])).toMatchObject([
      refusal,
      refusal
    ])
    await store.put(...first)
    expect(await readFile(join(await store.programFolder(id), '.bin/serve'), 'utf8')).toBe('one')
  })
})

describe('a release that runs read-only', () => {
  const [old, next] = [
    programOf({ lib: 'shared', serve: 'old' }),
    programOf({ copy: 'shared', lib: 'shared', serve: 'new' })
  ]
  const run = async (...program: Parameters<BundleStore['put']>) =>
    store.programFolder(await store.put(...program), 'readOnly')
  const inodeOf = async (...path: string[]) => (await stat(join(...path))).ino

  it('shares each unchanged file once with the next release, which outlasts it', async () => {
    const [before, after] = [await run(...old), await run(...next)]
    expect(await inodeOf(after, 'lib')).toBe(await inodeOf(before, 'lib'))
    expect(await inodeOf(after, 'copy')).not.toBe(await inodeOf(before, 'lib'))
    await store.remove(sha256Hex(old[0]))
    expect(await readFile(join(await run(...next), 'lib'), 'utf8')).toBe('shared')
  })

  it('is refused like the next release if their shared file is damaged', async () => {
    const path = join(await run(...old), 'lib')
    await run(...next)
    const { mtimeMs } = await stat(path)
    while ((await stat(path)).mtimeMs === mtimeMs) await writeFile(path, 'SHARED')
    for (const each of [old, next]) await expect(run(...each)).rejects.toThrow('lib does not match')
    expect(await readFile(join(await run(...next), 'lib'), 'utf8')).toBe('shared')
  })

  it('is refused if its formerly shared file is changed, and gets its old modification time back', async () => {
    const path = join(await run(...old), 'lib')
    await utimes(path, 1, 1)
    await run(...old)
    await run(...next)
    await store.remove(sha256Hex(old[0]))
    const own = join(await store.programFolder(sha256Hex(next[0])), 'lib')
    const { ctimeMs } = await stat(own)
    while ((await stat(own)).ctimeMs === ctimeMs) await writeFile(own, 'SHARED')
    await utimes(own, 1, 1)
    await expect(run(...next)).rejects.toThrow('lib does not match')
  })

  it('does not stop the next release if it cannot be read', async () => {
    const manifest = join(store.folderOf(await store.put(...old)), 'manifest.json')
    await rm(manifest)
    await mkdir(manifest)
    expect(await readFile(join(await run(...next), 'lib'), 'utf8')).toBe('shared')
  })

  it('is not changed by a manifest that gives its file other chunks', async () => {
    const before = await run(...old)
    const files = [{ path: 'lib', bytes: 6, sha256: sha256Hex('shared'), chunks: [sha256Hex('forged')] }]
    const forged = run(encodeBundleManifest({ format: 2, files }), new Map([['lib', Buffer.from('forged')]]))
    await expect(forged).rejects.toThrow('lib does not match')
    expect(await readFile(join(before, 'lib'), 'utf8')).toBe('shared')
  })
})

describe('a similar folder', () => {
  const update = programOf({
    changed: 'new',
    'gone/file': 'lost',
    link: 'pipe',
    longer: 'one',
    same: 'kept',
    serve: 'run'
  })

  async function openBeside() {
    const home = await mkdtemp(join(tmpdir(), 'instar-similar-'))
    onTestFinished(() => rm(home, { recursive: true }))
    for (const [name, text] of Object.entries({ changed: 'old', gone: 'a file', longer: 'one more', same: 'kept' }))
      await writeFile(join(home, name), text, { mode: 0o600 })
    await writeFile(join(home, 'serve'), 'run', { mode: 0o444 })
    // A copy through this link would never end.
    execFileSync('mkfifo', [join(home, 'fifo')])
    await symlink('fifo', join(home, 'link'))
    const beside = new BundleStore({ directory: join(home, 'bundles'), similarFolderOf: () => home })
    await beside.start()
    return { home, beside, partial: await beside.openPartial(update[0]) }
  }

  it('saves the download of exactly those files that match the manifest', async () => {
    const { partial } = await openBeside()
    expect(partial.listMissingFiles()).toEqual(['changed', 'gone/file', 'link', 'longer'])
  })

  it('stays unchanged, and shares no file with the bundle', async () => {
    const { home, beside } = await openBeside()
    const bundle = await beside.put(...update)
    expect(await readFile(join(home, 'changed'), 'utf8')).toBe('old')
    expect((await stat(join(home, 'serve'))).mode & 0o777).toBe(0o444)
    await writeFile(join(home, 'same'), 'LOST')
    expect(await readFile(join(await beside.programFolder(bundle), 'same'), 'utf8')).toBe('kept')
  })
})
