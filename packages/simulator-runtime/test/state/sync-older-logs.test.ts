import { mkdtemp, open, rm, writeFile, type FileHandle } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, it, onTestFinished, vi } from 'vitest'
import { Layer } from '../../src/state/layer.js'
import { Store } from '../../src/state/store.js'

it('a durable commit also syncs a log that LevelDB has left behind unsynced', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'instar-logs-'))
  const db = new Level<Buffer, Buffer>(directory, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
  onTestFinished(() => db.close().then(() => rm(directory, { recursive: true })))
  await db.open()
  const store = new Store(db, { sync: false, onBroken: () => undefined })
  const layer = new Layer()
  layer.entries.set('key', Buffer.from('value'))
  const handle = await open(directory)
  const sync = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, 'sync')
  onTestFinished(() => sync.mockRestore())
  await handle.close()

  await store.commitDurably(layer)
  expect(sync).not.toHaveBeenCalled()
  // A real old log exists only for the moment in which LevelDB writes its table.
  await writeFile(join(directory, '000001.log'), '')
  await store.tryCommit(layer)
  expect(sync).not.toHaveBeenCalled()
  await store.commitDurably(layer)
  expect(sync).toHaveBeenCalledTimes(2)
})
