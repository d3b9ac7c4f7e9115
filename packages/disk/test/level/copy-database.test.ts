import { lstat, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { useAndClose } from '@instar/formats'
import { Level } from 'level'
import { expect, it, onTestFinished } from 'vitest'
import { copyDatabase, shareDatabase, TableVerifier } from '../../src/level.js'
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

it('a shared copy reaches the tables only through symbolic links, and never touches a table that is being written', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-level-copy-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const [live, copy, tables] = [join(folder, 'live'), join(folder, 'copy'), join(folder, 'tables')]
  // LevelDB turns its log into a table whenever it opens the database.
  for (const key of [1, 2]) await useAndClose(await openDatabase(live), db => db.put(Buffer.of(key), Buffer.of(key)))
  const listTables = async (path: string) => (await readdir(path)).filter(name => name.endsWith('.ldb'))
  const finished = await listTables(live)
  const last = Math.max(...(await readdir(live)).map(name => parseInt(name) || 0))
  const unfinished = [1, 2, 3, 4].map(i => join(live, `${String(last + i).padStart(6, '0')}.ldb`))
  for (const path of unfinished) await writeFile(path, 'half a table')

  await shareDatabase(live, copy, tables)
  expect(await listTables(copy)).toEqual(finished)
  for (const name of finished) {
    expect((await lstat(join(copy, name))).isSymbolicLink()).toBe(true)
    expect((await lstat(join(tables, name))).ino).toBe((await lstat(join(live, name))).ino)
  }
  expect(await useAndClose(new Level(copy), db => db.keys().all())).toHaveLength(2)
  for (const path of unfinished) expect(await readFile(path, 'utf8')).toBe('half a table')
})
