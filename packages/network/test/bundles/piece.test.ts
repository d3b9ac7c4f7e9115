import { hash } from 'node:crypto'
import { expect, it } from 'vitest'
import { hashBundleBytes } from '../../src/bundles/bundle-folder.js'
import {
  chooseHashLog,
  chunkNumbersSchema,
  compressZstd,
  decodePiece,
  decompressPieceIntoChunks,
  encodeChunkRuns
} from '../../src/bundles/piece.js'

it('reads the chunk numbers that it has written as runs', () => {
  expect(chunkNumbersSchema.parse(encodeChunkRuns([0, 1, 5, 9, 10]))).toEqual([0, 1, 5, 9, 10])
})

it.each([20_000, 131_072, 200_000, 1_000_000])(
  'makes a small delta of %i bytes with a small hash table',
  async bytes => {
    const old = hash('shake128', '', { outputLength: bytes, outputEncoding: 'buffer' })
    const changed = Buffer.concat([Buffer.from('new'), old.subarray(3)])
    expect(2 ** chooseHashLog(bytes, bytes, false)).toBeLessThan(bytes)
    for (const isQuick of [false, true])
      expect((await compressZstd(changed, old, isQuick)).byteLength).toBeLessThan(bytes / 100)
  }
)

it.each(['[[0,1000000000]]', '[[-1000000000,1000000000]]', '[]', '[[0,0]]', '[7]'])(
  'refuses a piece with the chunks %s',
  runs => {
    expect(decodePiece(Buffer.from(`{"chunks":${runs}}\n`))).toBeUndefined()
  }
)

it('unpacks no more than the signed size, even if the signed bytes are right', async () => {
  const target = { chunks: [{ path: 'a', chunk: 0, offset: 0, bytes: 10, sha256: hashBundleBytes(Buffer.alloc(10)) }] }
  const unpack = async (bytes: number) =>
    decompressPieceIntoChunks({ chunks: [0], frame: await compressZstd(Buffer.alloc(bytes)) }, target)
  expect((await unpack(10))?.size).toBe(1)
  for (const bytes of [9, 11, 30_000_000]) expect(await unpack(bytes)).toBeUndefined()
})
