import { randomBytes } from 'node:crypto'
import { cpSync } from 'node:fs'
import { cp, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { useAndClose } from '@instar/formats'
import { Level } from 'level'
import { expect, it, onTestFinished } from 'vitest'
import { copyDatabase, openVerifiedDatabase } from '../../src/level.js'
import { createStateDamagedError } from './database.js'

type PlainLevel = Level & { compactRange(from: string, to: string): Promise<void> }

const openPlain = (directory: string) => new Level(directory) as PlainLevel
const openRepaired = async (directory: string, make = () => openPlain(directory)) =>
  (await openVerifiedDatabase({ directory, damaged: createStateDamagedError, make })) as PlainLevel
const compactKey = (db: PlainLevel, key: string) => db.compactRange(key, key)
const readStart = async (db: PlainLevel) => ((await db.get('k')) as string | undefined)?.slice(0, 6)

async function createFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-level-repair-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  return folder
}

/**
 * Uses Level as Instar 0.6 did. The versions of the key `k` end in two tables of level 1. The first table begins with `a`, so compacting
 * that key moves only the newer versions down. Returns the snapshot that is still open.
 */
async function splitKey(db: PlainLevel, newest: string | undefined) {
  // The first two tables go to level 2, and the third to level 1.
  for (const keys of [['a'], ['y'], ['a', 'z']]) {
    for (const key of keys) await db.put(key, key)
    await compactKey(db, '~')
  }
  const snapshot = db.snapshot()
  for (let i = 0; i < 70; i++) await db.put('k', `older ${randomBytes(30_000).toString('base64')}`)
  await (newest === undefined ? db.del('k') : db.put('k', newest))
  await db.put('z', 'z')
  await compactKey(db, 'z')
  return snapshot
}

async function createDatabase(newest: string | undefined, state: 'split' | 'inverted', directory?: string) {
  directory ??= await createFolder()
  await useAndClose(openPlain(directory), async db => {
    await splitKey(db, newest)
    if (state === 'inverted') await compactKey(db, 'a')
    expect(await readStart(db)).toBe(state === 'inverted' ? 'older ' : newest)
  })
  return directory
}

it.each([
  ['newest', 'inverted'],
  [undefined, 'inverted'],
  ['newest', 'split'],
  [undefined, 'split']
] as const)('restores the version %s of a key whose versions are %s, for good', async (newest, state) => {
  await useAndClose(await openRepaired(await createDatabase(newest, state)), async db => {
    for (const key of ['~', 'a', 'z', 'y', 'k']) {
      expect(await readStart(db)).toBe(newest)
      await compactKey(db, key)
    }
    expect(await db.keys().all()).toEqual(newest === undefined ? ['a', 'y', 'z'] : ['a', 'k', 'y', 'z'])
  })
})

it.each(['log', 'table'])('keeps a later write to a misplaced key, which lies in a %s', async place => {
  const directory = await createDatabase(undefined, 'inverted')
  await useAndClose(openPlain(directory), async db => {
    await db.put('k', 'later')
    if (place === 'table') await compactKey(db, '~')
  })
  expect(await useAndClose(await openRepaired(directory), readStart)).toBe('later')
})

/** Returns a database that runs `work` right after it has opened. */
function interceptOpen(directory: string, work: (db: PlainLevel) => Promise<void>): PlainLevel {
  const db = openPlain(directory)
  db.hooks.postopen.add(() => work(db))
  return db
}

it('deletes a key again whose deletion a compaction has dropped, just before a kill', async () => {
  const directory = await createDatabase(undefined, 'split')
  const failToOpen = (): PlainLevel => interceptOpen(directory, () => Promise.reject(new Error('killed')))
  await expect(openRepaired(directory, failToOpen)).rejects.toThrow()
  await useAndClose(openPlain(directory), async db => {
    await compactKey(db, 'a')
    expect(await db.keys().all()).toContain('k')
  })
  expect(await useAndClose(await openRepaired(directory), readStart)).toBeUndefined()
})

it('never undoes a write that another process makes between the scan and the opening', async () => {
  const [directory, other] = [await createDatabase(undefined, 'inverted'), await createFolder()]
  await cp(directory, other, { recursive: true })
  await useAndClose(openPlain(other), db => db.put('k', 'later'))
  const replaceFiles = (): PlainLevel => {
    cpSync(other, directory, { recursive: true })
    return openPlain(directory)
  }
  await expect(openRepaired(directory, replaceFiles)).rejects.toMatchObject({ code: 'DataDirectoryInUse' })
  expect(await useAndClose(await openRepaired(directory), readStart)).toBe('later')
})

it('scans again after other code has opened the database', async () => {
  const directory = await createFolder()
  await (await openRepaired(directory)).close()
  await createDatabase('newest', 'inverted', directory)
  expect(await useAndClose(await openRepaired(directory), readStart)).toBe('newest')
})

it('scans neither a repaired database nor its copy, but scans the copy of any other', async () => {
  const [repaired, copies] = [await createFolder(), await createFolder()]
  // A key that is misplaced after the repair shows whether another scan happens.
  await useAndClose(await openRepaired(repaired), async db => {
    await splitKey(db, 'newest')
    await compactKey(db, 'a')
  })
  await copyDatabase(repaired, join(copies, 'repaired'))
  await copyDatabase(await createDatabase('newest', 'inverted'), join(copies, 'other'))
  const found = []
  for (const directory of [repaired, repaired, join(copies, 'repaired'), join(copies, 'other')])
    found.push(await useAndClose(await openRepaired(directory), readStart))
  expect(found).toEqual(['older ', 'older ', 'older ', 'newest'])
})

it('never writes through a link that has the name of its note', async () => {
  const [directory, target] = [await createDatabase(undefined, 'inverted'), join(await createFolder(), 'target')]
  await writeFile(target, 'untouched')
  await symlink(target, join(directory, 'REPAIR'))
  expect(await useAndClose(await openRepaired(directory), readStart)).toBeUndefined()
  expect(await readFile(target, 'utf8')).toBe('untouched')
})
