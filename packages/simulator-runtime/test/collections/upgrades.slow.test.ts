import { cp } from 'node:fs/promises'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import {
  change,
  collection,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  opaque,
  query,
  type ObjectContext,
  type StateView
} from '../../src/index.js'
import { openStateDatabase } from '../../src/state/database.js'
import { readMetaRecord } from '../../src/state/meta.js'
import type { TestObjectInit } from '../../src/testing/index.js'
import { defineStore, startStore } from '../fixtures/collections.js'

const text = z.string()
const User = z.object({ email: text })
const plain = defineStore({ users: collection(text, User) })
const unique = defineStore({
  users: collection(text, User, { indexes: { byEmail: { fields: ['email'], unique: true } } })
})

describe('a patch', () => {
  it('builds a new index before the switch, with the writes until then and the defaults of old entries', async () => {
    const Active = User.extend({ isActive: z.boolean().default(true) })
    const next = defineStore({ users: collection(text, Active, { indexes: { byActive: ['isActive', 'email'] } }) })
    const { object, write, read } = await startStore([plain, next])
    await write(plain, ({ users }) => Promise.all(['b', 'c'].map(key => users.put(key, { email: key }))))
    await object.prepare(2)
    await write(plain, ({ users }) => Promise.all([users.put('c', { email: 'a' }), users.put('d', { email: 'd' })]))
    await object.upgrade()
    expect(
      await read(next, ({ users }) =>
        users
          .index('byActive')
          .keys({ prefix: [true] })
          .all()
      )
    ).toEqual(['c', 'b', 'd'])
    expect(object.progress.filter(each => each.stage === 'transforming')).toEqual([])
  })

  it('indexes an old entry with the default of its own option of a union', async () => {
    const [Task, Bug, Note] = [
      z.object({ kind: z.literal('task') }),
      z.object({ kind: z.literal('bug') }),
      z.object({ kind: z.literal('note') })
    ]
    const old = defineStore({ cards: collection(text, z.discriminatedUnion('kind', [Task, Bug, Note])) })
    const Card = z.discriminatedUnion('kind', [
      Task.extend({ status: text.default('open') }),
      Bug.extend({ status: text.default('new') }),
      Note
    ])
    const next = defineStore({ cards: collection(text, Card, { indexes: { byStatus: ['status'] } }) })
    const { object, write, read } = await startStore([old, next])
    for (const kind of ['task', 'bug', 'note'] as const) await write(old, ({ cards }) => cards.put(kind, { kind }))
    await object.upgrade()
    const find = (status: string | undefined) =>
      read(next, ({ cards }) =>
        cards
          .index('byStatus')
          .keys({ prefix: [status] })
          .all()
      )
    expect([await find('open'), await find('new'), await find(undefined)]).toEqual([['task'], ['bug'], ['note']])
  })

  it.each([
    [z.date().default(new Date('2026-01-01')), new Date('2026-01-01')],
    [z.iso.date().default('9999-12-31'), '9999-12-31'],
    [z.int().default(Number.MAX_SAFE_INTEGER), Number.MAX_SAFE_INTEGER]
  ])('indexes an old entry with a constant default that looks like a time (%#)', async (due, value) => {
    const next = defineStore({ users: collection(text, User.extend({ due }), { indexes: { byDue: ['due'] } }) })
    const { object, write, read } = await startStore([plain, next])
    await write(plain, ({ users }) => users.put('a', { email: 'a' }))
    await object.upgrade()
    expect(await read(next, ({ users }) => users.index('byDue').getKey(value))).toBe('a')
  })

  it('forgets an index that was built for a cancelled upgrade', async () => {
    const { object, write, read } = await startStore([plain, unique])
    await object.prepare(2)
    await object.restart()
    await write(plain, ({ users }) => users.put('a', { email: 'late' }))
    await object.upgrade()
    expect(await read(unique, ({ users }) => users.index('byEmail').getKey('late'))).toBe('a')
  })

  it('stops at a violated unique index, and names the entries', async () => {
    const { object, write, read } = await startStore([plain, unique])
    await write(plain, ({ users }) => Promise.all(['a', 'b'].map(key => users.put(key, { email: 'same' }))))
    const message = 'the entries "users/a" and "users/b" have the same email in the unique index byEmail'
    await expect((await object.rehearse(2)).run()).rejects.toThrow(message)
    await expect(object.upgrade()).rejects.toThrow(message)
    expect(await read(plain, ({ users }) => users.keys().all())).toEqual(['a', 'b'])
  })

  describe('with a computed default', () => {
    const Joined = User.extend({ id: text.default(() => crypto.randomUUID()), rank: z.int().default(1) })
    const next = defineStore({ users: collection(text, Joined) })

    it('is stopped by an entry that lacks the field', async () => {
      const { object, write } = await startStore([plain, next])
      await write(plain, ({ users }) => users.put('a', { email: 'a' }))
      const { replayed } = await (await object.rehearse(2)).run()
      expect(replayed?.refused?.error).toContain('id is missing, and its default is a time or a random value')
    })

    it.each([
      ['a change', [change(User, Joined, { added: { id: 'unknown' } })]],
      ['no change', []]
    ])('needs an upgrade, which stores the field with %s', async (_, changes) => {
      const { object, write, read } = await startStore([plain, defineUpgrade({ from: plain, to: next, changes })])
      await write(plain, ({ users }) => users.put('a', { email: 'a' }))
      await object.upgrade()
      const readUser = () => read(next, ({ users }) => users.get('a'))
      expect(await readUser()).toEqual(await readUser())
    })
  })

  it('adopts a sublevel in place, and its rehearsal names the entries that do not have the type', async () => {
    const raw = defineStore()
    const { object, write, read } = await startStore([raw, unique])
    const entries = { a: { email: '$date:1', undeclared: 1 }, b: { email: 7 }, c: 'text' }
    await write(raw, (_, state) =>
      Promise.all(Object.entries(entries).map(entry => state.sublevel('users').put(...entry)))
    )
    const { replayed } = await (await object.rehearse(2)).run()
    expect(replayed?.refused).toMatchObject({
      keys: ['"users/b"', '"users/c"'],
      error: expect.stringContaining('email:') as string
    })
    await object.upgrade()
    expect(await read(unique, ({ users }) => users.index('byEmail').get('$date:1'))).toEqual(entries.a)
    await write(unique, ({ users }) => users.put('d', { email: 'd' }))
    expect(await object.rollBack(1)).not.toHaveProperty('collections')
    expect(await read(raw, (_, state) => state.sublevel('users').get('d'))).toEqual({ email: 'd' })
  })
})

describe('the rollback of a patch', () => {
  it('fits the entries to the old type, and sets only their originals aside', async () => {
    const short = text.refine(each => each.length < 4)
    const old = defineStore({
      notes: collection(text, z.strictObject({ title: short, tags: z.array(short).optional() }), {
        indexes: { byTag: ['tags[]'] }
      })
    })
    const Note = z.strictObject({ title: text, tags: z.array(text).optional(), due: text.optional() })
    const next = defineStore({ notes: collection(text, Note, { indexes: { byTag: ['tags[]'] } }) })
    const { object, write, read, readAside } = await startStore([old, next])
    await object.upgrade()
    const written = {
      a: { title: 'a' },
      b: { title: 'b', due: 'Friday', tags: ['x', 'too long'] },
      c: { title: 'too long', tags: ['x'] }
    }
    await write(next, ({ notes }) => Promise.all(Object.entries(written).map(entry => notes.put(...entry))))
    await object.rollBack(1)
    expect(await read(old, ({ notes }) => notes.values().all())).toEqual([written.a, { title: 'b', tags: ['x'] }])
    expect(await read(old, ({ notes }) => notes.index('byTag').keys().all())).toEqual(['b'])
    expect(await readAside()).toEqual({ '!notes!b': written.b, '!notes!c': written.c })
  })

  it.each([
    [
      'valibot reports only the first unknown field',
      v.strictObject({ title: v.string() }),
      { title: 'a', due: 'Friday', owner: 'ada' },
      { title: 'a' }
    ],
    [
      'each item of a long list has an unknown field',
      z.array(z.strictObject({ title: text })),
      new Array(250).fill({ title: 'a', isDone: false }),
      new Array(250).fill({ title: 'a' })
    ]
  ])('keeps the valid part of an entry if %s', async (_, type, written, kept) => {
    const old = defineStore({ notes: collection(text, type) })
    const next = defineStore({ notes: collection(text, z.unknown()) })
    const { object, write, read } = await startStore([old, next])
    await object.upgrade()
    await write(next, ({ notes }) => notes.put('a', written))
    await object.rollBack(1)
    expect(await read(old, ({ notes }) => notes.get('a'))).toEqual(kept)
  })

  it('loses nothing if the host is killed after any of its writes', async () => {
    const indexes = { byEmail: { fields: ['email'], unique: true } } as const
    const old = defineStore({ users: collection(text, z.strictObject({ email: text }), { indexes }) })
    const next = defineStore({ users: collection(text, z.strictObject({ email: text, bio: text.optional() })) })
    const copies: string[] = []
    let isCopying = false
    async function openState(path: string) {
      const db = await openStateDatabase(path)
      const batch = db.batch.bind(db)
      return Object.assign(db, {
        async batch(...args: Parameters<typeof batch>) {
          await (batch as (...given: unknown[]) => Promise<void>)(...args)
          if (!isCopying || (await readMetaRecord(db, path))?.meta.current !== 1) return
          copies.push(`${path}-killed-${copies.length}`)
          await cp(path, copies.at(-1)!, { recursive: true })
        }
      })
    }
    const { object, write } = await startStore([old, next], { openState })
    await write(old, ({ users }) => users.put('m', { email: 'taken' }))
    await object.upgrade()
    await write(next, ({ users }) =>
      Promise.all([users.put('a', { email: 'taken', bio: 'A' }), users.put('b', { email: 'b', bio: 'B' })])
    )
    isCopying = true
    await object.rollBack(1)
    isCopying = false
    expect(copies.length).toBeGreaterThan(3)
    for (const copy of copies.slice(0, 5)) {
      const { read, listAside } = await startStore([old, next], {}, copy)
      expect(await read(old, ({ users }) => users.index('byEmail').iterator().all())).toEqual([
        ['b', { email: 'b' }],
        ['m', { email: 'taken' }]
      ])
      expect(await listAside()).toEqual(
        expect.arrayContaining([
          ['!users!a', { email: 'taken', bio: 'A' }],
          ['!users!b', { email: 'b', bio: 'B' }]
        ])
      )
    }
  })

  it('builds a dropped unique index again, and sets the newer of two duplicates aside', async () => {
    const { object, write, read, readAside } = await startStore([unique, plain])
    await write(unique, ({ users }) => users.put('m', { email: 'taken' }))
    await object.upgrade()
    await write(plain, ({ users }) => Promise.all(['a', 'z'].map(key => users.put(key, { email: 'taken' }))))
    await write(plain, ({ users }) => users.put('n', { email: 'free' }))
    await object.rollBack(1)
    expect(await read(unique, ({ users }) => users.index('byEmail').keys().all())).toEqual(['n', 'm'])
    expect(Object.keys(await readAside())).toEqual(['!users!a', '!users!z'])
  })
})

describe('a derived upgrade', () => {
  const [OldId, NewId] = [z.int(), text.startsWith('n')]
  const [OldNote, NewNote] = [
    z.object({ id: OldId, title: text, at: z.date() }),
    z.object({ id: NewId, name: text, at: z.date() })
  ]
  const from = defineStore({
    notes: collection(OldId, OldNote, { indexes: { byTitle: ['title'] } }),
    users: unique.collections!.users
  })
  const to = defineStore({
    notes: collection(NewId, NewNote, { indexes: { byName: ['name'] } }),
    users: unique.collections!.users
  })
  const id = change(OldId, NewId, { up: old => `n${old}`, down: next => Number(next.slice(1)) })
  const note = change(OldNote, NewNote, { renamed: { title: 'name' } })
  const at = new Date(90_000)

  async function start(options: object = {}) {
    const started = await startStore([from, defineUpgrade({ from, to, changes: [id, note], ...options })])
    await started.write(from, async ({ notes, users }) => {
      for (const key of [1, 2]) await notes.put(key, { id: key, title: `title ${3 - key}`, at })
      await users.put('a', { email: 'a' })
    })
    return started
  }

  it.each(['in the background', 'in the pause'])('converts keys and values, and builds their indexes %s', async how => {
    const { object, read } = await start()
    if (how === 'in the background') await object.introduce(2)
    await object.upgrade()
    expect(await read(to, ({ notes }) => notes.index('byName').iterator().next())).toEqual([
      'n2',
      { id: 'n2', name: 'title 1', at }
    ])
    expect(await read(to, ({ users }) => users.index('byEmail').getKey('a'))).toBe('a')
  })

  it('is rolled back with right indexes, and sets aside what the old keys cannot hold', async () => {
    const { object, write, read, readAside } = await start()
    await object.upgrade()
    await write(to, ({ notes }) =>
      Promise.all(['n3', 'n03', 'none'].map(key => notes.put(key, { id: key, name: '', at })))
    )
    await object.rollBack(1, 'transform')
    expect(await read(from, ({ notes }) => notes.index('byTitle').keys().all())).toEqual([3, 2, 1])
    expect(Object.keys(await readAside())).toEqual(['!notes!n03', '!notes!none'])
  })

  it('stops if two keys become one', async () => {
    const merging = change(OldId, NewId, { up: () => 'n', down: () => 1, loses: 'the number' })
    const { object } = await start({ changes: [merging, note] })
    await expect(object.upgrade()).rejects.toThrow('the entries "notes/1" and "notes/2" write the same key')
  })

  it('excuses only the fields that `loses` names', async () => {
    const toMinute = (date: Date) => new Date(+date - (+date % 60_000))
    const converter = (name?: string) =>
      change(OldNote, NewNote, {
        up: old => ({ name: name ?? old.title, at: toMinute(old.at) }),
        down: next => ({ title: next.name }),
        loses: { at: 'the seconds' }
      })
    await (await start({ changes: [id, converter()] })).object.upgrade()
    const { object } = await start({ changes: [id, converter('')] })
    await expect(object.upgrade()).rejects.toThrow('"notes/1" cannot be converted: `down` does not restore value.title')
  })

  it('stops at data that no option covers, unless it is declared as unchanged', async () => {
    const [silent, declared] = [await start(), await start({ unchanged: ['jobs'] })]
    for (const { write } of [silent, declared]) await write(from, (_, state) => state.sublevel('jobs').put('1', 'run'))
    await expect(silent.object.upgrade()).rejects.toThrow(
      `the entry "jobs/1": add stored: { 'jobs': <old type> }, or unchanged: ['jobs']`
    )
    await declared.object.upgrade()
    expect(await declared.read(to, (_, state) => state.sublevel('jobs').get('1'))).toBe('run')
  })

  it('deletes the undeclared data that `drops` names, such as a hand-made index', async () => {
    const { object, read, write } = await start({ drops: ['byTitle'], unchanged: ['jobs'] })
    for (const name of ['byTitle', 'jobs']) await write(from, (_, state) => state.sublevel(name).put('1', 'run'))
    await object.upgrade()
    expect(await read(to, (_, state) => state.keys().all())).toEqual(['!jobs!1'])
  })

  it.each([
    [{ drops: ['byTitle'], unchanged: ['*'] }, ['!jobs!1', '!jobs!old/1', 'tmp:1']],
    [{ drops: ['byTitle', 'tmp:*'], stored: {} }, ['!jobs!1', '!jobs!old/1']],
    [{ drops: ['jobs/old'], stored: { '*': text } }, ['!byTitle!1', '!jobs!1', 'tmp:1']],
    [{ drops: ['jobs', 'byTitle'], unchanged: ['jobs/old', 'byTitle', '*'] }, ['!byTitle!1', '!jobs!old/1', 'tmp:1']]
  ])('gives each entry to the most specific name in %j', async (options, kept) => {
    const { object, read, write } = await start(options)
    for (const key of ['!byTitle!1', '!jobs!1', '!jobs!old/1', 'tmp:1'])
      await write(from, (_, state) => state.put(key, ''))
    await object.upgrade()
    expect(await read(to, (_, state) => state.keys().all())).toEqual(kept)
  })

  it('leaves data unchanged whose name is more specific than one in `stored`', async () => {
    const { object, read, write } = await start({ stored: { '*': OldId }, unchanged: ['count'] })
    for (const key of ['count', 'last']) await write(from, (_, state) => state.put(key, 1))
    await object.upgrade()
    expect(await read(to, (_, state) => state.getMany(['count', 'last']))).toEqual([1, 'n1'])
  })

  it.each([
    ['collections.notes(key) was number and is string', { changes: [note] }],
    ['collections.notes.title is gone', { changes: [id] }],
    ['collections.users is gone', { to: defineStore({ notes: to.collections!.notes }) }],
    ['must name its old fields', { changes: [id, { ...note, loses: 'everything' }] }],
    ['remove `stored.notes`', { stored: { notes: OldNote } }],
    ['names note, which is no collection of `from`', { collections: { note: { up: () => undefined } } }],
    ['`down` for the new one', { collections: { notes: { up: () => undefined } } }],
    ['pass the old class as `from`', { from: from.contract }]
  ])('is refused: %s', (message, options) => {
    expect(() => defineUpgrade({ from, to, changes: [id, note], ...(options as object) })).toThrow(message)
  })

  it('renames a collection, and drops a declared one', async () => {
    const next = defineStore({ accounts: unique.collections!.users })
    const upgrade = { to: next, changes: [], collections: { users: { renamed: 'accounts' } }, drops: ['notes'] }
    const { object, read } = await start(upgrade)
    await object.upgrade()
    expect(
      await read(next, async ({ accounts }, state) => [await accounts.keys().all(), await state.keys().all()])
    ).toEqual([['a'], []])
    await object.rollBack(1, 'transform')
    expect(await read(from, ({ users }) => users.index('byEmail').getKey('a'))).toBe('a')
  })

  it('lets one collection have functions of its own, which write other collections and drop entries', async () => {
    const old = defineStore({ sites: collection(text, z.object({ name: text, shareId: text.nullable() })) })
    const next = defineStore({
      sites: collection(text, z.object({ name: text })),
      shares: collection(text, z.object({ site: text }), { indexes: { bySite: ['site'] } })
    })
    const upgrade = defineUpgrade({
      from: old,
      to: next,
      changes: [],
      collections: {
        sites: {
          async up(site, { name, shareId }, { newCollections: { sites, shares } }) {
            if (name !== '') await sites.put(site, { name })
            if (shareId !== null) await shares.put(shareId, { site })
          },
          async down(site, { name }, { oldCollections: { sites }, newCollections: { shares } }) {
            await sites.put(site, { name, shareId: (await shares.index('bySite').getKey(site)) ?? null })
          }
        }
      }
    })
    const { object, write, read, readAside } = await startStore([old, upgrade])
    await write(old, ({ sites }) =>
      Promise.all([sites.put('a', { name: 'A', shareId: 's1' }), sites.put('b', { name: '', shareId: null })])
    )
    await object.introduce(2)
    await object.upgrade()
    await write(next, ({ shares }) => shares.put('s2', { site: 'a' }))
    await object.rollBack(1, 'transform')
    expect(await read(old, ({ sites }) => sites.iterator().all())).toEqual([['a', { name: 'A', shareId: 's1' }]])
    expect(await readAside()).toHaveProperty(['!shares!s2'], { site: 'a' })
  })
})

describe('the new collection of a patch that was rolled back', () => {
  const Renamed = z.object({ mail: text })
  const changes = [change(User, Renamed, { renamed: { email: 'mail' } })]
  const tags = collection(z.int(), z.object({ label: text }), { indexes: { byLabel: ['label'] } })
  const tagged = defineStore({ ...plain.collections!, tags })

  /** Rolls the patch back, and then replaces it with other versions, as a repair does. */
  async function start(later: Array<TestObjectInit['versions'][number]>, before?: (state: StateView) => Promise<void>) {
    let directory = ''
    const openState = (path: string) => openStateDatabase((directory = path))
    const { object, write } = await startStore([plain, tagged], { openState })
    await write(plain, (_, state) => before?.(state))
    await object.upgrade()
    await write(tagged, each => each.tags.put(7, { label: 'urgent' }))
    await object.restart()
    await object.rollBack(1)
    await object.restart()
    await object.close()
    return startStore([plain, ...later], {}, directory)
  }

  describe.each([
    ['in place', {}],
    ['into a whole new state', { collections: { users: { renamed: 'people' } } }]
  ])('if the upgrade converts %s', (_, options) => {
    const people = { ['collections' in options ? 'people' : 'users']: collection(text, Renamed) }
    const [without, withTags] = [defineStore(people), defineStore({ ...people, tags })]

    it.each([
      ['that upgrade', [defineUpgrade({ from: plain, to: withTags, changes, ...options })]],
      [
        'a later one',
        [
          defineUpgrade({ from: plain, to: without, changes, ...options }),
          defineUpgrade({ from: without, to: without, changes: [] }),
          withTags
        ]
      ]
    ])('stops no derived upgrade, and has its entries again when %s declares it', async (_which, later) => {
      const { object, read } = await start(later)
      for (const version of later.keys()) {
        await (await object.rehearse(version + 2)).run()
        await object.upgrade()
        await object.commit()
        await object.sweep()
      }
      expect(await read(tagged, each => each.tags.index('byLabel').iterator().all())).toEqual([
        [7, { label: 'urgent' }]
      ])
    })
  })

  const users = collection(text, Renamed)

  it('is validated by the rehearsal of an upgrade that gives it another type', async () => {
    const to = defineStore({ users, tags: collection(z.int(), z.int()) })
    const { object } = await start([defineUpgrade({ from: plain, to, changes })])
    await expect((await object.rehearse(2)).run()).rejects.toThrow('tags/7')
  })

  it('is deleted by `drops`', async () => {
    const to = defineStore({ users })
    const { object, read } = await start([defineUpgrade({ from: plain, to, changes, drops: ['tags'] })])
    await object.upgrade()
    expect(await read(to, (_, state) => state.keys().all())).toEqual([])
  })

  it('still needs a name in the upgrade if the old class has stored data there', async () => {
    const upgrade = defineUpgrade({ from: plain, to: defineStore({ users }), changes })
    const { object } = await start([upgrade], state => state.sublevel('tags').put('own', { label: 'own' }))
    await expect(object.upgrade()).rejects.toThrow("unchanged: ['tags']")
  })
})

describe('a converter with a lookup', () => {
  const [OldNote, NewNote] = [z.object({ refund: text }), z.object({ refund: text, amount: z.int() })]
  function defineNotes<Note extends typeof OldNote | typeof NewNote>(note: Note) {
    const contract = defineContract('Notes', {
      refund: command(z.tuple([text, z.int()]), z.void()),
      amount: query(z.tuple([text]), z.int()),
      put: command(z.tuple([text, note]), z.void()),
      list: query(z.tuple([]), z.array(note))
    })
    const collections = { refunds: collection(text, z.int()), notes: collection(text, note as z.ZodType) }
    class Notes {
      constructor(readonly ctx: ObjectContext<unknown, typeof collections>) {}
      refund(key: string, amount: number) {
        return this.ctx.collections.refunds.put(key, amount)
      }
      async amount(key: string) {
        return (await this.ctx.collections.refunds.get(key)) ?? Promise.reject(new Failed('no such refund'))
      }
      put(key: string, value: unknown) {
        return this.ctx.collections.notes.put(key, value)
      }
      list() {
        return this.ctx.collections.notes.values().all()
      }
    }
    return defineClass(contract, Notes as never, { collections })
  }
  const [from, to] = [defineNotes(OldNote), defineNotes(NewNote)]
  const upgradeWith = (up: (refund: string, lookup: { amount(key: string): number; list(): unknown }) => number) =>
    defineUpgrade({
      from,
      to,
      changes: [
        change(OldNote, NewNote, {
          up: (old, convert) => ({ amount: up(old.refund, convert.lookup(from.contract)) }),
          down: () => ({})
        })
      ]
    })

  it('converts calls and stored entries, with the values at the time of the switch', async () => {
    const { object } = await startStore([from, upgradeWith((refund, lookup) => lookup.amount(refund))])
    const [v1, v2] = [object.at(1, from.contract), object.at(2, to.contract)]
    for (const key of ['a', 'b']) await v1.refund(key, 5).then(() => v1.put(key, { refund: key }))
    await object.introduce(2)
    expect(await v2.list()).toEqual([
      { refund: 'a', amount: 5 },
      { refund: 'b', amount: 5 }
    ])
    await expect(v2.put('c', { refund: 'a', amount: 4 })).rejects.toMatchObject({ code: 'Disallowed' })
    await object.prepare(2)
    await v1.refund('b', 6)
    await object.upgrade()
    await v1.put('c', { refund: 'a' })
    await expect(v1.put('d', { refund: 'unknown' })).rejects.toMatchObject({ code: 'Failed' })
    expect((await v2.list()).map(each => each.amount)).toEqual([5, 6, 5])
  })

  it('may use only a query that both versions share', async () => {
    const { object } = await startStore([from, upgradeWith((_, lookup) => Number(lookup.list()))])
    await object.at(1, from.contract).put('a', { refund: 'a' })
    await expect(object.upgrade()).rejects.toThrow(
      'looks up list, which must be a query that both versions have with the same types'
    )
  })
})

describe('hand-written code', () => {
  const people = defineStore({
    people: collection(z.int(), z.object({ mail: text }), { indexes: { byMail: ['mail'] } })
  })

  it('can use collections in a transform, and its reverse leaves only readable entries', async () => {
    const upgrade = defineUpgrade({
      from: unique,
      to: people,
      async transform({ oldCollections: { users }, newCollections }) {
        for await (const [key, { email }] of users.index('byEmail').iterator())
          await newCollections.people.put(Number(key), { mail: email })
      },
      reverse: {
        loses: 'nothing',
        async transform({ newCollections, oldState }) {
          for await (const [key, { mail }] of newCollections.people.iterator())
            await oldState.sublevel('users').put(String(key), { email: mail || null })
        }
      }
    })
    const { object, write, read } = await startStore([unique, upgrade])
    await write(unique, ({ users }) => users.put('1', { email: 'a' }))
    await object.upgrade()
    expect(await read(people, each => each.people.index('byMail').getKey('a'))).toBe(1)
    await write(people, each => Promise.all([each.people.put(0, { mail: 'a' }), each.people.put(2, { mail: '' })]))
    await object.rollBack(1, 'transform')
    expect(await read(unique, ({ users }) => users.iterator().all())).toEqual([['1', { email: 'a' }]])
  })

  it('can use collections in the initial state', async () => {
    const seeded = defineStore(unique.collections, { initialize: (_, { users }) => users.put('root', { email: 'r' }) })
    const { read } = await startStore([seeded])
    expect(await read(seeded, ({ users }) => users.index('byEmail').getKey('r'))).toBe('root')
  })

  it('can use collections in a twin, whose indexes follow both versions', async () => {
    function defineSide<Field extends 'email' | 'mail'>(field: Field) {
      const contract = defineContract('Users', {
        add: command(z.tuple([text, text]), z.void()),
        find: query(z.tuple([z.literal(field), text]), text.optional())
      })
      const collections = {
        users: collection(text, z.record(text, text), { indexes: { index: [field] as never as ['x'] } })
      }
      class Users {
        constructor(readonly ctx: ObjectContext<unknown, typeof collections>) {}
        add(key: string, address: string) {
          return this.ctx.collections.users.put(key, { [field]: address })
        }
        find(_: string, address: string) {
          return this.ctx.collections.users.index('index').getKey(address)
        }
        $add({ args }: { args: [string, string] }) {
          return this.add(...args).then(() => opaque)
        }
      }
      return { Users, definition: defineClass(contract, Users as never, { collections }) }
    }
    const [old, next] = [defineSide('email'), defineSide('mail')]
    const upgrade = defineUpgrade({
      from: old.definition,
      to: next.definition,
      twin: {
        future: next.Users,
        past: old.Users,
        async map(entry, { oldCollections, newCollections }) {
          const [key, user] = oldCollections.users.decode(entry) ?? []
          if (key !== undefined) await newCollections.users.put(key, { mail: user?.['email'] ?? '' })
        }
      }
    })
    const { object } = await startStore([old.definition, upgrade])
    const [v1, v2] = [object.at(1, old.definition.contract), object.at(2, next.definition.contract)]
    await v1.add('before', 'a')
    await object.introduce(2)
    await v1.add('between', 'b')
    await object.upgrade()
    await v2.add('after', 'c')
    await object.restart()
    expect([await v2.find('mail', 'a'), await v2.find('mail', 'b'), await v1.find('email', 'c')]).toEqual([
      'before',
      'between',
      'after'
    ])
  })
})
