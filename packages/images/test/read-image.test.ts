import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { constants, gzipSync, zstdCompressSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { packLayer, writeImage, type ImageInit, type Layer } from '../../../test/fixtures/images.js'
import { walkTree } from '../src/file-tree.js'
import { isImageReference } from '../src/index.js'
import { type PlatformImage, readImage } from '../src/read-image.js'
import { createImageBuildContext } from './workplace.js'

/** Shows each file as its text, and each link as an arrow. Folders are left out. */
function filesOf({ root }: PlatformImage): Record<string, string> {
  return Object.fromEntries(
    [...walkTree(root)].flatMap(([path, node]) => {
      if (node.kind === 'folder') return []
      return [[path, node.kind === 'file' ? readFileSync(node.content.file, 'utf8') : `→ ${node.target}`]]
    })
  )
}

async function read(image: ImageInit | ImageInit[]) {
  const workplace = createImageBuildContext()
  const path = workplace.newPath()
  await writeImage(path, image)
  return readImage(path, workplace)
}

const unpacked = async (...layers: Array<Layer | Buffer>) => filesOf((await read({ layers })).variants[0])
const symlink = (linkname: string) => ({ type: 'symlink', linkname }) as const

describe('the layers of an image', () => {
  it('hide the lower entries of an opaque folder, wherever the mark stands in its layer', async () => {
    const lower = { 'a/old': '1', 'a/sub/old': '1', 'b/kept': '1', 'b/gone/x': '1' }
    const upper = { 'a/sub/new': '2', 'a/.wh..wh..opq': '', 'a/later': '2', 'b/.wh.gone': '' }
    expect(await unpacked(lower, upper)).toEqual({ 'a/later': '2', 'a/sub/new': '2', 'b/kept': '1' })
  })

  it('leave a hard link its content when its first name is replaced', async () => {
    expect(await unpacked({ a: 'old', b: { type: 'link', linkname: 'a' } }, { a: 'new' })).toEqual({
      a: 'new',
      b: 'old'
    })
  })

  it('delete nothing in the target when a folder becomes a link', async () => {
    const files = await unpacked({ 'lib/x': 'old', 'usr/x': 'kept' }, { lib: symlink('usr'), 'lib/.wh.x': '' })
    expect(files).toEqual({ lib: '→ usr', 'usr/x': 'kept' })
  })

  it('write nothing through a link', async () => {
    const outside = createImageBuildContext().newPath()
    mkdirSync(outside)
    const links = { folder: symlink(outside), file: symlink(join(outside, 'file')) }
    expect(await unpacked(links, { 'folder/x': '1', file: '2' })).toEqual({ 'folder/x': '1', file: '2' })
    expect(readdirSync(outside)).toEqual([])
  })

  it('are read to their last zstd frame', async () => {
    const long = randomBytes(200_000).toString('hex') + ' '.repeat(400_000)
    const skippable = Buffer.from('502a4d1802000000abcd', 'hex')
    const checked = { params: { [constants.ZSTD_c_checksumFlag]: 1 } }
    const compress = (tar: Buffer) =>
      Buffer.concat([
        zstdCompressSync(tar.subarray(0, 1024)),
        skippable,
        zstdCompressSync(tar.subarray(1024, -2048), checked),
        zstdCompressSync(tar.subarray(-2048)),
        skippable
      ])
    const { variants } = await read({ layers: [{ a: '1', long, c: '3' }], compress })
    expect(filesOf(variants[0])).toEqual({ a: '1', long, c: '3' })
  })

  it('are accepted without the final padding', async () => {
    expect(await unpacked((await packLayer({ a: 'text' })).subarray(0, 516))).toEqual({ a: 'text' })
  })

  it('have no devices and no pipes', async () => {
    expect(await unpacked({ a: '1', b: '1' }, { a: { type: 'fifo' }, null: { type: 'character-device' } })).toEqual({
      b: '1'
    })
  })

  it.each<[string, () => Promise<ImageInit> | ImageInit, string]>([
    [
      'differs from its diff_id',
      () => ({ layers: [{ a: '1', b: '2' }], compress: tar => gzipSync(tar.subarray(0, 1024)) }),
      'does not match the diff_id'
    ],
    ['ends inside a file', async () => ({ layers: [(await packLayer({ a: 'text' })).subarray(0, 514)] }), 'cut off'],
    ['leads outside', () => ({ layers: [{ '../a': '1' }] }), 'lies outside the image'],
    [
      'has a hard link through a link',
      () => ({ layers: [{ l: symlink('/etc'), a: { type: 'link', linkname: 'l/hosts' } }] }),
      'names the missing file'
    ]
  ])('are refused if one %s', async (_, image, text) => {
    await expect(read(await image())).rejects.toThrow(text)
  })

  it('are refused if one differs from its digest', async () => {
    const workplace = createImageBuildContext()
    const blobs = join(workplace.newPath(), 'blobs/sha256')
    await writeImage(join(blobs, '../..'), { layers: [{ a: '1' }] })
    const layer = readdirSync(blobs).find(name => readFileSync(join(blobs, name))[0] === 0x1f)!
    writeFileSync(join(blobs, layer), await packLayer({ a: '1' }))
    await expect(readImage(join(blobs, '../..'), workplace)).rejects.toThrow(`sha256:${layer} is damaged`)
  })
})

describe('a layout with several images', () => {
  it('is refused unless a name or a digest selects one', async () => {
    const workplace = createImageBuildContext()
    const path = workplace.newPath()
    const old = await writeImage(path, { layers: [{ v: 'old' }] })
    await writeImage(path, { layers: [{ v: 'new' }] }, 'latest')
    const version = async (name: string) => filesOf((await readImage(path + name, workplace)).variants[0])['v']
    await expect(version('')).rejects.toThrow(
      `add :<name> or @<digest> to its path, from this list: ${old}, latest sha256:`
    )
    expect([await version(':latest'), await version(`@${old}`)]).toEqual(['new', 'old'])
    await writeImage(path, { layers: [{ v: 'newer' }] }, 'latest')
    await expect(version(':latest')).rejects.toThrow('latest does not name exactly one image')
  })
})

describe('an index', () => {
  const indexOf = (...platforms: string[]) =>
    platforms.map((name): ImageInit => {
      const [architecture = '', variant] = name.split('/')
      return { layers: [{ name }], architecture, ...(variant && { variant }) }
    })

  it.each([
    [
      ['amd64/v3', 'amd64', 'arm64/v9', 'arm64/v8', 's390x', 'unknown'],
      ['linux-x64 amd64', 'linux-arm64 arm64/v8']
    ],
    [
      ['arm64/v8.2', 'arm64', 'amd64/v3', 'amd64/v2'],
      ['linux-x64 amd64/v2', 'linux-arm64 arm64']
    ],
    [['riscv64', 'unknown'], ['linux-riscv64 riscv64']]
  ])('of %j gives the baseline of each usual platform', async (platforms, expected) => {
    const { variants } = await read(indexOf(...platforms))
    expect(variants.map(each => `${each.platform} ${filesOf(each)['name']}`)).toEqual(expected)
  })
})

it('a compressed archive counts as an image only if it holds one', async () => {
  const workplace = createImageBuildContext()
  const [image, program] = [`${workplace.newPath()}.tar`, `${workplace.newPath()}.tar.gz`]
  await writeImage(image, { layers: [{ a: '1' }] })
  execFileSync('gzip', [image])
  writeFileSync(program, gzipSync(await packLayer({ 'manifest.json': '{}', serve: '' })))
  expect([await isImageReference(`${image}.gz`), await isImageReference(program)]).toEqual([true, false])
  expect(filesOf((await readImage(`${image}.gz`, workplace)).variants[0])).toEqual({ a: '1' })
})
