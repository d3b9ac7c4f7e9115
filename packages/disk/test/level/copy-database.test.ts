import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { useAndClose } from '@instar/core'
import { expect, it, onTestFinished } from 'vitest'
import { copyDatabase, TableVerifier } from '../../src/level.js'
import { openDatabase } from './database.js'

it('a copy of a busy database has all earlier writes, and no later write without those before it', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-level-copy-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await useAndClose(await openDatabase(join(folder, 'live')), async db => {
    let count = 0
    const write = async (): Promise<void> => {
      for (let i = 0; i < 30; i++) await db.put(Buffer.of(count++), Buffer.alloc(100_000))
    }
    for (let round = 0; round < 8; round++) {
      const [to, before] = [join(folder, `copy-${round}`), count]
      await Promise.all([write(), copyDatabase(db.location, to)])
      const keys = await useAndClose(await openDatabase(to, { tables: new TableVerifier() }), copy => copy.keys().all())
      expect(keys.length).toBeGreaterThanOrEqual(before)
      expect(keys.map(key => key[0])).toEqual([...keys.keys()])
    }
  })
})
