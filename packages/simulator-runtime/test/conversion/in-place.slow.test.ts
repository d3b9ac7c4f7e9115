import { randomUUID } from 'node:crypto'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { useAndClose } from '@instar/formats'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import * as z from 'zod'
import { restoreRetainedState } from '../../src/peer.js'
import { change, collection, defineUpgrade, type Change } from '../../src/index.js'
import { openStateDatabase, type LevelOperation } from '../../src/state/database.js'
import { readStateMeta } from '../../src/state/meta.js'
import type { TestObjectInit } from '../../src/testing/index.js'
import { defineStore, startStore } from '../fixtures/collections.js'

const text = z.string()
const [Old, New] = [z.object({ title: text }), z.object({ name: text })]
const users = collection(text, z.int())
const v1 = defineStore({ users, notes: collection(text, Old) })
const v2 = defineStore({ users, notes: collection(text, New) })
const down = ({ name }: { name: string }) => ({ title: name })
const upgradeWith = (given: Change, options: object = {}) =>
  defineUpgrade({ from: v1, to: v2, changes: [given], ...options })
const renamed = change(Old, New, { renamed: { title: 'name' } })
const rename = upgradeWith(renamed)

/** Starts version 1 with the notes `a` and `b`. `listStored` returns the stored values of the notes, as Level has them. */
async function start(later: Array<TestObjectInit['versions'][number]>, overrides: TestObjectInit['overrides'] = {}) {
  let level: Awaited<ReturnType<typeof openStateDatabase>>
  const openState = async (directory: string) => (level = await openStateDatabase(directory))
  const store = await startStore([v1, ...later], { openState, ...overrides })
  await store.write(v1, ({ notes }) => Promise.all(['a', 'b'].map(title => notes.put(title, { title }))))
  const listStored = async () =>
    (await level.keys({}).all()).flatMap(key => (key.includes('!notes!') ? String(level.getSync(key)) : []))
  const listNotes = () => store.read(v2, ({ notes }) => notes.values().all())
  const readFormat = async () => /"format":(\d)/.exec(String(level.getSync(Buffer.from('meta'))))?.[1]
  return { ...store, listStored, listNotes, readFormat, level: () => level, directory: () => level.location! }
}

describe('a conversion in place', () => {
  it('keeps the old form until the previous state expires, also for new writes', async () => {
    const { object, write, listStored, listNotes, readFormat, directory } = await start([rename])
    await object.upgrade()
    await write(v2, ({ notes }) => notes.put('c', { name: 'c' }))
    await object.commit()
    await object.host.swept()
    expect(await listStored()).toEqual(['{"title":"a"}', '{"title":"b"}', '{"title":"c"}'])
    expect(await object.host.describeConversions()).toEqual([
      { version: 2, collections: ['notes'], phase: 'retained', share: 0 }
    ])
    expect(await readFormat()).toBe('2')

    await object.sweep()
    expect(await listStored()).toEqual(['{"name":"a"}', '{"name":"b"}', '{"name":"c"}'])
    expect(await listNotes()).toEqual([{ name: 'a' }, { name: 'b' }, { name: 'c' }])
    expect([await object.host.describeConversions(), await readFormat()]).toEqual([[], '1'])
    await expect.poll(() => readdir(join(directory(), 'checkpoints'))).toEqual([])
  })

  it('does not sweep in its trial, and reads no entry at the switch, in a rollback or in a revert', async () => {
    const { object, listStored } = await start([rename])
    const expectNoPause = () => expect(object.progress.filter(each => each.stage === 'transforming')).toEqual([])
    await object.upgrade()
    await object.sweep()
    expect(await object.host.describeConversions()).toMatchObject([{ phase: 'trial', share: 0 }])
    await object.rollBack(1, 'transform')
    await object.upgrade()
    await object.commit()
    await object.sweep()
    await object.rollBack(1, 'transform')
    expect(await listStored()).toEqual(['{"title":"a"}', '{"title":"b"}'])
    expectNoPause()
  })

  it('reverts after a sweep, although the cleanup finds the new cursor while it is being synced', async () => {
    const { object, listStored, level } = await start([rename])
    await object.upgrade()
    await object.commit()
    await expect.poll(() => object.host.stats().cleaning).toBe(false)
    // Hold the cleanup that the sweep starts, until the revert has written its cursor.
    const [db, written] = [level(), Promise.withResolvers<undefined>()]
    const [keys, batch] = [db.keys.bind(db), db.batch.bind(db)]
    const listKeysLater = (range: object) => ({ all: () => written.promise.then(() => keys(range).all()) })
    Object.assign(db, { keys: listKeysLater })
    await object.sweep()

    async function writeSlowly(operations: LevelOperation[], options: object): Promise<void> {
      Object.assign(db, { batch })
      await batch(operations, options)
      written.resolve(undefined)
      const isCursorDeleted = (): boolean => operations.some(({ key }) => db.getSync(key) === undefined)
      await expect.poll(() => isCursorDeleted() || object.host.stats().waiting > 0).toBe(true)
    }
    Object.assign(db, { batch: writeSlowly })
    await object.rollBack(1, 'transform')
    expect(await listStored()).toEqual(['{"title":"a"}', '{"title":"b"}'])
  })

  it('sweeps the earlier of two conversions, although its previous state is retained', async () => {
    const Third = z.object({ label: text })
    const to = defineStore({ users, notes: collection(text, Third) })
    const changes = [change(New, Third, { renamed: { name: 'label' } })]
    const { object, listStored, listNotes } = await start([rename, defineUpgrade({ from: v2, to, changes })])
    for (const version of [2, 3]) {
      await object.upgrade(version)
      await object.commit()
    }
    await object.host.swept()
    expect(await listStored()).toEqual(['{"name":"a"}', '{"name":"b"}'])
    expect(await listNotes()).toEqual([{ label: 'a' }, { label: 'b' }])
  })

  it('keeps a written value whose `down` changes its input', async () => {
    const Tagged = z.object({ tags: z.array(text) })
    const to = defineStore({ users, notes: collection(text, Tagged) })
    const sorting = change(Old, Tagged, {
      up: ({ title }) => ({ tags: title.split(',') }),
      down: ({ tags }) => ({ title: tags.sort().join() })
    })
    const { object, write, read } = await start([upgradeWith(sorting, { to })])
    await object.upgrade()
    await write(to, ({ notes }) => notes.put('a', { tags: ['z', 'a'] }))
    expect(await read(to, ({ notes }) => notes.get('a'))).toEqual({ tags: ['z', 'a'] })
  })

  it('reads the same values after the time zone of the machine has changed', async () => {
    onTestFinished(() => void vi.unstubAllEnvs())
    vi.stubEnv('TZ', 'UTC')
    const up = ({ title }: { title: string }) => ({ name: `${title}${new Date(0).getHours()}` })
    const local = change(Old, New, { up, down: ({ name }) => ({ title: name.slice(0, 1) }) })
    const { object, listNotes } = await start([upgradeWith(local)])
    await object.upgrade()
    vi.stubEnv('TZ', 'Asia/Tokyo')
    await object.restart()
    expect([await listNotes(), new Date(0).getHours()]).toEqual([[{ name: 'a0' }, { name: 'b0' }], 9])
  })

  it('ends at the commit, and is not shown, if the upgrade changes no collection', async () => {
    const { object } = await start([defineUpgrade({ from: v1, to: v1, changes: [] })])
    await object.upgrade()
    expect(await object.host.describeConversions()).toEqual([])
    await object.commit()
    await object.host.swept()
    expect((await object.restart()).conversions).toBeUndefined()
  })

  it('reruns a live query for a write, and not for the sweep', async () => {
    const stale: Array<number | 'all'> = []
    const { object, write, watch } = await start([rename], { onStale: ids => stale.push(...[ids].flat()) })
    await object.upgrade()
    await object.commit()
    await watch(1)(v2, ({ notes }) => notes.get('a'))
    await watch(2)(v2, ({ notes }) => notes.values().all())
    await object.sweep()
    expect(stale).toEqual([])
    await write(v2, ({ notes }) => notes.put('a', { name: 'x' }))
    expect(stale.toSorted()).toEqual([1, 2])
  })

  it('shows a query the entries of its own moment, while a whole sweep passes', async () => {
    const { object, read } = await start([rename])
    await object.upgrade()
    await object.commit()
    const found = await read(v2, async ({ notes }) => {
      await object.sweep()
      return [await notes.get('a'), ...(await notes.values().all())]
    })
    expect(found).toEqual([{ name: 'a' }, { name: 'a' }, { name: 'b' }])
  })

  it('sets aside the later of two entries that an old unique index cannot both hold', async () => {
    const from = defineStore({ notes: collection(text, Old, { indexes: { by: { fields: ['title'], unique: true } } }) })
    const to = defineStore({ notes: collection(text, New, { indexes: { by: { fields: ['name'], unique: true } } }) })
    const changes = [
      change(Old, New, { up: ({ title }) => ({ name: title }), down: ({ name }) => ({ title: name.toLowerCase() }) })
    ]
    const { object, write, read, readAside } = await startStore([from, defineUpgrade({ from, to, changes })])
    await write(from, ({ notes }) => Promise.all(['m', 'n'].map(title => notes.put(title, { title }))))
    await object.upgrade()
    await write(to, async ({ notes }) => {
      await notes.del('n')
      await notes.put('m', { name: 'n' })
      await notes.put('n', { name: 'm' })
    })
    await write(to, ({ notes }) => notes.put('a', { name: 'M' }))
    await object.rollBack(1, 'transform')
    expect(await read(from, ({ notes }) => notes.index('by').keys().all())).toEqual(['n', 'm'])
    expect(await readAside()).toEqual({ '!notes!a': { name: 'M' } })
  })
})

describe('the check before the switch', () => {
  const up = ({ title }: { title: string }) => {
    if (title === 'bad') throw new Error('no good')
    return { name: title }
  }

  it.each([
    ['during the rehearsal', false],
    ['just before the switch', true]
  ])('cancels the upgrade for a write %s, and keeps that write', async (_, isLate) => {
    const { object, write, read } = await start([upgradeWith(change(Old, New, { up, down }))])
    const writeBadNote = () => write(v1, ({ notes }) => notes.put('c', { title: 'bad' }))
    const rehearsal = await object.rehearse(2)
    if (!isLate) await writeBadNote()
    await rehearsal.run()
    await object.prepare(2, undefined, true)
    if (isLate) await writeBadNote()
    await expect(object.upgrade()).rejects.toThrow('the entry "notes/c" cannot be converted: no good')
    expect(object.progress.filter(each => each.stage === 'transforming')).toEqual([])
    expect(await read(v1, ({ notes }) => notes.get('c'))).toEqual({ title: 'bad' })
  })

  it('reads only the entries that have changed since the rehearsal', async () => {
    const seen: string[] = []
    const noting = ({ title }: { title: string }) => ({ name: (seen.push(title), title) })
    const { object, write } = await start([upgradeWith(change(Old, New, { up: noting, down }))])
    await (await object.rehearse(2)).run()
    await write(v1, ({ notes }) => notes.put('c', { title: 'c' }))
    seen.length = 0
    await object.prepare(2, undefined, true)
    await object.upgrade()
    expect(new Set(seen)).toEqual(new Set(['c']))
  })

  let counter = 0
  it.each([
    ['uses the clock', () => Date.now()],
    ['uses the clock', () => Temporal.Now.plainDateISO().toString()],
    ['uses random numbers', () => Math.random() < 2],
    ['uses random numbers', () => randomUUID()],
    ['uses the locale', () => 'a'.localeCompare('b')],
    ['gives another result each time', () => counter++]
  ])('refuses a converter that %s for an entry unlike all samples (%#)', async (what, create) => {
    const Stamped = Old.extend({ stamp: text })
    const to = defineStore({ users, notes: collection(text, Stamped) })
    const up = ({ title }: { title: string }) => ({ stamp: title === 'b' ? String(create()) : '' })
    const changes = [change(Old, Stamped, { up, down: () => ({}) })]
    const { object } = await start([defineUpgrade({ from: v1, to, changes })])
    await expect((await object.rehearse(2)).run()).rejects.toThrow(`a converter ${what}: use only its first parameter`)
  })

  it('refuses data outside collections that the upgrade does not know', async () => {
    const { object, write } = await start([rename])
    await write(v1, (_, state) => state.sublevel('cache').put('k', 1))
    await expect(object.upgrade()).rejects.toThrow("add stored: { 'cache': <old type> }")
  })
})

describe('beside a conversion in place', () => {
  it('data outside collections is rebuilt, and converted back', async () => {
    const { object, write, read, listStored } = await start([upgradeWith(renamed, { stored: { drafts: Old } })])
    const listDrafts = () => read(v1, (_, state) => state.sublevel('drafts').iterator().all())
    await write(v1, (_, state) => Promise.all(['d', 'e'].map(title => state.sublevel('drafts').put(title, { title }))))
    await object.upgrade()
    await write(v2, (_, state) => state.sublevel('drafts').del('d'))
    expect([await listDrafts(), await listStored()]).toEqual([
      [['e', { name: 'e' }]],
      ['{"title":"a"}', '{"title":"b"}']
    ])
    await object.rollBack(1, 'transform')
    expect(await listDrafts()).toEqual([['e', { title: 'e' }]])
  })

  describe('a hand-written function', () => {
    const from = defineStore({ users, tags: users, guests: users })
    const to = defineStore({ users, tags: users })
    type Writable = Record<string, { put(key: string, value: number): Promise<void> }>
    const merge = async (up: (key: string, value: number, states: { newCollections: Writable }) => unknown) => {
      const upgrade = defineUpgrade({ from, to, changes: [], collections: { guests: { up } } })
      const { object, write, read } = await startStore([from, upgrade])
      await write(from, each => Promise.all([each.users.put('u', 1), each.guests.put('g', 2)]))
      await object.upgrade()
      return read(to, each => each.users.keys().all())
    }

    it('can add entries to a collection that it names', async () => {
      expect(await merge((key, value, states) => states.newCollections['users']?.put(key, value))).toEqual(['g', 'u'])
    })

    it('fails the upgrade if it writes to a collection that stays in place', async () => {
      const name = 'users'
      await expect(merge((key, value, states) => states.newCollections[name]?.put(key, value))).rejects.toThrow(
        'writes to users without naming it'
      )
    })
  })
})

describe('after an unfinished conversion', () => {
  it('a patch validates and indexes the new form, and its fields survive', async () => {
    const patch = defineStore({
      users,
      notes: collection(text, New.extend({ stars: z.int().optional() }), { indexes: { byName: ['name'] } })
    })
    const { object, write, read } = await start([rename, patch])
    await object.upgrade()
    await object.commit()
    expect((await (await object.rehearse(3)).run()).replayed).toEqual({ readCount: 2 })
    await object.upgrade()
    await write(patch, ({ notes }) => notes.put('a', { name: 'z', stars: 5 }))
    await object.crash()
    expect(await read(patch, ({ notes }) => notes.index('byName').values().all())).toEqual([
      { name: 'b' },
      { name: 'z', stars: 5 }
    ])
  })

  it('a hand-written transform reads the new form', async () => {
    const to = defineStore()
    const copy = defineUpgrade({
      from: v2,
      to,
      transform: async ({ oldState, newState }) => newState.put('all', await oldState.sublevel('notes').values().all())
    })
    const { object, read } = await start([rename, copy])
    await object.upgrade()
    await object.commit()
    await object.upgrade()
    expect(await read(to, (_, state) => state.get('all'))).toEqual([{ name: 'a' }, { name: 'b' }])
  })

  it('the operator can restore the state of the switch, and undo that', async () => {
    const { object, write, directory } = await start([rename])
    await object.upgrade()
    await write(v2, ({ notes }) => notes.put('a', { name: 'later' }))
    await object.commit()
    await object.close()
    const restoreNewest = async () => {
      const generation = (await readStateMeta(directory()))?.kept?.at(-1)?.generation ?? 0
      const meta = await restoreRetainedState({ directory: directory(), generation, className: 'Store', nowMs: 0 })
      const key = Buffer.from(`d!${meta.spaces.object}!!notes!a`)
      const stored = await useAndClose(await openStateDatabase(directory()), db => Promise.resolve(db.getSync(key)))
      return [meta.current, String(stored), meta.conversions?.some(each => each.state === meta.spaces.object)]
    }
    expect(await restoreNewest()).toEqual([1, '{"title":"a"}', false])
    expect(await restoreNewest()).toEqual([2, '{"title":"later"}', true])
  })
})
