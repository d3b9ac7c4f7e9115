import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { bundleChunkBytes, encodeBundleManifest } from '@instar/formats'
import { expect, it, onTestFinished } from 'vitest'
import { hashBundleBytes } from '../../src/bundles/bundle-folder.js'
import { BundleStore } from '../../src/bundles/bundle-store.js'
import { decodePiece, decompressPieceIntoChunks } from '../../src/bundles/piece.js'

const randomChunks = (count: number): Buffer[] => Array.from({ length: count }, () => randomBytes(bundleChunkBytes))

/** Makes and applies the deltas between two versions of a file. Returns their size, and how many chunks they yield. */
async function deltasBetween(old: Buffer[], next: Buffer[]) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-deltas-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const store = new BundleStore({ directory })
  await store.start()
  const put = async (chunks: Buffer[]) => {
    const bytes = Buffer.concat(chunks)
    const files = [
      { path: 'app', bytes: bytes.length, sha256: hashBundleBytes(bytes), chunks: chunks.map(hashBundleBytes) }
    ]
    return (await store.findServableBundle(
      await store.put(encodeBundleManifest({ format: 2, files }), new Map([['app', bytes]]))
    ))!
  }
  const [base, target] = [await put(old), await put(next)]
  const bytes = await store.createDeltas(target.bundle, base.bundle, new AbortController().signal)
  let chunks = 0
  for (const delta of await target.deltas.list())
    chunks += (await decompressPieceIntoChunks(
      decodePiece((await target.deltas.read(delta.chunks[0]!))!)!,
      target,
      base
    ))!.size
  return { bytes, chunks }
}

it('covers a file whose changes are too large for one piece', async () => {
  const old = randomChunks(18)
  const half = bundleChunkBytes / 2
  const { bytes, chunks } = await deltasBetween(
    old,
    old.map(each => Buffer.concat([randomBytes(half), each.subarray(0, half)]))
  )
  expect(chunks).toBe(18)
  expect(bytes).toBeLessThan(1.2 * 18 * half)
})

it('finds content that has moved by three megabytes', async () => {
  const [moved, rest] = [randomChunks(12), randomChunks(12)]
  const { bytes, chunks } = await deltasBetween([...moved, ...rest], [...rest, ...moved])
  expect(chunks).toBe(24)
  expect(bytes).toBeLessThan(bundleChunkBytes)
})

it('makes no delta between unrelated files', async () => {
  expect(await deltasBetween(randomChunks(10), randomChunks(10))).toEqual({ bytes: 0, chunks: 0 })
})
