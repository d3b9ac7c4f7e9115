import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { computeBundleId, encodeBundleManifest, sha256Hex } from '@instar/formats'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { readGenesisSeed, writeGenesisSeed, type GenesisSeed } from '../../src/storage/genesis-seed.js'

let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-seed-'))
})
afterEach(async () => rm(directory, { recursive: true }))

const file = Buffer.from('export default 1')
const sha256 = sha256Hex(file)
const manifest = {
  format: 1 as const,
  files: [{ path: 'lib/a.mjs', bytes: file.byteLength, sha256, chunks: [sha256] }]
}
const seed: GenesisSeed = {
  network: 'a'.repeat(64),
  name: 'first',
  documents: ['root', 'targets', 'snapshot', 'timestamp'].map(text => Buffer.from(text)),
  descriptor: Buffer.from('descriptor'),
  bundles: [
    {
      id: computeBundleId(manifest),
      manifest: Buffer.from(encodeBundleManifest(manifest)),
      files: new Map([['lib/a.mjs', file]])
    }
  ],
  certificates: new Map([['IntSet', Buffer.from('certificate')]])
}

it('reads what was written', async () => {
  expect(await readGenesisSeed(directory)).toBeUndefined()
  await writeGenesisSeed(directory, seed)
  expect(await readGenesisSeed(directory)).toEqual(seed)
})

it('names a damaged folder and says how to repair it', async () => {
  await writeGenesisSeed(directory, seed)
  await writeFile(join(directory, 'genesis', 'genesis.json'), '{"format":1')
  await expect(readGenesisSeed(directory)).rejects.toMatchObject({
    code: 'DataDirectoryDamaged',
    message: expect.stringContaining('network create') as string
  })
})
