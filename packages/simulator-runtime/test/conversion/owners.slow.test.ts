// Two entries of the new version can have one key or one unique value in the old version. A rollback keeps the one that had it before.

import { cp } from 'node:fs/promises'
import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import { change, collection, defineUpgrade, type Collection } from '../../src/index.js'
import { openStateDatabase } from '../../src/state/database.js'
import { readStateMeta } from '../../src/state/meta.js'
import type { TestObject, TestObjectInit } from '../../src/testing/index.js'
import { defineStore, startStore } from '../fixtures/collections.js'

const [text, Lower, Any] = [z.string(), z.string().regex(/^[a-z]+$/), z.string()]
const indexes = { byEmail: { fields: ['email'], unique: true } } as const
const others = collection(text, z.int())
const anyVersion = {} as { collections: { users: never } }
type Views = { users: Collection<unknown, unknown, Record<string, unknown[]>> }

async function start(...args: Parameters<typeof startStore>) {
  const store = await startStore(...args)
  /** Writes the entries in one command. */
  const put = (entries: Record<string, object | null>) =>
    store.write(anyVersion, async ({ users }: Views) => {
      for (const [key, value] of Object.entries(entries)) await (value ? users.put(key, value) : users.del(key))
    })
  const list = async () =>
    Object.fromEntries(
      (await store.read(anyVersion, ({ users }: Views) => users.iterator().all())) as Array<[string, unknown]>
    )
  const findOwner = (email: string) =>
    store.read(anyVersion, ({ users }: Views) => users.index('byEmail').getKey(email))
  return { ...store, put, list, findOwner }
}

/** Continues on the files of a killed host. The version in their `meta` record says whether the rollback must run again. */
async function resumeRollback(versions: TestObjectInit['versions'], files: string) {
  const { current } = (await readStateMeta(files))!
  const store = await start(versions, {}, files, current)
  if (current > 1) await store.object.rollBack(1, 'transform')
  return store
}

async function commitAndSweep(object: TestObject): Promise<void> {
  await object.commit()
  await object.sweep()
}

describe('a contested key', () => {
  const Name = z.object({ name: text })
  const changes = [change(Lower, Any, { up: key => `${key}!`, down: key => key.replaceAll('!', '').toLowerCase() })]
  const byHand = {
    users: {
      up: (key: string, value: object, states: { newCollections: Views }) =>
        states.newCollections.users.put(`${key}!`, value),
      down: (key: string, value: object, states: { oldCollections: Views }) =>
        states.oldCollections.users.put(key.replaceAll('!', '').toLowerCase(), value)
    }
  }

  describe.each([
    ['in a whole new state', {}, { changes }],
    ['beside a collection that stays in place', { others }, { changes }],
    ['with functions of its own', { others }, { changes: [], collections: byHand }]
  ])('%s', (_, more, options) => {
    it.each([false, true])('stays with its owner (swept: %s)', async isSwept => {
      const [from, to] = [Lower, Any].map(Key => defineStore({ ...more, users: collection(Key, Name) }))
      const upgrade = defineUpgrade({ from, to, ...options } as never)
      const { object, put, list, readAside } = await start([from!, upgrade])
      await put({ ada: { name: 'first' } })
      await object.upgrade()
      const newcomers = { Ada: { name: 'earlier' }, ada: { name: 'same bytes' }, 'ada!!': { name: 'later' } }
      await put({ ...newcomers, 'ada!': { name: 'edited' } })
      if (isSwept) await commitAndSweep(object)
      await object.rollBack(1, 'transform')
      expect(await list()).toEqual({ ada: { name: 'edited' } })
      expect(await readAside()).toMatchObject(
        Object.fromEntries(Object.entries(newcomers).map(([key, value]) => [`!users!${key}`, value]))
      )
    })
  })

  it('is not taken by data outside collections', async () => {
    const users = collection(text, Name)
    const [from, to] = [defineStore({ users }), defineStore({ visitors: users })]
    const upgrade = defineUpgrade({ from, to, changes: [], collections: { users: { renamed: 'visitors' } } })
    const { object, put, list, write, readAside } = await start([from, upgrade])
    await put({ ada: { name: 'first' } })
    await object.upgrade()
    await write(to, (_, state) => state.sublevel('users').put('ada', { name: 'untyped' }))
    await object.rollBack(1, 'transform')
    expect([await list(), await readAside()]).toEqual([
      { ada: { name: 'first' } },
      { '!users!ada': { name: 'untyped' } }
    ])
  })
})

describe('a contested unique value', () => {
  const [Old, New] = [z.object({ email: Lower }), z.object({ email: Any })]
  const lowering = change(Old, New, {
    up: ({ email }) => ({ email }),
    down: ({ email }) => ({ email: email.toLowerCase() })
  })
  const [OldKey, NewKey] = [z.string(), z.string()]
  const rekeying = change(OldKey, NewKey, { up: key => key, down: key => key })
  function defineVersions(isRebuilt: boolean, more: object): TestObjectInit['versions'] {
    const from = defineStore({ ...more, users: collection(OldKey, Old, { indexes }) })
    const to = defineStore({ ...more, users: collection(isRebuilt ? NewKey : OldKey, New, { indexes }) })
    return [from, defineUpgrade({ from, to, changes: isRebuilt ? [lowering, rekeying] : [lowering] }), to]
  }
  const [ada, Ada, ADA] = [{ email: 'ada' }, { email: 'Ada' }, { email: 'ADA' }]

  describe.each([
    ['in place', defineVersions(false, {})],
    ['in a rebuilt collection', defineVersions(true, { others })],
    ['in a whole new state', defineVersions(true, {})]
  ])('%s', (_, versions) => {
    describe.each([false, true])('(swept: %s)', isSwept => {
      it.each([
        ['stays with an untouched owner', [{ a: Ada, z: ADA }], 'm', ['a', 'z']],
        ['stays with an owner that the same command writes', [{ a: Ada, m: ada }], 'm', ['a']],
        [
          'returns to an owner that has spelt it differently',
          [{ m: null }, { a: ada, z: Ada }, { m: ADA }],
          'm',
          ['a', 'z']
        ],
        ['goes to a newcomer if the owner is deleted', [{ a: Ada }, { m: null }], 'a', ['a']]
      ])('%s', async (_title, commands, owner, lossy) => {
        const { object, put, list, findOwner, readAside } = await start(versions)
        await put({ m: ada })
        await object.upgrade()
        for (const each of commands) await put(each)
        if (isSwept) await commitAndSweep(object)
        await object.restart()
        await object.rollBack(1, 'transform')
        expect([await list(), await findOwner('ada')]).toEqual([{ [owner]: ada }, owner])
        expect(Object.keys(await readAside())).toEqual(expect.arrayContaining(lossy.map(key => `!users!${key}`)))
      })
    })

    it('loses nothing if the host is killed after any write of the rollback', async () => {
      const copies: string[] = []
      let isCopying = false
      async function openState(path: string) {
        const db = await openStateDatabase(path)
        const batch = db.batch.bind(db) as (...given: unknown[]) => Promise<void>
        async function writeAndCopy(...args: unknown[]): Promise<void> {
          await batch(...args)
          if (isCopying)
            await cp(path, copies[copies.push(`${path}-killed-${copies.length}`) - 1]!, { recursive: true })
        }
        return Object.assign(db, { batch: writeAndCopy }) as typeof db
      }
      const { object, put } = await start(versions, { openState })
      await put({ m: ada })
      await object.upgrade()
      await put({ m: null })
      await put({ a: ada, m: ADA })
      isCopying = true
      await object.rollBack(1, 'transform')
      isCopying = false
      expect(copies.length).toBeGreaterThan(1)
      for (const copy of copies) {
        const resumed = await resumeRollback(versions, copy)
        expect(await resumed.list()).toEqual({ m: ada })
        expect(await resumed.listAside()).toContainEqual(['!users!a', ada])
      }
    })
  })

  it('stays with the spelling that the upgrade gives, if a later version has ended the record of owners', async () => {
    const { object, put, list } = await start(defineVersions(false, {}))
    await put({ m: ada })
    await object.upgrade()
    await put({ a: Ada, z: ADA })
    await commitAndSweep(object)
    await object.upgrade()
    await object.rollBack(2)
    await object.rollBack(1, 'transform')
    expect(await list()).toEqual({ m: ada })
  })

  it('stays with its owner through the rollback of two upgrades in one switch', async () => {
    const [from, first, second] = defineVersions(true, { others })
    const third = defineUpgrade({ from: second, to: second, changes: [] } as never)
    const { object, put, list } = await start([from, first!, third])
    await put({ m: ada })
    await object.upgrade(3)
    await put({ a: Ada })
    await object.rollBack(1, 'transform')
    expect(await list()).toEqual({ m: ada })
  })

  it('is not lost to both entries of a patch if its owner has a further duplicate', async () => {
    const User = z.object({ email: text, name: text })
    const both = { ...indexes, byName: { fields: ['name'], unique: true } } as const
    const { object, put, list } = await start([
      defineStore({ users: collection(text, User, { indexes: both }) }),
      defineStore({ users: collection(text, User) })
    ])
    await put({ m: { email: 'ada', name: 'm' } })
    await object.upgrade()
    await put({ a: { email: 'ada', name: 'a' }, b: { email: 'b', name: 'new' }, m: { email: 'ada', name: 'new' } })
    await object.rollBack(1)
    expect(await list()).toEqual({ m: { email: 'ada', name: 'new' } })
  })
})

it('an entry stays without its optional unique field if only that is invalid in the old type', async () => {
  const Old = z.object({ title: text, email: text.refine(each => each.endsWith('.org')).optional() })
  const New = z.object({ name: text, email: text.refine(each => each.includes('@')).optional() })
  const [from, to] = [
    defineStore({ users: collection(text, Old, { indexes }) }),
    defineStore({ users: collection(text, New, { indexes }) })
  ]
  const changes = [change(Old, New, { renamed: { title: 'name' } })]
  const { object, put, list, read } = await start([from, defineUpgrade({ from, to, changes })])
  await object.upgrade()
  await put({ a: { name: 'Ada', email: 'a@x.com' } })
  await object.rollBack(1, 'transform')
  expect(await list()).toEqual({ a: { title: 'Ada' } })
  expect(await read(from, ({ users }) => users.index('byEmail').keys().all())).toEqual(['a'])
})
