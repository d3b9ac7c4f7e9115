// Compares a collection with a map, through random writes, upgrades, rollbacks, reverts and crashes. The model knows nothing of encodings,
// rows or catalogs: it sorts the map for each index.
//
// 1. The first version has a strict type, and a unique index of a normalised field.
// 2. A patch adds a sorted list with an index, and a field with a default. It drops the unique index.
// 3. A derived upgrade renames a field, changes the keys and the default, and adds a kind of entry that the old version cannot hold.
//
// Each reader changes the values that it gets.

import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import * as z from 'zod'
import { propertyRuns } from '../../../../test/property-budget.js'
import { change, collection, defineUpgrade, type Collection } from '../../src/index.js'
import { defineStore, openStore } from '../fixtures/collections.js'

const [NumberKey, TextKey] = [z.int(), z.string().regex(/^k-?\d+$/)]
const common = { rank: z.int(), slug: z.string().toLowerCase().nullable() }
const tags = z
  .array(z.string())
  .overwrite(all => all.toSorted())
  .optional()
const Log = z.object({ seen: z.array(z.string()) })
const defaultSeen = { 2: [], 3: ['new'] } as Readonly<Record<number, string[]>>
const First = z.strictObject({ ...common, title: z.string() })
const Second = z.strictObject({ ...common, title: z.string(), tags, log: Log.default({ seen: [] }) })
const Third = z.strictObject({ ...common, name: z.string().nullable(), tags, log: Log.default({ seen: ['new'] }) })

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
  readonly seen?: string[] | undefined
}

type Step =
  | { readonly does: 'put'; readonly key: number; readonly note: Note }
  | { readonly does: 'del' | 'see'; readonly key: number }
  | { readonly does: 'prepare' | 'upgrade' | 'commit' | 'go back' | 'crash' | 'restart' }

const keys = fc.integer({ min: -2, max: 11 })
const notes = fc.record(
  {
    rank: fc.integer({ min: -1, max: 2 }),
    slug: fc.constantFrom(null, 'a', 'A', 'b', 'B', 'c', 'd'),
    text: fc.constantFrom('x', 'y', 'z', null),
    tags: fc.array(fc.constantFrom('red', 'blue'), { maxLength: 3 }),
    seen: fc.constantFrom([], ['new'])
  },
  { requiredKeys: ['rank', 'slug', 'text'], noNullPrototype: true }
)
const steps = fc.oneof(
  { weight: 8, arbitrary: fc.record({ does: fc.constant('put'), key: keys, note: notes }) },
  { weight: 3, arbitrary: fc.record({ does: fc.constantFrom('del', 'see', 'see'), key: keys }) },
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
  put(key: number, given: Note): boolean {
    const seen = given.seen ?? defaultSeen[this.version]
    const note = { ...given, slug: given.slug?.toLowerCase() ?? null, tags: given.tags?.toSorted(), seen }
    const isDuplicate =
      note.slug !== null && [...this.notes].some(([other, { slug }]) => other !== key && slug === note.slug)
    if (this.version === 1 && (isDuplicate || (note.tags ?? note.seen) !== undefined)) return false
    if (this.version < 3 && note.text === null) return false
    this.notes.set(key, note)
    return true
  }

  /** An entry that is older than its field has the default of the version that has added the field. */
  read(note: Note): Note {
    return this.version === 1 ? note : { ...note, seen: note.seen ?? [] }
  }

  upgrade(): void {
    this.#owners = new Map(this.version === 1 ? Array.from(this.notes, ([key, { slug }]) => [slug, key]) : [])
    if (this.version === 2) for (const [key, note] of this.notes) this.notes.set(key, this.read(note))
    this.version++
  }

  goBack(): void {
    const sorted = [...this.notes].sort(([a], [b]) => a - b)
    for (const [key, { tags: _tags, seen: _seen, ...untagged }] of sorted) {
      const note = this.notes.get(key)!
      const rivals = sorted.filter(([, { slug }]) => slug !== null && slug === note.slug).map(([other]) => other)
      const winner = rivals.find(each => each === this.#owners.get(note.slug)) ?? rivals[0] ?? key
      const isLost = this.version === 3 ? note.text === null : winner !== key
      const isCut = this.version === 2 && (note.tags ?? note.seen) !== undefined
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

  toValue({ rank, slug, text, tags, seen }: Note): object {
    return {
      rank,
      slug,
      [this.version === 3 ? 'name' : 'title']: text,
      ...(tags && { tags }),
      ...(seen && { log: { seen } })
    }
  }

  /** Lists the entries in the order of these fields, once for each field. */
  sortedBy(listFields: (note: Note) => ReadonlyArray<string | number>): unknown[] {
    const compare = <T>(a: T, b: T): number => (a < b ? -1 : a > b ? 1 : 0)
    return [...this.notes]
      .flatMap(([key, note]) => [...new Set(listFields(note))].map(field => ({ field, key: this.toKey(key), note })))
      .sort((a, b) => compare(a.field, b.field) || compare(a.key, b.key))
      .map(({ key, note }) => [key, this.toValue(this.read(note))])
  }
}

/** Returns the number of originals that were set aside. */
async function runHistory(history: readonly Step[]): Promise<number> {
  const model = new Model()
  await using store = await openStore([first, second, upgrade])
  const { object } = store
  const anyVersion = {} as { collections: { notes: never } }
  type Notes = Collection<unknown, unknown, Record<string, unknown[]>>
  type Stored = { log?: { seen: string[] } }
  const write = (work: (notes: Notes) => Promise<void>) => store.write(anyVersion, each => work(each.notes))
  const list = (index?: string) =>
    store.read(anyVersion, async ({ notes }: { notes: Notes }) => {
      const entries = await (index ? notes.index(index) : notes).iterator().all()
      const copy = structuredClone(entries)
      for (const [, value] of entries) (value as Stored).log?.seen.push('a reader')
      return copy
    })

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
    } else if (step.does === 'see' && version > 1 && model.notes.has(step.key)) {
      await write(async notes => {
        const value = (await notes.get(model.toKey(step.key))) as Stored
        value.log!.seen.push(`by ${step.key}`)
        await notes.put(model.toKey(step.key), value)
      })
      const note = model.read(model.notes.get(step.key)!)
      model.put(step.key, { ...note, seen: [...note.seen!, `by ${step.key}`] })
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
    { numRuns: propertyRuns(20, 1200) }
  )
  expect(setAside).toBeGreaterThan(0)
})
