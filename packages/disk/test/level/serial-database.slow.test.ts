import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { useAndClose } from '@instar/formats'
import * as fc from 'fast-check'
import { expect, it, onTestFinished, vi } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import { type LevelIterator, type LevelOperation, type LevelSnapshot, SerialDatabase } from '../../src/level.js'
import { openDatabase } from './database.js'

async function open(oldValueBytesMax?: number) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-level-serial-'))
  const level = await openDatabase(directory)
  const db = new SerialDatabase(level, oldValueBytesMax)
  onTestFinished(() => db.close().then(() => rm(directory, { recursive: true })))
  return { db, level, directory }
}

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1')
const put = (key: string, value: string): LevelOperation => ({ type: 'put', key: bytes(key), value: bytes(value) })
const compactAll = (db: SerialDatabase) => db.compactRange(Buffer.of(0), Buffer.of(0xff))
const read = (db: SerialDatabase, key: string, snapshot: LevelSnapshot) =>
  db.getSync(bytes(key), { snapshot })?.toString()

function readAll(iterator: LevelIterator, count = 100, between?: () => Promise<void>): Promise<string[][]> {
  return useAndClose(iterator, async () => {
    const found: string[][] = []
    for (let page; (page = await iterator.nextv(count)).length > 0; await between?.()) {
      expect(page.length).toBeLessThanOrEqual(count)
      found.push(...page.map(entry => entry.map(each => each.toString('latin1'))))
    }
    return found
  })
}

it('an iterator keeps its moment through a compaction, which keeps no old version for it', async () => {
  const { db } = await open()
  await db.batch([put('a', 'old'), put('b', 'old')])
  await compactAll(db)
  const iterator = db.iterator({})
  for (let i = 0; i < 100; i++) await db.batch([put('a', crypto.randomUUID()), { type: 'del', key: bytes('b') }])
  await compactAll(db)
  expect(await db.approximateSize(bytes('a'), bytes('z'))).toBeLessThan(500)
  expect(await readAll(iterator)).toEqual([
    ['a', 'old'],
    ['b', 'old']
  ])
})

it('a compaction keeps no old version for an open snapshot, even beside other writes', async () => {
  const { db } = await open()
  await db.batch([put('a', 'old')])
  const snapshot = db.snapshot()
  const rewrite = () => db.batch(Array.from({ length: 100 }, () => put('a', crypto.randomUUID())))
  await Promise.all([rewrite(), compactAll(db), rewrite(), rewrite()])
  await compactAll(db)
  expect(await db.approximateSize(bytes('a'), bytes('z'))).toBeLessThan(500)
  expect(read(db, 'a', snapshot)).toBe('old')
})

it('a write waits until a compaction has started its new log, but not until it ends', async () => {
  const { db, level, directory } = await open()
  const native = level as typeof level & Pick<SerialDatabase, 'compactRange'>
  const [compact, end] = [native.compactRange.bind(level), Promise.withResolvers<undefined>()]
  const listLogs = async () => (await readdir(directory)).filter(name => name.endsWith('.log'))
  const [oldLog] = await listLogs()
  const batch = vi.spyOn(level, 'batch')
  native.compactRange = async (from, to) => {
    for (let i = 0; i < 50; i++) expect(await listLogs()).toEqual([oldLog])
    expect(batch).not.toHaveBeenCalled()
    await compact(from, to)
    await end.promise
  }
  await Promise.all([compactAll(db), db.batch([put('a', '1')]).then(() => end.resolve(undefined))])
})

it('saves nothing for a snapshot that closes before its second write', async () => {
  const { db, level } = await open()
  const getSync = vi.spyOn(level, 'getSync')
  for (let i = 0; i < 3; i++) {
    const snapshot = db.snapshot()
    await db.batch([put('a', String(i))])
    snapshot.close()
  }
  expect(getSync).not.toHaveBeenCalled()
})

it('lets only the oldest snapshot expire, and keeps one old value for a key that changes often', async () => {
  const { db } = await open(3000)
  const large = 'x'.repeat(1000)
  await db.batch(['a', 'b', 'c', 'd'].map(key => put(key, large)))
  const oldest = db.snapshot()
  for (let i = 0; i < 20; i++) {
    const short = db.snapshot()
    for (const value of [large, large]) await db.batch([put('a', value)])
    short.close()
  }
  expect(read(db, 'a', oldest)).toBe(large)
  const [iterator, newer] = [db.iterator({ snapshot: oldest }), db.snapshot()]
  for (const key of ['b', 'c', 'd']) await db.batch([put(key, 'new')])
  expect(() => read(db, 'a', oldest)).toThrow(expect.objectContaining({ code: 'Busy' }))
  await expect(readAll(iterator)).rejects.toMatchObject({ code: 'Busy' })
  expect(['b', 'c', 'd'].map(key => read(db, key, newer))).toEqual([large, large, large])
})

it('fails the snapshot, and not the write, if an old value cannot be read', async () => {
  const { db, level } = await open()
  const snapshot = db.snapshot()
  await db.batch([put('a', '1')])
  vi.spyOn(level, 'getSync').mockThrowOnce(new Error('Input/output error'))
  await db.batch([put('a', '2')])
  expect(() => read(db, 'a', snapshot)).toThrow(expect.objectContaining({ code: 'Busy' }))
})

it('holds background work back only for the old values that it has caused', async () => {
  const { db } = await open()
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
  const fill = () => db.batch(keys.map(key => put(key, 'x'.repeat(1_100_000))))
  await fill()
  const oldest = db.snapshot()
  await fill()
  await db.batch([put('a', '1')])
  expect(db.isBackgroundAheadOfReaders).toBe(false)
  const newer = db.snapshot()
  let chunks = 0
  while (!db.isBackgroundAheadOfReaders && (await db.clearChunk({ gte: bytes('k') }))) chunks++
  expect(chunks).toBe(17)
  newer.close()
  expect(db.isBackgroundAheadOfReaders).toBe(false)
  oldest.close()
})

const key = fc.nat(150).map(n => String.fromCharCode(0x70 + (n >> 1)) + (n % 2 === 0 ? '' : '\0'))
const range = fc.record(
  { gt: key, gte: key, lt: key, lte: key, reverse: fc.boolean(), limit: fc.integer({ min: -1, max: 50 }) },
  { requiredKeys: [] }
)
const step = fc.record({
  writes: fc.array(fc.tuple(key, fc.boolean()), { minLength: 1, maxLength: 80, size: 'max' }),
  takes: fc.constantFrom('none', 'before', 'during'),
  closes: fc.option(fc.nat(), { freq: 2 }),
  check: fc.record({ which: fc.nat(), range, count: fc.integer({ min: 1, max: 60 }) })
})

function select(model: ReadonlyMap<string, string>, given: typeof range extends fc.Arbitrary<infer T> ? T : never) {
  const { gt = '', gte, lt = '\xff', lte, reverse = false, limit = -1 } = given
  const isInside = (k: string) => (gte === undefined ? k > gt : k >= gte) && (lte === undefined ? k < lt : k <= lte)
  const entries = [...model].filter(([k]) => isInside(k)).sort(([a], [b]) => (a < b !== reverse ? -1 : 1))
  return entries.slice(0, limit < 0 ? Infinity : limit)
}

it('each snapshot shows its own moment, whatever is written and closed meanwhile', async () => {
  const { db } = await open()
  const model = new Map<string, string>()
  let writeCount = 0
  const write = (writes: ReadonlyArray<readonly [string, boolean]>): Promise<void> => {
    const value = String(writeCount++)
    for (const [k, isPut] of writes)
      if (isPut) model.set(k, value)
      else model.delete(k)
    return db.batch(writes.map(([k, isPut]) => (isPut ? put(k, value) : { type: 'del', key: bytes(k) })))
  }
  const property = fc.property(fc.array(step, { maxLength: 12, size: 'max' }), async steps => {
    const taken: Array<{ snapshot: LevelSnapshot; then: ReadonlyMap<string, string> }> = []
    for (const { writes, takes, closes, check } of steps) {
      const then = new Map(model)
      if (takes === 'before') taken.push({ snapshot: db.snapshot(), then })
      const written = write(writes)
      if (takes === 'during') taken.push({ snapshot: db.snapshot(), then })
      if (closes !== null) taken.splice(closes % (taken.length + 1), 1)[0]?.snapshot.close()
      const chosen = taken[check.which % taken.length]
      if (chosen !== undefined) {
        const { snapshot } = chosen
        expect(writes.map(([k]) => read(db, k, snapshot))).toEqual(writes.map(([k]) => chosen.then.get(k)))
        const given = Object.entries(check.range).map(
          ([name, each]) => [name, typeof each === 'string' ? bytes(each) : each] as const
        )
        const iterator = db.iterator({ ...Object.fromEntries(given), snapshot })
        const flipKeys = () => write(writes.slice(0, 5).map(([k]) => [k, !model.has(k)]))
        expect(await readAll(iterator, check.count, flipKeys)).toEqual(select(chosen.then, check.range))
      }
      await written
    }
    for (const { snapshot } of taken) snapshot.close()
  })
  await fc.assert(property, { numRuns: propertyRuns(60), endOnFailure: true })
})
