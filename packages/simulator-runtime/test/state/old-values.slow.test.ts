// LevelDB 1.20 brings old values back if a snapshot is open during a compaction. These tests use real tables and real compactions.

import { createHash } from 'node:crypto'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import * as z from 'zod'
import { createSeededRandom } from '../../src/call/context.js'
import { DeadlineScheduler, type DeadlineHandle } from '../../src/deadlines.js'
import { change, collection, defineUpgrade, type CollectionsOf, type StateView } from '../../src/index.js'
import { openStateDatabase, type StateDatabase } from '../../src/state/database.js'
import { defineStore, startStore } from '../fixtures/collections.js'

/** Lets queries wait for any time, so that no result depends on the machine's speed. */
class NoDeadlines extends DeadlineScheduler {
  override add(): DeadlineHandle {
    return { cancel: () => undefined }
  }
}

const start: typeof startStore = (versions, overrides) =>
  startStore(versions, { deadlines: new NoDeadlines(() => 0), ...overrides })
const plain = defineStore()
type Store = Awaited<ReturnType<typeof startStore>>
type Revisions = ReadonlyMap<string, number>

/** Returns text that LevelDB cannot compress. */
const createText = (seed: string, length: number): string =>
  createHash('shake128', { outputLength: (length * 3) / 4 })
    .update(seed)
    .digest('base64')
const documentsOf = (state: StateView) => state.sublevel<string, { revision: number; text: string }>('documents')

/** Begins a query. The returned function lets the query run `work`, and returns its result. */
async function beginQuery<T>(
  { read }: Store,
  work: (state: StateView, collections: CollectionsOf<typeof newNotes>) => Promise<T>
): Promise<() => Promise<T>> {
  const [begun, resumed] = [Promise.withResolvers<undefined>(), Promise.withResolvers<undefined>()]
  const result = read(v2, async (collections, state) => {
    begun.resolve(undefined)
    await resumed.promise
    return work(state, collections)
  })
  await Promise.race([begun.promise, result])
  return () => {
    resumed.resolve(undefined)
    return result
  }
}

/** Lists the documents for which `get`, or an iterator over one part of the keys, disagrees with the model. */
async function findDifferences(state: StateView, ids: readonly string[], model: Revisions, prefix: string) {
  const documents = documentsOf(state)
  const iterated = new Map<string, number>()
  for await (const [id, { revision }] of documents.iterator({ gte: prefix, lt: `${prefix}~` }))
    iterated.set(id, revision)
  const differences = []
  for (const id of ids) {
    const [expected, got] = [model.get(id), (await documents.get(id))?.revision]
    if (got !== expected || (id.startsWith(prefix) && iterated.get(id) !== expected))
      differences.push({ id, expected, got, iterated: iterated.get(id) })
  }
  return differences
}

it('get and iterators agree with a model, while slow queries span compactions', async () => {
  const random = createSeededRandom(((fc.readConfigureGlobal().seed ?? Date.now()) >>> 0) / 2 ** 32)
  const drawDigit = (): string => Math.floor(random() * 16).toString(16)
  const store = await start([plain])
  const [model, ids] = [new Map<string, number>(), new Array<string>()]
  const beginCheck = () => {
    const [then, prefix] = [new Map(model), drawDigit()]
    return beginQuery(store, state => findDifferences(state, ids, then, prefix))
  }
  const slow: Array<() => Promise<unknown>> = []
  for (let round = 0; round < 40; round++) {
    slow.push(await beginCheck())
    const added = Array.from({ length: 25 }, () => Array.from({ length: 8 }, drawDigit).join(''))
    const older = ids.filter(() => random() < 5 / ids.length)
    ids.push(...added)
    for (let edit = 1; edit <= 5; edit++) {
      await store.write(plain, async (_, state) => {
        for (const id of [...added, ...older]) {
          const revision = round * 5 + edit
          if (random() < 0.15) model.delete(id)
          else model.set(id, revision)
          const text = createText(`${id} ${revision}`, 40_000)
          await (model.has(id) ? documentsOf(state).put(id, { revision, text }) : documentsOf(state).del(id))
        }
      })
    }
    expect(await (await beginCheck())()).toEqual([])
    // The queries end in any order.
    if (slow.length > 4) expect(await slow.splice(Math.floor(random() * 3), 1)[0]?.()).toEqual([])
  }
  for (const finish of slow) expect(await finish()).toEqual([])
})

const megabyteText = 'x'.repeat(1_000_000)
const manyIds = Array.from({ length: 80 }, (_, i) => String(i))

it('a query that needs too many old values gets Busy, even if it catches that error, and all commands succeed', async () => {
  const store = await start([plain])
  const writeAll = async (revision: number): Promise<void> => {
    for (const id of manyIds)
      await store.write(plain, (_, state) => documentsOf(state).put(id, { revision, text: megabyteText }))
  }
  const readRevision = async (state: StateView) => (await documentsOf(state).get('0'))?.revision
  await writeAll(1)
  const [reading, catching, scanning, idle] = [
    await beginQuery(store, readRevision),
    await beginQuery(store, state => readRevision(state).catch(() => 'absent')),
    await beginQuery(store, state => Promise.try(() => documentsOf(state).keys().all()).catch(() => [])),
    await beginQuery(store, () => Promise.resolve('ended'))
  ]
  await writeAll(2)
  await expect(reading()).rejects.toMatchObject({
    code: 'Busy',
    message: expect.stringContaining('since this query began') as string
  })
  for (const hiding of [catching, scanning]) await expect(hiding()).rejects.toMatchObject({ code: 'Busy' })
  expect(await idle()).toBe('ended')
  expect(await store.read(plain, (_, state) => readRevision(state))).toBe(2)
})

const [Old, New] = [z.object({ title: z.string() }), z.object({ name: z.string() })]
const newNotes = { notes: collection(z.string(), New) }
const [v1, v2] = [defineStore({ notes: collection(z.string(), Old) }), defineStore(newNotes)]
const rename = defineUpgrade({ from: v1, to: v2, changes: [change(Old, New, { renamed: { title: 'name' } })] })

const copy = defineUpgrade({
  from: v2,
  to: plain,
  async transform({ oldState, newState }) {
    for await (const [id] of oldState.sublevel('notes').iterator())
      for (let i = 0; i < 100; i++) await newState.put(`${id} ${i} ${'x'.repeat(10_000)}`, i)
  }
})

/** Returns a store whose 80 MB of notes still have their old form. */
async function startConverting() {
  let db!: StateDatabase
  const store = await start([v1, rename, copy], { openState: async path => (db = await openStateDatabase(path)) })
  for (const id of manyIds) await store.write(v1, ({ notes }) => notes.put(id, { title: megabyteText }))
  await store.object.upgrade()
  await store.object.commit()
  return { ...store, db }
}

it('a sweep waits for a slow query instead of failing it', async () => {
  const store = await startConverting()
  const finish = await beginQuery(store, async (_, { notes }) => (await notes.keys().all()).length)
  const swept = store.object.sweep()
  await expect.poll(() => store.db.isBackgroundAheadOfReaders, { timeout: 300_000 }).toBe(true)
  expect(await finish()).toBe(manyIds.length)
  await swept
  expect(await store.object.host.describeConversions()).toEqual([])
})

it('a transform of unconverted entries can write more than the limit of old values', async () => {
  const { object, read } = await startConverting()
  await object.upgrade()
  expect(await read(plain, async (_, state) => (await state.values().all()).length)).toBe(100 * manyIds.length)
})
