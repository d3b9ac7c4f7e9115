import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import { defaultHostLimits } from '../../src/default-limits.js'
import { change, collection, defineUpgrade } from '../../src/index.js'
import { defineStore, startStore } from '../fixtures/collections.js'
import { createRegisterVersions } from '../fixtures/registers.js'

const tags = z.array(z.string()).default([])
const [Old, New] = [z.object({ title: z.string(), tags }), z.object({ name: z.string(), tags })]
const v1 = defineStore({ notes: collection(z.string(), Old, { indexes: { byTag: ['tags[]', 'title'] } }) })
const v2 = defineStore({ notes: collection(z.string(), New, { indexes: { byTag: ['tags[]', 'name'] } }) })
const rename = defineUpgrade({
  from: v1,
  to: v2,
  unchanged: ['*'],
  changes: [change(Old, New, { renamed: { title: 'name' } })]
})

const small = {
  stateKeyBytesMax: 10,
  stateValueBytesMax: 200,
  indexRowsMax: 5,
  indexRowBytesMax: 300,
  commandWritesMax: 20,
  commandWriteBytesMax: 2000
}
const text = (length: number): string => 'x'.repeat(length)
const names = (length: number): string[] => Array.from({ length }, (_, i) => `${i}`)
const failed = (part: string): unknown =>
  expect.objectContaining({ code: 'Failed', message: expect.stringContaining(part) as unknown })

describe('the limits of one entry', () => {
  it.each([
    ['a key of notes has 16385 bytes', text(16_385), { title: '' }],
    ['a value of notes has', 'k', { title: text(defaultHostLimits.stateValueBytesMax) }],
    ['has 100001 index rows', 'k', { title: '', tags: names(100_001) }],
    ['the index rows of an entry of notes have', 'k', { title: 'é'.repeat(1_000_000), tags: names(50_000) }]
  ])('refuse a put and a whole batch: %s', async (message, key, value) => {
    const { write, read } = await startStore([v1])
    await expect(write(v1, ({ notes }) => notes.put(key, value))).rejects.toEqual(failed(message))
    await write(v1, async ({ notes }) => {
      const batch = notes.batch([
        { type: 'put', key: 'first', value: { title: '' } },
        { type: 'put', key, value }
      ])
      await expect(batch).rejects.toThrow(message)
    })
    expect(await read(v1, ({ notes }) => notes.keys().all())).toEqual([])
  })

  it('apply to ctx.state, and allow the largest key and value', async () => {
    const { write, read } = await startStore([v1], { limits: small })
    await write(v1, async (_, state) => {
      await expect(state.put(text(11), 1)).rejects.toThrow('a key of ctx.state has 11 bytes')
      const batch = state.sublevel('s').batch<string, unknown>([
        { type: 'put', key: 'a', value: 1 },
        { type: 'put', key: 'b', value: text(199) }
      ])
      await expect(batch).rejects.toThrow('a value of ctx.state has 201 bytes')
      await state.put(text(10), text(198))
    })
    expect(await read(v1, (_, state) => state.keys().all())).toEqual([text(10)])
  })
})

describe('the limits of one command', () => {
  it.each([
    ['many', names(21), 1],
    ['large', names(11), text(190)]
  ])('fail a command whose writes are too %s, even if it catches the error', async (_, keys, value) => {
    const { write, read } = await startStore([v1], { limits: small })
    const writing = write(v1, (_, state) => Promise.allSettled(keys.map(key => state.put(key, value))))
    await expect(writing).rejects.toEqual(failed('split the work into several commands'))
    expect(await read(v1, (_, state) => state.keys().all())).toEqual([])
  })

  it('count only the last value of a key', async () => {
    const { write } = await startStore([v1], { limits: small })
    await expect(
      write(v1, (_, state) => Promise.all(names(100).map(() => state.put('k', text(190)))))
    ).resolves.toHaveLength(100)
  })

  it('undo a clear of too many entries, which then works in parts', async () => {
    const { write, read } = await startStore([v1], { limits: small })
    for (const key of names(15)) await write(v1, ({ notes }) => notes.put(key, { title: '', tags: ['t'] }))
    const list = () => read(v1, ({ notes }) => notes.index('byTag').keys().all())
    await expect(write(v1, ({ notes }) => notes.clear().catch(() => undefined))).rejects.toEqual(
      failed('clear({ limit })')
    )
    expect(await list()).toHaveLength(15)
    for (const limit of [10, 10]) await write(v1, ({ notes }) => notes.clear({ limit }))
    expect(await list()).toEqual([])
  })

  it('withdraw a future simulation object whose shadow exceeds them, and keep the command', async () => {
    const { object } = await startStore(createRegisterVersions(2), { limits: { commandWritesMax: 1 } })
    await object.introduce(2)
    await object.call(1, 'put1', ['k', [1]])
    expect(await object.call(1, 'get', ['k'])).toEqual([1])
    await expect(object.call(2, 'get', ['k'])).rejects.toMatchObject({ code: 'NotYet' })
  })
})

describe('a stored entry beyond all limits', () => {
  const [key, value] = [text(50), { title: text(3000), tags: names(50) }]

  async function start() {
    const limits = {}
    const store = await startStore([v1, rename], { limits })
    await store.write(v1, ({ notes }, state) => Promise.all([notes.put(key, value), state.put(key, value)]))
    Object.assign(limits, small)
    await store.object.restart()
    await expect(store.write(v1, ({ notes }) => notes.put(key, value))).rejects.toEqual(failed('a key of notes'))
    return store
  }

  it.each(['del', 'clear'])('is readable, and %s removes it with its rows', async method => {
    const { write, read } = await start()
    const list = () =>
      read(v1, ({ notes }, state) => Promise.all([notes.get(key), state.get(key), notes.index('byTag').keys().all()]))
    expect(await list()).toEqual([value, value, value.tags.map(() => key)])
    await write(v1, ({ notes }) => (method === 'del' ? notes.del(key) : notes.clear()))
    await write(v1, (_, state) => (method === 'del' ? state.del(key) : state.clear()))
    expect(await list()).toEqual([undefined, undefined, []])
  })

  it('survives an upgrade, a rollback and a sweep', async () => {
    const { object, read } = await start()
    await object.upgrade()
    await object.rollBack(1, 'transform')
    expect(await read(v1, ({ notes }) => notes.get(key))).toEqual(value)
    await object.upgrade()
    await object.commit()
    await object.sweep()
    const found = await read(v2, ({ notes }) =>
      notes
        .index('byTag')
        .values({ prefix: ['7'] })
        .all()
    )
    expect(found).toEqual([{ name: value.title, tags: value.tags }])
  })
})
