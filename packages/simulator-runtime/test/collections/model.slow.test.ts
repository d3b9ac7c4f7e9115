// Compares a collection with a map, through random writes, upgrades, rollbacks, reverts and crashes. The model knows nothing of encodings,
// rows or catalogs: it sorts the map for each index.
//
// 1. The first version has a strict type, and a unique index.
// 2. A patch adds a field and an index of a list, and drops the unique index.
// 3. A derived upgrade renames a field, changes the keys, and adds a kind of entry that the old version cannot hold.

import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import * as z from 'zod'
import { change, collection, defineUpgrade, type Collection } from '../../src/index.js'
import { defineStore, openStore } from '../fixtures/collections.js'

const [NumberKey, TextKey] = [z.int(), z.string().regex(/^k-?\d+$/)]
const common = { rank: z.int(), slug: z.string().nullable() }
const tags = z.array(z.string()).optional()
const First = z.strictObject({ ...common, title: z.string() })
const Second = z.strictObject({ ...common, title: z.string(), tags })
const Third = z.strictObject({ ...common, name: z.string().nullable(), tags })

const byRank = ['rank'] as const
const first = defineStore({
  notes: collection(NumberKey, First, { indexes: { byRank, bySlug: { fields: ['slug'], unique: true } } })
})
const second = defineStore({ notes: collection(NumberKey, Second, { indexes: { byRank, byTag: ['tags[]'] } }) })
const third = defineStore({ notes: collection(TextKey, Third, { indexes: { byRank, byTag: ['tags[]'] } }) })
const upgrade = defineUpgrade({
  from: second,
  to: third,
  changes: [
    change(NumberKey, TextKey, { up: key => `k${key}`, down: key => Number(key.slice(1)) }),
    change(Second, Third, { up: ({ title }) => ({ name: title }), down: ({ name }) => ({ title: name as string }) })
  ]
})

interface Note {
  readonly rank: number
  readonly slug: string | null
  readonly text: string | null
  readonly tags?: string[] | undefined
}

type Step =
  | { readonly does: 'put'; readonly key: number; readonly note: Note }
  | { readonly does: 'del'; readonly key: number }
  | { readonly does: 'prepare' | 'upgrade' | 'commit' | 'go back' | 'crash' | 'restart' }

const keys = fc.integer({ min: -2, max: 11 })
const notes = fc.record(
  {
    rank: fc.integer({ min: -1, max: 2 }),
    slug: fc.constantFrom(null, 'a', 'b', 'c', 'd'),
    text: fc.constantFrom('x', 'y', 'z', null),
    tags: fc.array(fc.constantFrom('red', 'blue'), { maxLength: 3 })
  },
  { requiredKeys: ['rank', 'slug', 'text'], noNullPrototype: true }
)
const steps = fc.oneof(
  { weight: 8, arbitrary: fc.record({ does: fc.constant('put'), key: keys, note: notes }) },
  { weight: 1, arbitrary: fc.record({ does: fc.constant('del'), key: keys }) },
  {
    weight: 6,
    arbitrary: fc.record({
      does: fc.constantFrom('prepare', 'upgrade', 'upgrade', 'commit', 'go back', 'crash', 'restart')
    })
  }
) as fc.Arbitrary<Step>

class Model {
  version = 1
  readonly notes = new Map<number, Note>()
  /** The originals that rollbacks must have set aside, as the JSON of their stored values. */
  readonly aside: string[] = []
  /** The entry that had each slug when the unique index was dropped. */
  #owners = new Map<string | null, number>()

  /** Returns whether the running version accepts the write. */
  put(key: number, note: Note): boolean {
    const isDuplicate =
      note.slug !== null && [...this.notes].some(([other, { slug }]) => other !== key && slug === note.slug)
    if (this.version === 1 && (isDuplicate || note.tags !== undefined)) return false
    if (this.version < 3 && note.text === null) return false
    this.notes.set(key, note)
    return true
  }

  upgrade(): void {
    this.#owners = new Map(this.version === 1 ? Array.from(this.notes, ([key, { slug }]) => [slug, key]) : [])
    this.version++
  }

  goBack(): void {
    const sorted = [...this.notes].sort(([a], [b]) => a - b)
    for (const [key, { tags: _tags, ...untagged }] of sorted) {
      const note = this.notes.get(key)!
      const rivals = sorted.filter(([, { slug }]) => slug !== null && slug === note.slug).map(([other]) => other)
      const winner = rivals.find(each => each === this.#owners.get(note.slug)) ?? rivals[0] ?? key
      const isLost = this.version === 3 ? note.text === null : winner !== key
      const isCut = this.version === 2 && note.tags !== undefined
      if (isLost || isCut) this.aside.push(JSON.stringify(this.toValue(note)))
      if (isLost) this.notes.delete(key)
      else if (isCut) this.notes.set(key, untagged)
    }
    this.#owners = new Map()
    this.version--
  }

  toKey(key: number): number | string {
    return this.version === 3 ? `k${key}` : key
  }

  toValue({ rank, slug, text, tags }: Note): object {
    return { rank, slug, [this.version === 3 ? 'name' : 'title']: text, ...(tags && { tags }) }
  }

  /** Lists the entries in the order of these fields, once for each field. */
  sortedBy(listFields: (note: Note) => ReadonlyArray<string | number>): unknown[] {
    const compare = <T>(a: T, b: T): number => (a < b ? -1 : a > b ? 1 : 0)
    return [...this.notes]
      .flatMap(([key, note]) => [...new Set(listFields(note))].map(field => ({ field, key: this.toKey(key), note })))
      .sort((a, b) => compare(a.field, b.field) || compare(a.key, b.key))
      .map(({ key, note }) => [key, this.toValue(note)])
  }
}

/** Returns the number of originals that were set aside. */
async function runHistory(history: readonly Step[]): Promise<number> {
  const model = new Model()
  await using store = await openStore([first, second, upgrade])
  const { object } = store
  const anyVersion = {} as { collections: { notes: never } }
  type Notes = Collection<unknown, unknown, Record<string, unknown[]>>
  const write = (work: (notes: Notes) => Promise<void>) => store.write(anyVersion, each => work(each.notes))
  const list = (index?: string) =>
    store.read(anyVersion, ({ notes }: { notes: Notes }) => (index ? notes.index(index) : notes).iterator().all())

  for (const step of history) {
    const { version } = model
    if (step.does === 'put') {
      const writing = write(notes => notes.put(model.toKey(step.key), model.toValue(step.note)))
      expect(
        await writing.then(
          () => true,
          () => false
        )
      ).toBe(model.put(step.key, step.note))
    } else if (step.does === 'del') {
      await write(notes => notes.del(model.toKey(step.key)))
      model.notes.delete(step.key)
    } else if (step.does === 'prepare' && version < 3) {
      if (version === 2) await object.introduce(3)
      await object.prepare(version + 1)
    } else if (step.does === 'upgrade' && version < 3) {
      await object.upgrade()
      model.upgrade()
    } else if (step.does === 'go back' && version > 1) {
      // After a commit, this is a revert.
      await object.rollBack(version - 1, version === 3 ? 'transform' : undefined)
      model.goBack()
    } else if (step.does === 'commit' || step.does === 'crash' || step.does === 'restart') await object[step.does]()

    expect(await list()).toEqual(model.sortedBy(() => [0]))
    expect(await list('byRank')).toEqual(model.sortedBy(note => [note.rank]))
    if (model.version > 1) expect(await list('byTag')).toEqual(model.sortedBy(note => note.tags ?? []))
    else expect(await list('bySlug')).toEqual(model.sortedBy(note => [note.slug ?? '']))
  }
  const exported = (await store.listAside()).map(([, value]) => JSON.stringify(value))
  expect(exported.sort()).toEqual(model.aside.toSorted())
  return exported.length
}

it('a collection behaves like a map with sorted views, through upgrades, rollbacks, reverts and crashes', async () => {
  let setAside = 0
  await fc.assert(
    fc.property(fc.array(steps, { minLength: 10, maxLength: 50, size: 'max' }), async history => {
      setAside += await runHistory(history)
    }),
    { numRuns: 40 }
  )
  expect(setAside).toBeGreaterThan(0)
})
