import { cp, mkdtemp, open, readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { InstarError } from '@instar/formats'
import * as fc from 'fast-check'
import { Level } from 'level'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createStateDamagedError, flushLogToTable, openDatabase } from './database.js'
import { TableVerifier, verifyLevelTable } from '../../src/level/table.js'
import { propertyRuns } from '../../../../test/property-budget.js'

let folder: string
/** The directory of a database with several tables and a log. Tests work on copies of it. */
let written: string
let files: readonly string[]
let answers: string

const lookAt = (directory: string, tables = new TableVerifier()) =>
  tables.verify({ directory, damaged: createStateDamagedError })
const tablesIn = async (directory: string): Promise<readonly string[]> =>
  (await readdir(directory)).filter(name => name.endsWith('.ldb')).map(name => join(directory, name))

async function answersOf(directory: string): Promise<string> {
  const db = await openDatabase(directory, { tables: new TableVerifier() })
  try {
    const entries = await db.iterator().all()
    return entries.map(([key, value]) => `${key.toString('hex')} ${value.toString('base64')}`).join('\n')
  } finally {
    await db.close()
  }
}

async function flip(path: string, at: number, bit: number): Promise<void> {
  const bytes = await readFile(path)
  bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << bit), at)
  await writeFile(path, bytes)
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-level-table-'))
  const alive = join(folder, 'alive')
  const db = new Level<Buffer, Buffer>(alive, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
  await db.open()
  for (let part = 0; part < 4; part++) {
    for (let i = 0; i < 150; i++) {
      const key = Buffer.from(`space ${i % 3} key ${String((i * 7 + part) % 200)}`)
      // Some values can be compressed well and some cannot. Some need several blocks.
      const value = Buffer.alloc(i % 50 === 0 ? 9_000 : 80 + i, i % 2 === 0 ? `${part} of ${i} ` : undefined)
      if (i % 2 === 1) for (let at = 0; at < value.length; at++) value[at] = (at * 31 + i * 17 + part * at * at) & 255
      await (i % 11 === 0 ? db.del(key) : db.put(key, value))
    }
    if (part < 3) await flushLogToTable(db)
  }
  written = join(folder, 'written')
  await cp(alive, written, { recursive: true })
  await db.close()
  await rm(join(written, 'LOCK'), { force: true })
  files = (await readdir(written)).sort()
  const copy = join(folder, 'first')
  await cp(written, copy, { recursive: true })
  answers = await answersOf(copy)
})
afterAll(() => rm(folder, { recursive: true, force: true }))

describe('a state', () => {
  it('with one changed bit in any file is refused or gives the same answers', async () => {
    expect(files.map(name => name.replace(/\d+/, ''))).toEqual(
      expect.arrayContaining(['.ldb', '.log', 'CURRENT', 'MANIFEST-'])
    )
    const sizes = new Map<string, number>()
    for (const name of files) sizes.set(name, (await stat(join(written, name))).size)
    const copy = join(folder, 'copy')
    const freshCopy = async (): Promise<void> => {
      await rm(copy, { recursive: true, force: true })
      await cp(written, copy, { recursive: true })
    }
    await freshCopy()
    const tried = { noticed: 0, harmless: new Set<string>() }
    const place = fc
      .constantFrom(...files.filter(name => sizes.get(name) !== 0))
      .chain(name => fc.record({ name: fc.constant(name), at: fc.nat((sizes.get(name) ?? 1) - 1), bit: fc.nat(7) }))
    await fc.assert(
      fc.property(place, async ({ name, at, bit }) => {
        await flip(join(copy, name), at, bit)
        try {
          expect(await answersOf(copy)).toBe(answers)
          tried.harmless.add(name.replace(/\d+/, ''))
          await freshCopy()
        } catch (error) {
          if (!(error instanceof InstarError)) throw error
          expect(error.code).toBe('StateDamaged')
          expect(error.message).toContain(join(copy, name))
          tried.noticed++
          // A failed open must not modify the database, so flipping the bit back makes the database valid again.
          await flip(join(copy, name), at, bit)
        }
      }),
      { numRuns: propertyRuns(60) }
    )
    expect(tried.noticed).toBeGreaterThan(30)
    // Some damage is harmless: LevelDB never reads its file LOG, and other files contain unused bytes.
    expect([...tried.harmless].filter(name => !['LOG', 'LOG.old', '.log', 'MANIFEST-'].includes(name))).toEqual([])
  })

  it('with a truncated or missing table is refused', async () => {
    for (const spoil of [
      async (path: string) => await open(path, 'r+').then(file => file.truncate(100).then(() => file.close())),
      (path: string) => rm(path)
    ]) {
      const copy = join(folder, 'spoilt')
      await rm(copy, { recursive: true, force: true })
      await cp(written, copy, { recursive: true })
      const [path = ''] = await tablesIn(copy)
      await spoil(path)
      await expect(openDatabase(copy, { tables: new TableVerifier() })).rejects.toMatchObject({
        code: 'StateDamaged',
        detail: { path }
      })
    }
  })

  it('is checked once, and later only its new tables', async () => {
    const copy = join(folder, 'once')
    await cp(written, copy, { recursive: true })
    const tables = new TableVerifier()
    const first = await lookAt(copy, tables)
    expect(first.tables).toBe((await tablesIn(copy)).length)
    expect(await lookAt(copy, tables)).toEqual({ tables: 0, bytes: 0 })

    const db = await openDatabase(copy)
    await db.put(Buffer.from('new'), Buffer.alloc(100, 1))
    await flushLogToTable(db)
    // Another process has the database open and continues to write.
    const more = await lookAt(copy, tables)
    expect(more.tables).toBeGreaterThan(0)
    expect(more.bytes).toBeLessThan(first.bytes * 2)
    await db.close()

    // A file with a new modification time is checked again.
    const [path = ''] = await tablesIn(copy)
    await utimes(path, 1, 1)
    expect(await lookAt(copy, tables)).toMatchObject({ tables: 1 })
  })

  it('that does not exist has no tables', async () => {
    expect(await lookAt(join(folder, 'missing'))).toEqual({ tables: 0, bytes: 0 })
  })
})

describe('a table', () => {
  it('is reported as damaged wherever one bit has changed', async () => {
    for (const path of await tablesIn(written)) {
      const bytes = await readFile(path)
      expect(verifyLevelTable(bytes)).toBeUndefined()
      const step = Math.max(1, Math.floor(bytes.length / propertyRuns(700)))
      // Test every byte of the footer, because it has no checksum.
      const places = new Set(Array.from({ length: 48 }, (_, i) => bytes.length - 1 - i))
      for (let at = 0; at < bytes.length; at += step) places.add(at)
      for (const at of places) {
        bytes[at]! ^= 1 << (at % 8)
        expect(verifyLevelTable(bytes), `byte ${at} of ${path}`).toBeDefined()
        bytes[at]! ^= 1 << (at % 8)
      }
      for (const length of [0, 47, 48, 1000]) expect(verifyLevelTable(bytes.subarray(0, length))).toBeDefined()
    }
  })
})
