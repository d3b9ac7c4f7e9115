// The way of an image's tree: from its layers into a bundle, and from the bundle into the root at a peer.
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { join } from 'node:path'
import {
  imageBytesMax,
  imageEntriesMax,
  imageTreePath,
  iterateImageEntries,
  parseImageTree,
  type BundleManifest
} from '@instar/formats'
import { BundleStore } from '@instar/network/store'
import { describe, expect, it } from 'vitest'
import { createTreeFolder, setTreeNode as putNode } from '../../packages/images/src/file-tree.js'
import { writeImageBundle } from '../../packages/images/src/image-bundle.js'
import { readImage } from '../../packages/images/src/read-image.js'
import { createImageBuildContext } from '../../packages/images/test/workplace.js'
import { writeImage, type Layer } from '../fixtures/images.js'

const long = `${'d'.repeat(200)}/${'e'.repeat(200)}/${'f'.repeat(200)}`
const layer = {
  'tmp/': { mode: 0o1777 },
  'private/': { mode: 0o700 },
  'bin/': { mode: 0o555 },
  'bin/su': { content: 'program', mode: 0o4755 },
  'bin/twin': { type: 'link', linkname: 'bin/su' },
  'bin/sh': { type: 'symlink', linkname: '/bin/su' },
  dangling: { type: 'symlink', linkname: '../../nowhere' },
  'etc/shadow': { content: 'closed', mode: 0o400 },
  'etc/a\\x2db': 'backslash',
  'etc/Case': 'upper',
  'etc/case': 'lower',
  'etc/empty': '',
  [long]: 'long',
  [imageTreePath]: 'foreign'
} as const

/** Stores the image's bundle. `rootOf` gives its root, as after a start of the peer. */
async function stored(filesMax?: number) {
  const workplace = createImageBuildContext()
  const [layout, directory] = [workplace.newPath(), workplace.newPath()]
  await writeImage(layout, { layers: [layer] })
  const { root } = (await readImage(layout, workplace)).variants[0]
  const { bundle, manifest, manifestBytes, source } = await writeImageBundle(root, workplace.newPath(), filesMax)
  const open = async (): Promise<BundleStore> => {
    const store = new BundleStore({ directory })
    await store.start()
    return store
  }
  const files = new Map(manifest.files.map(({ path }) => [path, readFileSync(join(source, path))]))
  const put = async () => (await open()).put(manifestBytes, files)
  await put()
  return { manifest, workplace, put, rootOf: async () => (await open()).programFolder(bundle) }
}

function listing(root: string, folder = ''): string[] {
  return readdirSync(join(root, folder)).flatMap(name => {
    const [path, at] = [join(folder, name), join(root, folder, name)]
    const found = lstatSync(at)
    if (found.isSymbolicLink()) return `${path} → ${readlinkSync(at)}`
    const line = `${path} ${(found.mode & 0o7777).toString(8)}`
    return found.isFile()
      ? `${line} ${found.mtimeMs / 1e11} ${readFileSync(at, 'utf8')}`
      : [line, ...listing(root, path)]
  })
}

const expected = [
  '.instar-image 755',
  `${imageTreePath} 644 17 foreign`,
  'bin 755',
  'bin/sh → /bin/su',
  'bin/su 755 17 program',
  'bin/twin 755 17 program',
  'dangling → ../../nowhere',
  `${long.slice(0, 200)} 755`,
  `${long.slice(0, 401)} 755`,
  `${long} 644 17 long`,
  'etc 755',
  'etc/Case 644 17 upper',
  'etc/a\\x2db 644 17 backslash',
  'etc/case 644 17 lower',
  'etc/empty 644 17 ',
  'etc/shadow 600 17 closed',
  'private 700',
  'tmp 1777'
]

describe('the root of an image at a peer', () => {
  it.each([
    ['few files', undefined, 4],
    ['more files than a manifest can list', 1, 1]
  ])('has the links, modes, times and odd names of an image with %s', async (_, filesMax, ownFiles) => {
    const { rootOf, manifest } = await stored(filesMax)
    const root = await rootOf()
    expect(listing(root)).toEqual(expected)
    expect(lstatSync(join(root, 'bin/twin')).ino).toBe(lstatSync(join(root, 'bin/su')).ino)
    expect(manifest.files.filter(each => !each.path.startsWith('.instar-image/'))).toHaveLength(ownFiles)
  })

  it('shares its files with the bundle, also after a restart', async () => {
    const { rootOf } = await stored()
    const { ino } = lstatSync(join(await rootOf(), 'bin/su'))
    expect(lstatSync(join(await rootOf(), '../files/bin/su')).ino).toBe(ino)
  })

  it('is repaired without a write or a deletion through a link', async () => {
    const { rootOf, workplace } = await stored()
    const [root, outside] = [await rootOf(), workplace.newPath()]
    mkdirSync(outside)
    writeFileSync(join(outside, 'su'), 'mine')
    const before = listing(outside)
    for (const [path, target] of Object.entries({
      bin: outside,
      'etc/case': join(outside, 'su'),
      'tmp/extra': outside
    })) {
      rmSync(join(root, path), { recursive: true, force: true })
      symlinkSync(target, join(root, path))
    }
    writeFileSync(join(root, long), 'LONG')
    chmodSync(join(root, 'private'), 0o777)
    expect(listing(await rootOf())).toEqual(expected)
    expect(listing(outside)).toEqual(before)
  })

  it('is not used while a file is damaged, and is whole after the next download', async () => {
    const { rootOf, put } = await stored()
    writeFileSync(join(await rootOf(), 'bin/twin'), 'PROGRAM')
    await expect(rootOf()).rejects.toThrow('was damaged on disk')
    await put()
    expect(listing(await rootOf())).toEqual(expected)
  })
})

it('shares only those files between two images that have the same mode and time in both', async () => {
  const workplace = createImageBuildContext()
  const store = new BundleStore({ directory: workplace.newPath() })
  await store.start()
  const install = async (files: Layer): Promise<string> => {
    const layout = workplace.newPath()
    await writeImage(layout, { layers: [files] })
    const { manifest, manifestBytes, source } = await writeImageBundle(
      (await readImage(layout, workplace)).variants[0].root,
      workplace.newPath()
    )
    const contents = new Map(manifest.files.map(({ path }) => [path, readFileSync(join(source, path))]))
    return store.programFolder(await store.put(manifestBytes, contents), 'readOnly')
  }
  const old = await install({ mode: 'a', same: 'b', time: 'c' })
  const next = await install({
    mode: { content: 'a', mode: 0o755 },
    same: 'b',
    time: { content: 'c', mtime: new Date(18e11) }
  })
  expect(listing(old)).toEqual(['mode 644 17 a', 'same 644 17 b', 'time 644 17 c'])
  expect(listing(next)).toEqual(['mode 755 17 a', 'same 644 17 b', 'time 644 18 c'])
  expect(lstatSync(join(next, 'same')).ino).toBe(lstatSync(join(old, 'same')).ino)
})

it('refuses an image of more than 6 GiB before it writes a file', async () => {
  const root = createTreeFolder()
  putNode(root, ['a'], { kind: 'file', layer: 0, content: { file: 'missing', bytes: imageBytesMax + 1, mode: 0 } })
  await expect(writeImageBundle(root, createImageBuildContext().newPath())).rejects.toThrow('the limit is 6')
})

describe('the tree of an image', () => {
  const manifest: BundleManifest = { format: 2, files: [{ path: 'a', bytes: 1, sha256: '', chunks: [] }] }
  const link = { kind: 'symlink', path: 'link', target: 'a' }
  const file = { kind: 'file', path: 'a', mode: 0o644 }

  const links = (length: number, target = 'a') => Array.from({ length }, (_, i) => ({ ...link, path: `ü${i}`, target }))
  const inLines = (entries: object[]): string => `[\n${entries.map(each => JSON.stringify(each)).join(',\n')}\n]\n`
  const verdictOf = (text: string): string => parseImageTree(Buffer.from(text), manifest).verdict

  it('has the same entries wherever its lines break', () => {
    const entries = links(2000, '},\n{')
    for (const text of [inLines(entries), JSON.stringify(entries), JSON.stringify(entries, null, '\n')]) {
      expect(verdictOf(text)).toBe('accept')
      expect([...iterateImageEntries(Buffer.from(text))]).toEqual(entries)
    }
  })

  it('is checked as a whole, although it is parsed in parts', () => {
    expect(verdictOf(inLines([link, ...links(2000), link]))).toBe('reject')
    expect(verdictOf(inLines(links(2000)).slice(0, -2))).toBe('reject')
    expect(verdictOf(inLines(links(imageEntriesMax)))).toBe('accept')
    expect(verdictOf(inLines(links(imageEntriesMax + 1)))).toBe('reject')
  })

  it.each([
    [[link, { ...file, path: 'link/a', packed: ['a', 0, 1] }], 'lies in no listed folder'],
    [[{ ...link, path: '/a' }], 'lies in no listed folder'],
    [[{ kind: 'folder', path: '..', mode: 0o755 }], 'is not a name'],
    [[{ kind: 'folder', path: 'link', mode: 0o755 }, link], 'occurs twice'],
    [[link, { kind: 'hardlink', path: 'b', target: 'link' }], 'names no listed file'],
    [[{ ...file, packed: ['a', 1, 1] }], 'has no content'],
    [[{ ...file, mode: 0o4755 }], 'is not valid'],
    [[{ kind: 'folder', path: 'b', mode: 0o555 }], 'is closed to its owner']
  ])('is refused if it is %j', (entries, text) => {
    expect(parseImageTree(Buffer.from(JSON.stringify(entries)), manifest)).toMatchObject({
      verdict: 'reject',
      detail: expect.stringContaining(text) as string
    })
  })
})
