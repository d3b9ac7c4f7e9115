// What was written is what is read, whatever defaults and normalisations the types have.

import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import * as z from 'zod'
import { compileCollections } from '../../src/collections/collection-type.js'
import { listRows } from '../../src/collections/indexes.js'
import {
  change,
  collection,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  type CollectionDefinitions
} from '../../src/index.js'
import { defineStore, startStore } from '../fixtures/collections.js'

const text = z.string()
const Diary = z.object({ notes: z.array(text) })
const compile = (definition: CollectionDefinitions[string]) => compileCollections({ any: definition }).get('any')!
const toBytes = (value: unknown) => Buffer.from(JSON.stringify(value))
const today = () => Math.floor(Date.now() / 86_400_000)

/** Hides the structure of a validator, as a library does that Instar cannot read. */
const hide = (validator: z.ZodType) => ({ '~standard': { ...validator['~standard'], vendor: 'other' } })

describe('a read', () => {
  it.each([
    ['zod', z.object({ diary: Diary.default({ notes: [] }) })],
    ['valibot', v.object({ diary: v.optional(v.any(), { notes: [] }) })],
    ['arktype', type({ diary: type({ notes: 'string[]' }).default(() => ({ notes: [] })) })],
    ['another library', hide(z.object({ diary: Diary.default({ notes: [] }) }))]
  ])('returns a default of %s that no other value shares', (_, User) => {
    const users = compile(collection(text, User as never))
    const read = () => users.decodeValue(toBytes({})) as { diary: { notes: string[] } }
    read().diary.notes.push('secret')
    expect([read(), users.parseValue('a', {})]).toEqual([{ diary: { notes: [] } }, { diary: { notes: [] } }])
  })

  it.each([
    ['a record', z.record(z.enum(['a', 'b']), z.int().default(0)), { a: 1 }, { a: 1, b: 0 }],
    ['a partial record', z.partialRecord(z.enum(['a', 'b']), z.int().optional()), { a: 1 }, { a: 1 }],
    ['a tuple of zod', z.tuple([text, z.int().default(2)]), ['a'], ['a', 2]],
    ['a tuple of arktype', type(['string', 'number = 2']), ['a'], ['a', 2]],
    ['an exactly optional field', v.object({ a: v.exactOptional(v.string(), 'x') }), {}, { a: 'x' }],
    ['another default', type({ a: [{ b: 'string = "x"' }, '=', () => ({})] }), {}, { a: { b: 'x' } }]
  ])('fills in the defaults of %s, as its validator does', (_, Value, stored, read) => {
    const values = compile(collection(text, Value as never))
    expect([values.decodeValue(toBytes(stored)), values.findInstability(toBytes(stored))]).toEqual([read, undefined])
  })

  it('fills in a default, and normalises nothing', () => {
    const users = compile(collection(text, z.object({ email: text.toLowerCase(), logins: z.int().default(0) })))
    expect(users.decodeValue(toBytes({ email: 'Ada@x' }))).toEqual({ email: 'Ada@x', logins: 0 })
  })
})

it.each([
  ['a default', z.object({ diary: Diary.default({ notes: [] }) })],
  ['an asynchronous default', z.object({ diary: Diary.default({ notes: [] }).refine(() => Promise.resolve(true)) })],
  ['the default of a record', z.record(z.enum(['diary']), Diary.default({ notes: [] }))],
  ['a fallback', v.object({ diary: v.fallback(v.object({ notes: v.array(v.string()) }), { notes: [] }) })]
])('a method that changes %s in its argument changes no later argument', async (_, User) => {
  const input = '_zod' in User ? z.tuple([User, text]) : v.tuple([User, v.string()])
  class Users {
    note({ diary }: { diary: z.infer<typeof Diary> }, note: string): string[] {
      diary.notes.push(note)
      return diary.notes
    }
  }
  const contract = defineContract('Users', { note: command(input, z.array(text)) })
  const { object } = await startStore([defineClass(contract, Users as never)])
  await object.call(1, 'note', [{}, 'secret'])
  expect(await object.call(1, 'note', [{}, 'own'])).toEqual(['own'])
})

describe('a write', () => {
  const Member = z.object({ name: text, isAdmin: z.boolean().optional() })
  const Members = z.array(Member).overwrite(all => all.toSorted((a, b) => (a.name < b.name ? -1 : 1)))
  const store = (validator: object, value: unknown) =>
    compile(collection(text, validator as never)).parseValue('a', value)

  it('keeps each field with its item in a sorted list', () => {
    const [zoe, abe] = [{ name: 'zoe', isAdmin: true, undeclared: 1 }, { name: 'abe' }]
    expect(store(z.object({ members: Members }), { members: [zoe, abe] })).toEqual({ members: [abe, zoe] })
    expect(store(hide(Members), [{ name: 'zoe', isAdmin: true }, abe])).toEqual([abe, { name: 'zoe', isAdmin: true }])
  })

  it('stores a normalised key of a record once', () => {
    const Votes = z.record(text.toLowerCase(), z.object({ count: z.int() }))
    expect(store(Votes, { Yes: { count: 1, undeclared: 2 } })).toEqual({ yes: { count: 1, undeclared: 2 } })
  })

  it('does not restore a declared field that a normalisation has removed', () => {
    const User = z.object({ password: text.optional() }).overwrite(() => ({}))
    expect(store(User, { password: 'secret', undeclared: 1 })).toEqual({ undeclared: 1 })
  })

  it('keeps the undeclared fields of a union, and of another library', () => {
    const value = { part: { name: 'a', undeclared: 1 } }
    const Whole = z.object({ part: z.union([z.object({ id: z.int() }), Member]).optional() })
    expect([store(Whole, value), store(hide(Whole), value)]).toEqual([value, value])
  })
})

describe('a default', () => {
  it.each([
    ['1 GiB', false, z.int().default(1024 ** 3)],
    ['a fixed day', false, z.iso.date().default('2030-01-01')],
    ['a function that returns a fixed date', false, z.date().default(() => new Date(0))],
    ['the number of the day', true, z.int().default(today)],
    ['the day of Temporal', true, text.default(() => Temporal.Now.plainDateISO().toString())],
    ['a rare random event', true, z.boolean().default(() => Math.random() < 1e-9)],
    ['a text in the locale', true, text.default(() => (1).toLocaleString())]
  ])('that is %s is computed: %s', (_, isComputed, field) => {
    expect(compile(collection(text, z.object({ field }))).defaults.computedFields).toEqual(isComputed ? ['field'] : [])
  })

  const status = text.default('open')
  it.each([
    [
      'that an enum tells apart',
      z.discriminatedUnion('kind', [
        z.object({ kind: z.enum(['a', 'b']), status }),
        z.object({ kind: z.literal('c') })
      ]),
      'status',
      [{ kind: 'b' }, { kind: 'c' }]
    ],
    [
      'without a literal field',
      z.union([z.object({ title: text, status }), z.object({ url: text })]),
      'status',
      [{ title: 'a' }, { url: 'a' }]
    ],
    [
      'in a nested object',
      z.union([
        z.object({ kind: z.literal('a'), meta: z.object({ status }) }),
        z.object({ kind: z.literal('b'), meta: z.object({}) })
      ]),
      'meta.status',
      [
        { kind: 'a', meta: {} },
        { kind: 'b', meta: {} }
      ]
    ]
  ])('is indexed only for its own option of a union %s', (_, Card, path, cards) => {
    const { indexes } = compile(collection(text, Card, { indexes: { by: [path] as never } }))
    const rows = cards.map(card => listRows([{ ...indexes[0]!, prefix: '' }], '', toBytes(card))[0]?.row)
    expect(rows).toEqual(['sopen\0', 'a'])
  })

  it('is not indexed if only validators can tell the options apart, and an entry without it stops a patch', () => {
    const Card = z.union([z.object({ id: z.int(), status }), z.object({ id: text })])
    const cards = compile(collection(text, Card, { indexes: { by: ['status'] as never } }))
    expect(cards.indexes[0]?.fields).toEqual([[{ key: 'status' }]])
    expect(cards.findInstability(toBytes({ id: 'a' }))).toBeUndefined()
    expect(cards.findInstability(toBytes({ id: 1 }))).toContain('the index by lacks a default of this entry')
  })
})

describe('through upgrades', () => {
  const Titled = z.object({ title: text })
  const docsOf = <T extends z.ZodType>(Doc: T) => defineStore({ docs: collection(text, Doc) })
  const v1 = docsOf(Titled)
  const renaming = (New: z.ZodType<{ name: string }>, to: ReturnType<typeof docsOf>) =>
    defineUpgrade({ from: v1, to, changes: [change(Titled, New as never, { renamed: { title: 'name' } })] })

  it.each([[false], [true]])('entries keep their values if a default changes (swept: %s)', async isSwept => {
    const [Private, Public] = [false, true].map(each => z.object({ name: text, isPublic: z.boolean().default(each) }))
    const [v2, v3] = [docsOf(Private!), docsOf(Public!)]
    const last = defineUpgrade({ from: v2, to: v3, changes: [] })
    const { object, write, read } = await startStore([v1, renaming(Private!, v2), last])
    await write(v1, ({ docs }) => docs.put('older', { title: 'a' }))
    await object.upgrade()
    await write(v2, ({ docs }) => docs.put('private', { name: 'b', isPublic: false }))
    await object.commit()
    if (isSwept) await object.sweep()
    await object.upgrade()
    await write(v3, ({ docs }) => docs.put('public', { name: 'c' }))
    const docs = await read(v3, ({ docs }) => docs.values().all())
    expect(docs.map(each => each.isPublic)).toEqual([false, false, true])
  })

  it('a value that equals a computed default stays as it was written', async () => {
    const Dated = z.object({ name: text, day: z.int().default(today) })
    const v2 = docsOf(Dated)
    const { object, write, read } = await startStore([v1, renaming(Dated, v2)])
    await object.upgrade()
    const day = today()
    await write(v2, ({ docs }) => docs.put('a', { name: 'a', day }))
    const clock = vi.spyOn(Date, 'now').mockReturnValue((day + 2) * 86_400_000)
    onTestFinished(() => clock.mockRestore())
    expect(await read(v2, ({ docs }) => docs.get('a'))).toEqual({ name: 'a', day })
  })

  it('a rule that reads the clock does not stop a conversion in place', async () => {
    const Checked = z.object({ name: text.trim() }).refine(() => Date.now() > 0)
    const v2 = docsOf(Checked)
    const changes = [
      change(Titled, Checked, { up: ({ title }) => ({ name: title }), down: ({ name }) => ({ title: name }) })
    ]
    const { object, write, readAside } = await startStore([v1, defineUpgrade({ from: v1, to: v2, changes })])
    await write(v1, ({ docs }) => docs.put('a', { title: 'a' }))
    await object.upgrade()
    await write(v2, ({ docs }) => docs.put('b', { name: 'b' }))
    await object.rollBack(1, 'transform')
    expect(await readAside()).toEqual({})
  })

  it('a normalisation that stamps each write stops no upgrade', async () => {
    const Stamped = Titled.extend({ count: z.int() }).overwrite(doc => ({ ...doc, count: doc.count + 1 }))
    const [from, to] = [docsOf(Stamped), defineStore({ papers: collection(text, Stamped) })]
    const moving = defineUpgrade({
      from,
      to,
      changes: [],
      collections: { docs: { up: (key, doc, { newCollections }) => newCollections.papers.put(key, doc) } }
    })
    const { object, write } = await startStore([from, docsOf(Stamped), moving])
    await write(from, ({ docs }) => docs.put('a', { title: 'a', count: 0 }))
    expect((await (await object.rehearse(2)).run()).replayed?.refused).toBeUndefined()
    await object.upgrade()
    await object.commit()
    expect((await (await object.rehearse(3)).run()).after.entries).toBe(1)
  })

  it('a new normalisation stops a patch at the entries that it would change, and a change converts them', async () => {
    const Lower = z.object({ title: text.toLowerCase() })
    const v2 = docsOf(Lower)
    const rewrite = change(Titled, Lower, { loses: { title: 'its case' } })
    const start = async (next: typeof v2 | ReturnType<typeof defineUpgrade>) => {
      const store = await startStore([v1, next])
      await store.write(v1, ({ docs }) => Promise.all(['Ada', 'bob'].map(title => docs.put(title, { title }))))
      return store
    }
    const { replayed } = await (await (await start(v2)).object.rehearse(2)).run()
    expect(replayed?.refused).toMatchObject({
      keys: ['"docs/Ada"'],
      error: expect.stringContaining('would change value.title') as string
    })
    const { object, read } = await start(defineUpgrade({ from: v1, to: v2, changes: [rewrite] }) as never)
    await object.upgrade()
    expect(await read(v2, ({ docs }) => docs.get('Ada'))).toEqual({ title: 'ada' })
  })
})
