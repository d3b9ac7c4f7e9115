import { mkdtemp, open, rm, writeFile, type FileHandle } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { openStateDatabase } from '../../src/state/database.js'
import { WriteLayer } from '../../src/state/write-layer.js'
import { StateStore, writeBatchSynced } from '../../src/state/store.js'

async function openStore(options: { sync: boolean }) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-logs-'))
  const db = await openStateDatabase(directory)
  onTestFinished(() => db.close().then(() => rm(directory, { recursive: true })))
  const store = new StateStore(db, { ...options, onBroken: () => undefined })
  const layer = new WriteLayer()
  layer.entries.set('key', Buffer.from('value'))
  const handle = await open(directory)
  const sync = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, 'sync')
  onTestFinished(() => sync.mockRestore())
  await handle.close()
  return { directory, store, layer, sync }
}

it('a durable commit also syncs a log that LevelDB has left behind unsynced', async () => {
  const { directory, store, layer, sync } = await openStore({ sync: false })
  await store.commitDurably(layer)
  expect(sync).not.toHaveBeenCalled()
  // A real old log exists only for the moment in which LevelDB writes its table.
  await writeFile(join(directory, '000001.log'), '')
  await store.tryCommit(layer)
  expect(sync).not.toHaveBeenCalled()
  await store.commitDurably(layer)
  expect(sync).toHaveBeenCalledTimes(2)
})

it('with durability disk, a write during or after the deletion of an old state syncs the older log', async () => {
  const { directory, store, layer, sync } = await openStore({ sync: true })
  await writeFile(join(directory, '000001.log'), '')
  await store.runBackgroundWrite(() => store.db.clearChunk({}).then(() => store.tryCommit(layer)))
  expect(sync).toHaveBeenCalledTimes(2)
  await store.tryCommit(layer)
  expect(sync).toHaveBeenCalledTimes(4)
  await store.tryCommit(layer)
  expect(sync, 'later commits cost nothing extra').toHaveBeenCalledTimes(4)
  await writeBatchSynced(store.db, layer)
  expect(sync).toHaveBeenCalledTimes(6)
})
