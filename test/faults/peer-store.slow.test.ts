// The disk of a peer's own database fails for a while. The database must continue without a restart, and keep all that it acknowledges.

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { sha256Hex, useAndClose } from '@instar/formats'
import { PeerDatabase } from '@instar/network/store'
import { expect, it, onTestFinished } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { mountSmallDisk } from '../fixtures/small-disk.js'

/** Returns one trust document that is larger than a page of the disk, so that a full disk cuts its write in two. */
function trustOf(version: number) {
  const bytes = new Uint8Array(10_000).fill(version)
  return { documents: [{ hash: sha256Hex(bytes), role: 'targets', version, bytes }], version, chainId: 'id' }
}

it('the trust documents that are stored after a full disk are there at the next start', needs('root'), async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-store-'))
  const disk = await mountSmallDisk(folder, 8)
  onTestFinished(() => disk.unmount().then(() => rm(folder, { recursive: true })))
  const path = join(folder, 'store')

  await useAndClose(await PeerDatabase.open(path), async store => {
    await store.writeTrust(trustOf(1))
    await disk.fill()
    await expect(store.writeTrust(trustOf(2))).rejects.toMatchObject({ code: 'DiskFull' })
    await expect(store.writeValue('key', Uint8Array.of(1))).rejects.toMatchObject({ code: 'DiskFull' })
    // The database stays open while the disk is full, so it can be read, and no second peer can take its lock.
    expect(await store.readTrust()).toMatchObject(trustOf(1))
    await expect(PeerDatabase.open(path)).rejects.toMatchObject({ cause: { code: 'LEVEL_LOCKED' } })
    await disk.free()
    for (let version = 2; version <= 10; version++) await store.writeTrust(trustOf(version))
  })

  expect(await useAndClose(await PeerDatabase.open(path), store => store.readTrust())).toEqual({
    ...trustOf(10),
    set: 10
  })
})
