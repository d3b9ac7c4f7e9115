import { createHash, randomBytes } from 'node:crypto'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { bundleChunkBytes, type BundleManifest, encodeBundleManifest } from '@instar/formats'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { BundleStore } from '../../src/bundles/bundle-store.js'

let directory: string
let store: BundleStore
let damaged: string[]

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-bundles-'))
  damaged = []
  store = open()
  await store.start()
})
afterEach(() => rm(directory, { recursive: true, force: true }))

const open = (): BundleStore =>
  new BundleStore({ directory, onDamaged: (bundle, detail) => damaged.push(`${bundle}: ${detail}`) })

const digest = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')

function bundleOf(files: Record<string, Uint8Array>): {
  bundle: string
  bytes: Uint8Array
  files: Map<string, Uint8Array>
  manifest: BundleManifest
} {
  const manifest: BundleManifest = {
    format: 1,
    files: Object.keys(files)
      .sort()
      .map(path => {
        const bytes = files[path]!
        const chunks = []
        for (let at = 0; at < bytes.byteLength; at += bundleChunkBytes)
          chunks.push(digest(bytes.subarray(at, at + bundleChunkBytes)))
        return { path, bytes: bytes.byteLength, sha256: digest(bytes), chunks }
      })
  }
  const bytes = encodeBundleManifest(manifest)
  return { bundle: digest(bytes), bytes, files: new Map(Object.entries(files)), manifest }
}

const sample = bundleOf({
  'a.mjs': Buffer.from('export default 1'),
  'deep/large.bin': randomBytes(2 * bundleChunkBytes + 7),
  'empty.txt': new Uint8Array()
})

describe('the store of bundles', () => {
  it('keeps a bundle after a restart and returns the path of its modules', async () => {
    await store.put(sample.bytes, sample.files)
    const again = open()
    await again.start()
    expect(again.list()).toEqual([sample.bundle])
    const path = await again.modulePath({ bundle: sample.bundle, entry: 'a.mjs' })
    expect(await readFile(path, 'utf8')).toBe('export default 1')
    expect(await again.readManifestPart(sample.bundle)).toEqual(Buffer.from(sample.bytes))
  })

  it('continues a download after a restart with only the missing chunks', async () => {
    const partial = await store.openPartial(sample.bytes)
    const [first] = partial.listMissingChunks()
    expect(partial.listMissingChunks()).toHaveLength(4)
    expect(await partial.write(first!, sample.files.get(first!.path)!)).toBe(true)
    const again = open()
    await again.start()
    expect(again.has(sample.bundle)).toBe(false)
    expect(await again.readPartialManifest(sample.bundle)).toEqual(Buffer.from(sample.bytes))
    expect((await again.openPartial(sample.bytes)).listMissingChunks()).toHaveLength(3)
  })

  it('writes no bytes that do not match the hash of the chunk', async () => {
    const partial = await store.openPartial(sample.bytes)
    const ref = partial.listMissingChunks().find(each => each.bytes === bundleChunkBytes)!
    expect(await partial.write(ref, randomBytes(bundleChunkBytes))).toBe(false)
    expect(partial.listMissingChunks()).toContainEqual(ref)
  })

  it('detects a damaged file when its bundle is used, and needs only the damaged chunk again', async () => {
    await store.put(sample.bytes, sample.files)
    const path = join(directory, sample.bundle, 'files', 'deep/large.bin')
    const bytes = await readFile(path)
    bytes[bundleChunkBytes + 3]! ^= 1
    await writeFile(path, bytes)
    await expect(store.modulePath({ bundle: sample.bundle, entry: 'a.mjs' })).rejects.toMatchObject({
      code: 'BundleUnavailable'
    })
    expect(damaged).toHaveLength(1)
    expect(store.has(sample.bundle)).toBe(false)
    const partial = await store.openPartial(sample.bytes)
    expect(partial.listMissingChunks()).toMatchObject([{ path: 'deep/large.bin', chunk: 1 }])
    await store.put(sample.bytes, sample.files)
    expect(store.has(sample.bundle)).toBe(true)
  })

  it('reports a read error as an unavailable bundle, and keeps the bundle', async () => {
    await store.put(sample.bytes, sample.files)
    const manifest = join(directory, sample.bundle, 'manifest.json')
    const ref = { bundle: sample.bundle, entry: 'a.mjs' }
    await rm(manifest)
    await mkdir(manifest)
    await expect(store.modulePath(ref)).rejects.toMatchObject({ code: 'BundleUnavailable', cause: { code: 'EISDIR' } })
    await rm(manifest, { recursive: true })
    await writeFile(manifest, sample.bytes)
    expect(await store.modulePath(ref)).toContain('a.mjs')
  })

  it('does not list a bundle with a damaged manifest', async () => {
    await store.put(sample.bytes, sample.files)
    await writeFile(join(directory, sample.bundle, 'manifest.json'), '{')
    const again = open()
    await again.start()
    expect(again.list()).toEqual([])
  })

  it.each(['../out.mjs', '/etc/passwd', 'a/../../b', 'a\\b', '.', 'a/./b', ''])(
    'refuses a manifest with the path %j',
    async path => {
      const evil = bundleOf({ [path]: Buffer.from('x') })
      await expect(store.openPartial(evil.bytes)).rejects.toMatchObject({ code: 'BundleInvalid' })
    }
  )

  it('refuses a bundle whose manifest contradicts itself', async () => {
    const [file] = sample.manifest.files
    const bytes = encodeBundleManifest({ format: 1, files: [{ ...file!, sha256: '0'.repeat(64) }] })
    await expect(store.put(bytes, sample.files)).rejects.toMatchObject({ code: 'BundleInvalid' })
    expect(store.list()).toEqual([])
  })

  it('removes a bundle, complete or not', async () => {
    await store.put(sample.bytes, sample.files)
    await store.remove(sample.bundle)
    expect(store.has(sample.bundle)).toBe(false)
    await store.openPartial(sample.bytes)
    await store.remove(sample.bundle)
    expect(await store.readPartialManifest(sample.bundle)).toBeUndefined()
  })
})
