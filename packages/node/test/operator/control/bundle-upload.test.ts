import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  bundleChunkBytes,
  computeBundleId,
  encodeBundleManifest,
  sha256Hex,
  type BundleManifest
} from '@instar/formats'
import { BundleStore } from '@instar/network/store'
import { describe, expect, it, onTestFinished } from 'vitest'
import { BundleUploadHandler } from '../../../src/operator/control/bundle-upload.js'

const large = new Uint8Array(bundleChunkBytes + 10).map((_, i) => i % 251)
const small = new Uint8Array([1, 2, 3])
const fileOf = (path: string, bytes: Uint8Array) => ({
  path,
  bytes: bytes.byteLength,
  sha256: sha256Hex(bytes),
  chunks: [bytes.subarray(0, bundleChunkBytes), bytes.subarray(bundleChunkBytes)]
    .filter(each => each.byteLength > 0)
    .map(each => sha256Hex(each))
})
const manifest: BundleManifest = { format: 1, files: [fileOf('large.bin', large), fileOf('small.bin', small)] }
const id = computeBundleId(manifest)

async function emptyStore(): Promise<BundleStore> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-upload-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const store = new BundleStore({ directory })
  await store.start()
  return store
}

async function* inParts(bytes: Uint8Array, partBytes: number): AsyncGenerator<Uint8Array> {
  for (let i = 0; i < bytes.byteLength; i += partBytes) yield bytes.subarray(i, i + partBytes)
}

describe('uploading a bundle', () => {
  it('writes whole chunks even if files arrive in pieces of other sizes, and completes the bundle', async () => {
    const store = await emptyStore()
    const upload = new BundleUploadHandler(store)
    expect(await upload.bundle(id)).toEqual({ id, complete: false, missing: [] })
    expect((await upload.putManifest(id, encodeBundleManifest(manifest))).missing).toEqual(['large.bin', 'small.bin'])
    expect((await upload.putFile(id, 'large.bin', inParts(large, 100_001))).missing).toEqual(['small.bin'])
    expect(await upload.putFile(id, 'small.bin', inParts(small, 1))).toEqual({
      id,
      complete: true,
      missing: []
    })
    expect((await readFile(await store.modulePath({ bundle: id, entry: 'large.bin' }))).equals(large)).toBe(true)
    expect((await upload.putManifest(id, encodeBundleManifest(manifest))).complete).toBe(true)
  })

  it('asks for the damaged file of a stored bundle, so that an upload repairs it', async () => {
    const store = await emptyStore()
    const upload = new BundleUploadHandler(store)
    await upload.putManifest(id, encodeBundleManifest(manifest))
    await upload.putFiles(id, inParts(Buffer.concat([large, small]), 100_001))
    await writeFile(await store.modulePath({ bundle: id, entry: 'small.bin' }), 'bad')
    expect((await upload.bundle(id)).complete).toBe(false)
    expect((await upload.putManifest(id, encodeBundleManifest(manifest))).missing).toEqual(['small.bin'])
    expect((await upload.putFile(id, 'small.bin', inParts(small, 3))).complete).toBe(true)
  })

  it('begins anew if the cleaner has removed an interrupted upload', async () => {
    const store = await emptyStore()
    const upload = new BundleUploadHandler(store)
    await upload.putManifest(id, encodeBundleManifest(manifest))
    await upload.putFile(id, 'small.bin', inParts(small, 3))
    await store.remove(id)
    expect((await upload.putManifest(id, encodeBundleManifest(manifest))).missing).toEqual(['large.bin', 'small.bin'])
    expect((await upload.putFiles(id, inParts(Buffer.concat([large, small]), 100_001))).complete).toBe(true)
  })

  it.each([
    ['altered', small.map(byte => byte ^ 1), 'chunk 0 differs'],
    ['longer', new Uint8Array(4), 'longer'],
    ['shorter', new Uint8Array(0), 'shorter']
  ])('refuses a file that is %s', async (_name, bytes, flaw) => {
    const store = await emptyStore()
    const upload = new BundleUploadHandler(store)
    await upload.putManifest(id, encodeBundleManifest(manifest))
    const refused = upload.putFile(id, 'small.bin', inParts(bytes, 100))
    await expect(refused).rejects.toMatchObject({
      code: 'BundleInvalid',
      message: expect.stringContaining(flaw) as string
    })
    expect((await upload.bundle(id)).missing).toContain('small.bin')
  })

  it.each([
    [
      'another manifest',
      async (upload: BundleUploadHandler) => upload.putManifest('0'.repeat(64), encodeBundleManifest(manifest))
    ],
    [
      'a file before its manifest',
      async (upload: BundleUploadHandler) => upload.putFile(id, 'small.bin', inParts(small, 3))
    ],
    [
      'a file that the manifest does not name',
      async (upload: BundleUploadHandler) => {
        await upload.putManifest(id, encodeBundleManifest(manifest))
        return upload.putFile(id, '../small.bin', inParts(small, 3))
      }
    ]
  ])('refuses %s', async (_name, attempt) => {
    await expect(attempt(new BundleUploadHandler(await emptyStore()))).rejects.toMatchObject({ code: 'BundleInvalid' })
  })
})
