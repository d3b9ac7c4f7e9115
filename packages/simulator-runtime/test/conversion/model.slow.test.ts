// Compares conversions in place with a model that converts everything at once, through random writes, upgrades, sweeps, rollbacks, reverts
// and crashes. A sweep moves two entries at a time, and runs beside the following steps.
//
// - Version 2 renames an indexed field, adds a field and an index, and accepts larger sizes. It adds the collection `tags`.
// - Version 3 mirrors the rank with a function, so both versions have an index of their own. It also changes the keys of `counts`.
// - Version 2 allows capitals in the unique addresses of `members`, in place. Version 3 allows them in the keys and the addresses of
//   `guests`, which it rebuilds. `down` removes capitals, so the model must say which entry keeps a contested key or address.
//
// The test changes every value that it reads, which must have no effect.

import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import * as z from 'zod'
import { propertyRuns } from '../../../../test/property-budget.js'
import { change, collection, defineUpgrade, type Collection } from '../../src/index.js'
import { defineStore, openStore } from '../fixtures/collections.js'

const [text, NumberKey, TextKey] = [z.string(), z.int(), z.string().regex(/^k\d$/)]
const common = { rank: z.int().min(0).max(9), slug: text.nullable() }
const [Small, Size] = [z.int().max(1), z.int()]
const First = z.object({ ...common, title: text, size: Small, part: z.object({ size: Small, label: text }).optional() })
const later = {
  ...common,
  name: text,
  size: Size,
  part: z.object({ size: Size, label: text }).optional(),
  isPinned: z.boolean(),
  flags: z.array(text)
}
const [Second, Third] = [z.object(later), z.object(later)]

const [LowerMember, AnyMember, LowerGuest, AnyGuest] = [/^[a-z]+$/, /./, /^[a-z]+$/, /./].map(pattern =>
  z.object({ email: text.regex(pattern) })
) as [Person, Person, Person, Person]
type Person = z.ZodObject<{ email: z.ZodString }>
const [LowerKey, AnyKey] = [z.string().regex(/^[a-z]$/), z.string()]
const definePeople = (Key: z.ZodString, Value: Person) =>
  collection(Key, Value, { indexes: { byEmail: { fields: ['email'], unique: true } } })
const lowering = {
  up: ({ email }: { email: string }) => ({ email }),
  down: ({ email }: { email: string }) => ({ email: email.toLowerCase() })
}
const [members, guests] = [definePeople(text, AnyMember), definePeople(LowerKey, LowerGuest)]

const shared = { byRank: ['rank'], byLabel: ['part.label'], bySlug: { fields: ['slug'], unique: true } } as const
const indexes = { ...shared, byText: ['name'], byPin: ['isPinned'] } as const
const [tags, users] = [collection(text, z.int()), collection(text, z.int())]
const counts = collection(NumberKey, z.int())
const first = defineStore({
  users,
  counts,
  members: definePeople(text, LowerMember),
  guests,
  notes: collection(text, First, { indexes: { ...shared, byText: ['title'], bySize: ['size'] } })
})
const second = defineStore({ users, counts, tags, members, guests, notes: collection(text, Second, { indexes }) })
const third = defineStore({
  users,
  counts: collection(TextKey, z.int()),
  tags,
  members,
  guests: definePeople(AnyKey, AnyGuest),
  notes: collection(text, Third, { indexes })
})
const mirror = ({ rank }: { rank: number }) => ({ rank: 9 - rank })
const versions = [
  first,
  defineUpgrade({
    from: first,
    to: second,
    changes: [
      change(First, Second, { renamed: { title: 'name' }, added: { isPinned: false, flags: ['new'] } }),
      change(LowerMember, AnyMember, lowering),
      change(Small, Size, { up: size => size, down: size => size })
    ]
  }),
  defineUpgrade({
    from: second,
    to: third,
    changes: [
      change(Second, Third, { up: mirror, down: mirror }),
      change(LowerGuest, AnyGuest, lowering),
      change(LowerKey, AnyKey, { up: key => key, down: key => key.toLowerCase() }),
      change(NumberKey, TextKey, { up: key => `k${key}`, down: key => Number(key.slice(1)) })
    ]
  })
] as const

type Note = z.infer<typeof Second>
type Plain = 'users' | 'counts' | 'tags'
type Group = 'members' | 'guests'
const actions = [
  'upgrade',
  'upgrade',
  'commit',
  'commit',
  'expire',
  'expire',
  'sweep',
  'go back',
  'crash',
  'restart'
] as const
type Step =
  | { readonly does: 'put'; readonly key: string; readonly note: Note | null }
  | { readonly does: 'set'; readonly table: Plain; readonly key: number; readonly value: number | null }
  | { readonly does: 'register'; readonly group: Group; readonly key: string; readonly email: string | null }
  | { readonly does: (typeof actions)[number] }

const letters = 'a b c d e f g h i j'.split(' ')
const sizes = fc.constantFrom(0, 1, 1, 2)
const notes = fc.record(
  {
    rank: fc.integer({ min: 0, max: 9 }),
    slug: fc.constantFrom(null, null, ...letters.slice(2)),
    name: fc.constantFrom('x', 'y', 'z'),
    size: sizes,
    part: fc.record({ size: sizes, label: fc.constantFrom('p', 'q') }, { noNullPrototype: true }),
    isPinned: fc.constantFrom(false, false, true),
    flags: fc.constant(['new'])
  },
  { requiredKeys: ['rank', 'slug', 'name', 'size', 'isPinned', 'flags'], noNullPrototype: true }
)
const steps = fc.oneof(
  {
    weight: 7,
    arbitrary: fc.record({ does: fc.constant('put'), key: fc.constantFrom(...letters), note: fc.option(notes) })
  },
  {
    weight: 3,
    arbitrary: fc.record({
      does: fc.constant('set'),
      table: fc.constantFrom('users', 'counts', 'counts', 'tags'),
      key: fc.nat(5),
      value: fc.option(fc.nat(9))
    })
  },
  {
    weight: 12,
    arbitrary: fc.record({
      does: fc.constant('register'),
      group: fc.constantFrom('members', 'guests'),
      key: fc.constantFrom('a', 'b', 'c', 'd', 'B', 'C'),
      email: fc.option(fc.constantFrom('xy', 'Xy', 'XY', 'z', 'Z', 'w'))
    })
  },
  { weight: 8, arbitrary: fc.record({ does: fc.constantFrom(...actions) }) }
) as fc.Arbitrary<Step>

/** Each history begins with owners, so that more of its rollbacks find a conflict. */
const firstOwners = (['members', 'guests'] as const).flatMap((group): Step[] => [
  { does: 'register', group, key: 'b', email: 'xy' },
  { does: 'register', group, key: 'c', email: 'z' }
])

/** A collection whose keys and unique addresses can lose their capitals in a rollback. */
class People {
  emails = new Map<string, string>()
  /** The key that had each address before the upgrade. */
  #owners = new Map<string, string>()
  /** False if a further upgrade may have ended the record of the owners. */
  isRecorded = true

  /** @param version the version that allows capitals */
  constructor(
    readonly version: number,
    readonly isRebuilt: boolean
  ) {}

  /** Returns whether the running version accepts the write. */
  put(version: number, key: string, email: string | null): boolean {
    if (email === null) return this.emails.delete(key) || true
    const hasCapitals = /[A-Z]/.test(this.isRebuilt ? key + email : email)
    if (hasCapitals && version < this.version) return false
    if ([...this.emails].some(([other, taken]) => other !== key && taken === email)) return false
    this.emails.set(key, email)
    return true
  }

  upgradeTo(version: number): void {
    this.isRecorded = version <= this.version
    if (version === this.version) this.#owners = new Map(Array.from(this.emails, ([key, email]) => [email, key]))
  }

  /**
   * Returns the values that are set aside, and adds the conflicts to `seen`.
   * @param found the keys after the real rollback. They decide only between entries of which none is the owner
   */
  goBack(found: readonly unknown[], seen: string[]): object[] {
    const aside: object[] = []
    const claims = [...this.emails].flatMap(([newKey, newEmail]) => {
      const [key, email] = [this.isRebuilt ? newKey.toLowerCase() : newKey, newEmail.toLowerCase()]
      const isLossy = key !== newKey || email !== newEmail
      if (isLossy) aside.push({ email: newEmail })
      if (key === newKey || !this.emails.has(key)) return { key, email, isLossy }
      seen.push('contested key')
      return []
    })
    this.emails = new Map()
    for (const [email, rivals] of Map.groupBy(claims, each => each.email)) {
      const owner = rivals.find(each => each.key === this.#owners.get(email) && (this.isRecorded || !each.isLossy))
      const winner = owner ?? rivals.find(each => found.includes(each.key)) ?? rivals[0]!
      if (owner !== undefined && rivals.length > 1)
        seen.push(`contested value ${this.isRebuilt ? 'rebuilt' : 'in place'}`)
      this.emails.set(winner.key, email)
      // A rebuilt entry loses only after its conversion, so its old form is set aside too.
      for (const each of rivals) if (each !== winner && (this.isRebuilt || !each.isLossy)) aside.push({ email })
    }
    return aside
  }
}

class Model {
  version = 1
  readonly notes = new Map<string, Note>()
  readonly tables = {
    users: new Map<number, number>(),
    counts: new Map<number, number>(),
    tags: new Map<number, number>()
  }
  readonly people = { members: new People(2, false), guests: new People(3, true) }
  readonly aside: unknown[] = []

  /** Returns whether the running version accepts the write. */
  put(key: string, note: Note | null): boolean {
    if (note === null) return this.notes.delete(key) || true
    if (this.version === 1 && (note.part?.size === 2 || note.size === 2)) return false
    if (note.slug !== null && [...this.notes].some(([other, { slug }]) => other !== key && slug === note.slug))
      return false
    this.notes.set(key, { ...note, isPinned: note.isPinned && this.version > 1 })
    return true
  }

  upgrade(): void {
    if (this.version++ === 2) this.#mirror()
    for (const each of Object.values(this.people)) each.upgradeTo(this.version)
  }

  goBack(): void {
    if (this.version-- === 3) return this.#mirror()
    for (const [key, note] of this.notes) {
      const { part, ...others } = note
      if (note.isPinned || part?.size === 2 || note.size === 2) this.aside.push(note)
      if (note.size === 2) this.notes.delete(key)
      else this.notes.set(key, { ...(part?.size === 2 ? others : note), isPinned: false })
    }
    this.aside.push(...this.tables.tags.values())
    this.tables.tags.clear()
  }

  toKey(table: Plain, key: number): number | string {
    return table === 'counts' && this.version < 3 ? key : `k${key}`
  }

  toValue(note: Note): object {
    const { name, isPinned: _isPinned, flags: _flags, ...others } = note
    return this.version === 1 ? { ...others, title: name } : note
  }

  sortedBy(field?: Exclude<keyof Note, 'flags'>): unknown[] {
    const read = (note: Note) => (field === 'part' ? note.part?.label : field && note[field])
    const toText = ([key, note]: [string, Note]): string => `${read(note) ?? ''} ${key}`
    return [...this.notes]
      .sort((a, b) => (toText(a) < toText(b) ? -1 : 1))
      .map(([key, note]) => [key, this.toValue(note)])
  }

  #mirror(): void {
    for (const [key, note] of this.notes) this.notes.set(key, { ...note, ...mirror(note) })
  }
}

type Views = Record<Plain | Group | 'notes', Collection<unknown, unknown, Record<string, unknown[]>>>
type Store = Awaited<ReturnType<typeof openStore>>
const anyVersion = {} as { collections: Record<keyof Views, never> }

/** Changes all objects and lists in a value. */
function scramble(value: unknown): void {
  if (typeof value !== 'object' || value === null) return
  for (const part of Object.values(value)) scramble(part)
  if (Array.isArray(value)) value.push('scrambled')
  else Object.assign(value, { rank: -1, size: -1, email: 'scrambled' })
}

async function scrambleAll({ notes, members, guests }: Views): Promise<void> {
  scramble(await notes.getMany(letters))
  scramble(await notes.index('byRank').values().all())
  for (const each of [notes, members, guests]) scramble(await each.iterator().all())
}

async function expectSameData(store: Store, model: Model): Promise<void> {
  await store.read(anyVersion, async (views: Views) => {
    await scrambleAll(views)
    for (const [group, { emails }] of Object.entries(model.people) as Array<[Group, People]>) {
      const entries = Array.from(emails, ([key, email]) => [key, { email }] as const)
      expect(await views[group].iterator().all(), group).toEqual(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)))
      const byEmail = entries.toSorted(([, a], [, b]) => (a.email < b.email ? -1 : 1))
      expect(await views[group].index('byEmail').iterator().all(), group).toEqual(byEmail)
    }
    const all = model.sortedBy()
    expect(await views.notes.iterator().all()).toEqual(all)
    expect(await views.notes.iterator({ reverse: true, limit: 3 }).all()).toEqual(all.toReversed().slice(0, 3))
    expect(await views.notes.keys({ gt: 'b', lte: 'g' }).all()).toEqual(
      letters.slice(2, 7).filter(key => model.notes.has(key))
    )
    expect(await views.notes.getMany([...model.notes.keys()])).toEqual(
      Array.from(model.notes.values(), note => model.toValue(note))
    )
    const own = model.version === 1 ? ({ bySize: 'size' } as const) : ({ byPin: 'isPinned' } as const)
    for (const [name, field] of Object.entries({
      byRank: 'rank',
      byLabel: 'part',
      bySlug: 'slug',
      byText: 'name',
      ...own
    } as const))
      expect(await views.notes.index(name).iterator().all(), name).toEqual(model.sortedBy(field))
    for (const table of ['users', 'counts', ...(model.version > 1 ? ['tags'] : [])] as Plain[]) {
      const expected = [...model.tables[table]]
        .sort(([a], [b]) => a - b)
        .map(([key, value]) => [model.toKey(table, key), value])
      expect(await views[table].iterator().all(), table).toEqual(expected)
    }
  })
}

/** Returns what the history has exercised. */
async function runHistory(history: readonly Step[]): Promise<string[]> {
  const [model, seen] = [new Model(), new Array<string>()]
  await using store = await openStore(versions, { limits: { sweepStepEntries: 2 } })
  const { object } = store
  const write = (table: keyof Views, key: unknown, value: unknown) =>
    store.write(anyVersion, async (views: Views) => {
      const given = structuredClone(value)
      await (value === null ? views[table].del(key) : views[table].put(key, given))
      scramble(given)
      await scrambleAll(views)
    })
  const isAccepted = (writing: Promise<void>) =>
    writing.then(
      () => true,
      () => false
    )

  for (const step of history) {
    const conversions = await object.host.describeConversions()
    if (conversions.length > 1) seen.push('two conversions')
    if (conversions.some(each => each.phase === 'sweeping')) seen.push(`${step.does} in a sweep`)
    if (step.does === 'put') {
      const writing = write('notes', step.key, step.note && model.toValue(step.note))
      expect(await isAccepted(writing)).toBe(model.put(step.key, step.note))
    } else if (step.does === 'register') {
      const writing = write(step.group, step.key, step.email === null ? null : { email: step.email })
      expect(await isAccepted(writing)).toBe(model.people[step.group].put(model.version, step.key, step.email))
    } else if (step.does === 'set') {
      if (step.table === 'tags' && model.version === 1) continue
      await write(step.table, model.toKey(step.table, step.key), step.value)
      if (step.value === null) model.tables[step.table].delete(step.key)
      else model.tables[step.table].set(step.key, step.value)
    } else if (step.does === 'upgrade' && model.version < 3) {
      await object.upgrade()
      model.upgrade()
    } else if (step.does === 'go back' && model.version > 1) {
      if (conversions.every(each => each.version !== model.version)) seen.push('revert after a sweep')
      await object.rollBack(model.version - 1, 'transform')
      const group = model.version === 2 ? 'members' : 'guests'
      const found = await store.read(anyVersion, (views: Views) => views[group].keys().all())
      model.aside.push(...model.people[group].goBack(found, seen))
      model.goBack()
    } else if (step.does === 'expire') await object.host.keepStates([])
    else if (step.does !== 'upgrade' && step.does !== 'go back') await object[step.does]()
    await expectSameData(store, model)
  }
  const toText = (value: unknown): string =>
    JSON.stringify(typeof value === 'object' ? Object.entries(value!).sort() : value)
  expect((await store.listAside()).map(([, value]) => toText(value)).sort()).toEqual(model.aside.map(toText).sort())
  return model.aside.length > 0 ? [...seen, 'set aside'] : seen
}

it('a conversion in place behaves like one that converts everything at the switch', async () => {
  const seen = new Set<string>()
  await fc.assert(
    fc.property(fc.array(steps, { minLength: 50, maxLength: 110, size: 'max' }), async history => {
      for (const each of await runHistory([...firstOwners, ...history])) seen.add(each)
    }),
    { numRuns: propertyRuns(12, 1200) }
  )
  expect([...seen]).toEqual(
    expect.arrayContaining([
      'two conversions',
      'put in a sweep',
      'revert after a sweep',
      'set aside',
      'contested key',
      'contested value in place',
      'contested value rebuilt'
    ])
  )
})
