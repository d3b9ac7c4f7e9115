import { rmSync } from 'node:fs'
import { mkdir, mkdtemp, readdir, rm, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { encodeBundleManifest, sha256Hex, type OldStateBackup } from '@instar/formats'
import { ScratchFolderManager } from '@instar/disk'
import { BundleStore } from '@instar/network/store'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { DiskCleaner } from '../../src/storage/cleaner.js'

const dayMs = 86_400_000
let root: string
let bundles: BundleStore
let nowMs: number
let states: readonly OldStateBackup[]
let reported: ReadonlyArray<readonly OldStateBackup[]>
let scratch: ScratchFolderManager
let holdsOn: boolean

beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'instar-cleaner-'))
  bundles = new BundleStore({ directory: join(root, 'bundles') })
  await bundles.start()
  // Stay ahead of the real clock, because the cleaner treats files from the future as old.
  nowMs = Date.now() + 60_000
  states = []
  reported = []
  holdsOn = false
  scratch = new ScratchFolderManager(join(root, 'scratch'))
  await mkdir(scratch.directory)
})

afterEach(() => rm(root, { recursive: true }))

function cleaner(neededByPages: readonly string[] = [], wallMs = () => nowMs): DiskCleaner {
  return new DiskCleaner({
    neededByPages: () => neededByPages,
    bundles,
    driver: {
      keepStates: stay => {
        if (stay !== 'all' && !holdsOn) states = states.filter(each => stay.includes(each.generation))
        return Promise.resolve(states)
      }
    },
    paths: { root, bundles: join(root, 'bundles'), state: join(root, 'state') },
    scratch,
    wallMs,
    log: { info: () => undefined, warn: () => undefined },
    onStates: now => (reported = [...reported, now])
  })
}

async function put(text: string): Promise<string> {
  const bytes = new TextEncoder().encode(text)
  const hash = sha256Hex(bytes)
  const file = { path: 'index.js', bytes: bytes.length, sha256: hash, chunks: [hash] }
  const manifest = encodeBundleManifest({ format: 1, files: [file] })
  return bundles.put(manifest, new Map([['index.js', bytes]]))
}

test('keeps a bundle that only open pages need, even if the operator asks for a cleanup', async () => {
  const [page] = [await put('page'), await put('other')]
  nowMs += dayMs
  await cleaner([page]).clean({ bundles: [], states: 'all', isAsked: true })
  expect(bundles.list()).toEqual([page])
})

test('removes a bundle that was unneeded for a day, across restarts, and resets that time if the bundle is needed again', async () => {
  const [old, current] = [await put('old'), await put('current')]
  const keep = { bundles: [current], states: 'all', isAsked: false } as const
  const first = await cleaner().clean(keep)
  expect(first).toMatchObject({ removed: [], later: [{ kind: 'bundle', name: old }] })
  nowMs += dayMs - 1
  expect((await cleaner().clean(keep)).removed).toEqual([])
  await cleaner().clean({ ...keep, bundles: [old, current] })
  nowMs += dayMs
  expect((await cleaner().clean(keep)).removed).toEqual([])
  nowMs += dayMs
  expect((await cleaner().preview(keep)).removed).toMatchObject([{ name: old }])
  expect(bundles.has(old)).toBe(true)
  expect((await cleaner().clean(keep)).removed).toMatchObject([{ name: old }])
  expect(bundles.list()).toEqual([current])
  expect(await readdir(join(root, 'bundles', '.partial'))).toEqual([])
  expect(await put('old')).toBe(old)
})

test('keeps all bundles if the core says so, and keeps a bundle that is requested during the cleanup', async () => {
  const old = await put('old')
  await cleaner().clean({ bundles: [], states: 'all', isAsked: false })
  nowMs += dayMs
  expect((await cleaner().clean({ bundles: 'all', states: 'all', isAsked: false })).removed).toEqual([])
  const one = cleaner()
  await one.clean({ bundles: [], states: 'all', isAsked: false })
  nowMs += dayMs
  const cleaning = one.clean({ bundles: [], states: 'all', isAsked: false })
  one.markBundleNeeded(old)
  expect(await cleaning).toMatchObject({ removed: [], failed: [] })
  expect(bundles.has(old)).toBe(true)
})

test('leaves out a temporary file that is renamed while the cleanup lists it', async () => {
  const paths = ['a.new', 'b.new'].map(name => join(root, name))
  for (const path of paths) await writeFile(path, '')
  // The cleaner reads the clock after the first file, so the second one vanishes after the folder was listed.
  const racing = cleaner([], () => {
    for (const path of paths) rmSync(path, { force: true })
    return nowMs
  })
  expect((await racing.preview({ bundles: 'all', states: 'all', isAsked: true })).later).toHaveLength(1)
})

test('leaves out a bundle whose folder is gone', async () => {
  await rm(bundles.folderOf(await put('gone')), { recursive: true })
  const result = await cleaner().clean({ bundles: [], states: 'all', isAsked: true })
  expect(result).toEqual({ removed: [], later: [], failed: [] })
})

test('lets the host remove old states that the policy does not keep, and reports those that are left', async () => {
  const state = (generation: number): OldStateBackup => ({ generation, version: 1, chainId: '', sinceMs: 0, bytes: 7 })
  states = [state(3), state(5)]
  const keep = { bundles: 'all', states: [5], isAsked: false } as const
  expect((await cleaner().preview(keep)).removed).toMatchObject([{ kind: 'state', bytes: 7 }])
  expect(states).toHaveLength(2)
  expect((await cleaner().clean(keep)).removed).toMatchObject([{ kind: 'state', bytes: 7 }])
  expect(reported).toEqual([[state(5)]])
})

test('reports an old state that its host did not remove', async () => {
  states = [{ generation: 3, version: 1, chainId: '', sinceMs: 0, bytes: 7 }]
  holdsOn = true
  const { removed, failed } = await cleaner().clean({ bundles: 'all', states: [], isAsked: false })
  expect(removed).toEqual([])
  expect(failed).toMatchObject([{ kind: 'state', cause: 'the host process did not remove it' }])
})

test('removes old temporary files, but no new ones', async () => {
  await writeFile(join(root, 'journal.new'), 'x')
  await writeFile(join(root, 'config.json'), 'x')
  const keep = { bundles: 'all', states: 'all', isAsked: false } as const
  expect((await cleaner().clean(keep)).removed).toEqual([])
  const old = new Date(Date.now() - 2 * dayMs)
  for (const path of ['journal.new', 'config.json']) await utimes(join(root, path), old, old)
  expect((await cleaner().clean(keep)).removed.map(each => each.name)).toEqual(['journal.new'])
  expect(await readdir(root)).toEqual(expect.arrayContaining(['bundles', 'config.json', 'scratch']))
})

test('keeps the files of a rehearsal that runs for days, and removes those of a finished one', async () => {
  const [long, over] = [await scratch.make('copy-'), join(scratch.directory, 'rehearsal-over')]
  await mkdir(over)
  const old = new Date(Date.now() - 2 * dayMs)
  await utimes(long, old, old)
  const keep = { bundles: 'all', states: 'all', isAsked: false } as const
  expect((await cleaner().clean(keep)).removed.map(each => each.name)).toEqual(['scratch/rehearsal-over'])
  expect(await readdir(scratch.directory)).toEqual([basename(long)])
  await scratch.remove(long)
  expect(await readdir(scratch.directory)).toEqual([])
})

test('removes unneeded data at once when an operator asks, except data from the last hour', async () => {
  const [old, young] = [await put('old'), await put('young')]
  const before = new Date(Date.now() - 2 * 3_600_000)
  const folder = bundles.folderOf(old)
  for (const path of [folder, ...(await readdir(folder, { recursive: true })).map(each => join(folder, each))])
    await utimes(path, before, before)
  const keep = { bundles: [], states: 'all', isAsked: true } as const
  const one = cleaner()
  const waiting = one.waitForManualCleanup()
  // An automatic cleanup must not resolve `waiting`, which waits for a cleanup requested by the operator.
  expect((await one.clean({ ...keep, isAsked: false })).removed).toEqual([])
  const cleaned = await one.clean(keep)
  expect(cleaned).toMatchObject({ removed: [{ name: old }], later: [{ name: young }] })
  expect(await waiting).toBe(cleaned)
  expect(bundles.list()).toEqual([young])
})
