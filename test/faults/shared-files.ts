// This test cuts the power of a bundle store whose releases share files. The releases are large enough to trigger two code paths: the sync
// of the whole file system, and the early sync during a download.

import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { encodeBundleManifest } from '@instar/formats'
import { BundleStore, hashBundleBytes } from '@instar/network/store'
import { describe, expect, it, onTestFinished } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { mountLoopDisk } from './loop-disk.js'

function createRelease(contents: readonly Buffer[]): [Uint8Array, Map<string, Buffer>] {
  const named = new Map(contents.map((bytes, i) => [`${1000 + (i >> 4)}/${1000 + i}`, bytes]))
  const files = [...named].map(([path, bytes]) => ({
    path,
    bytes: bytes.length,
    sha256: hashBundleBytes(bytes),
    chunks: [hashBundleBytes(bytes)]
  }))
  return [encodeBundleManifest({ format: 2, files }), named]
}

/** Declares the power-cut test for releases that share files. */
export function describeSharedFiles(): void {
  describe('releases that share files', needs('root', 'e2fsprogs', 'loop devices'), () => {
    it('are whole after a power cut during a download, at its end, and after the removal of the older one', async () => {
      const folder = await mkdtemp(join(tmpdir(), 'instar-shared-files-'))
      const disk = await mountLoopDisk(join(folder, 'image'), join(folder, 'disk'), 96)
      onTestFinished(() => disk.unmount().then(() => rm(folder, { recursive: true, force: true })))
      const restart = async (): Promise<BundleStore> => {
        await disk.prepareCut()()
        await disk.mountAgain()
        const store = new BundleStore({ directory: join(folder, 'disk') })
        await store.start()
        return store
      }
      const contents = Array.from({ length: 300 }, () => randomBytes(60_000))
      const next = createRelease(contents.map((bytes, i) => (i % 30 === 0 ? randomBytes(100) : bytes)))
      const oldId = await (await restart()).put(...createRelease(contents))

      let store = await restart()
      await store.programFolder(oldId, 'readOnly')
      expect((await store.openPartial(next[0])).listMissingFiles()).toHaveLength(10)
      store = await restart()
      expect(store.list()).toEqual([oldId])
      await store.programFolder(oldId, 'readOnly')

      const nextId = await store.put(...next)
      store = await restart()
      for (const id of [oldId, nextId]) await store.programFolder(id, 'readOnly')
      await store.remove(oldId)
      await expect((await restart()).programFolder(nextId, 'readOnly')).resolves.toContain(nextId)
    })
  })
}
