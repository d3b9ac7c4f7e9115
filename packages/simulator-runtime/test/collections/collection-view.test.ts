import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, expectTypeOf, it } from 'vitest'
import * as z from 'zod'
import { compileCollections } from '../../src/collections/collection-type.js'
import { collection, json, type CollectionDefinitions } from '../../src/index.js'
import { defineStore, startStore } from '../fixtures/collections.js'

const Issue = z.object({
  status: z.enum(['open', 'closed']),
  createdAt: z.date(),
  slug: z.string().nullish(),
  tags: z.array(z.string()).default([])
})
const store = defineStore({
  issues: collection(z.string(), Issue, {
    indexes: { byStatus: ['status', 'createdAt'], byTag: ['tags[]'], bySlug: { fields: ['slug'], unique: true } }
  }),
  votes: collection(z.tuple([z.string(), z.int()]), z.object({ weight: z.bigint(), proof: z.instanceof(Uint8Array) })),
  days: collection(z.number(), z.string())
})
const issue = (status: 'open' | 'closed', ms: number, more = {}) => ({ status, createdAt: new Date(ms), ...more })

async function start(overrides = {}) {
  const started = await startStore([store], overrides)
  await started.write(store, ({ issues }) =>
    issues.batch([
      { type: 'put', key: 'a', value: issue('open', 30, { tags: ['x', 'y', 'x'], slug: 'first' }) },
      { type: 'put', key: 'ab', value: issue('open', 30) },
      { type: 'put', key: 'b', value: issue('closed', 20, { tags: ['y'] }) },
      { type: 'put', key: 'c', value: issue('open', 10, { slug: null }) }
    ])
  )
  return started
}

describe('a collection', () => {
  it('keeps dates, bytes, bigints and undeclared fields, and fills in defaults', async () => {
    const { write, read, object } = await start()
    const vote = { weight: -(2n ** 70n), proof: Uint8Array.of(0, 255), undeclared: [{ kept: true }] }
    await write(store, ({ votes }) => votes.put(['a', 1], vote))
    await object.crash()
    expect(await read(store, ({ votes }) => votes.get(['a', 1]))).toEqual(vote)
    expect(await read(store, ({ issues }) => issues.getMany(['ab', 'z']))).toEqual([
      issue('open', 30, { tags: [] }),
      undefined
    ])
  })

  it('sorts numbers and tuples naturally, and selects by the beginning of a key', async () => {
    const { write } = await start()
    await write(store, async ({ days, votes, issues }) => {
      for (const day of [10, 9, -1, 0.5]) await days.put(day, '')
      expect(await days.keys({ gt: -1, lte: 10 }).all()).toEqual([0.5, 9, 10])
      for (const key of [
        ['a', 10],
        ['a', 2],
        ['ab', 1],
        ['', 5]
      ] as Array<[string, number]>)
        await votes.put(key, { weight: 0n, proof: Uint8Array.of() })
      expect(await votes.keys({ prefix: ['a'], reverse: true }).all()).toEqual([
        ['a', 10],
        ['a', 2]
      ])
      expect(await votes.keys({ gt: ['a'] }).all()).toEqual([['ab', 1]])
      expect(await issues.keys({ prefix: 'a' }).all()).toEqual(['a', 'ab'])
      expect(await issues.keys({ gt: 'a', limit: 2 }).all()).toEqual(['ab', 'b'])
      expect(await issues.keys({ gt: 'c', lt: 'a' }).all()).toEqual([])
    })
  })

  it('fails a command that writes an invalid entry, and names the path', async () => {
    const { write, read } = await start()
    const writing = write(store, async ({ issues }) => {
      await issues.del('a')
      await issues.put('d', issue('open', 1, { tags: ['x', 7] }))
    })
    await expect(writing).rejects.toThrow('the collection issues refuses an entry: tags.1: Invalid input')
    await expect(write(store, ({ votes }) => votes.put(['a', 0.5], {} as never))).rejects.toThrow('its key: 1:')
    expect(await read(store, ({ issues }) => issues.has('a'))).toBe(true)
  })

  it('is hidden from ctx.state', async () => {
    const { write } = await start()
    await write(store, async ({ issues }, state) => {
      await state.put('count', 1)
      await state.sublevel('jobs').put('1', 1)
      await state.sublevel('a').put('1', 1)
      await expect(state.sublevel('issues').get('a')).rejects.toThrow('use ctx.collections.issues')
      await expect(state.put('!issues!a', 1)).rejects.toThrow('use ctx.collections.issues')
      expect(() => state.sublevel('issues').keys()).toThrow('use ctx.collections.issues')
      expect(await state.keys({ reverse: true }).all()).toEqual(['count', '!jobs!1', '!a!1'])
      await state.clear()
      expect([await state.keys().all(), await issues.keys().all()]).toEqual([[], ['a', 'ab', 'b', 'c']])
    })
  })
})

describe('an index', () => {
  it('reads ranges in its order, and continues after an entry', async () => {
    const { read } = await start()
    await read(store, async ({ issues }) => {
      const byStatus = issues.index('byStatus')
      expectTypeOf<typeof byStatus.get>().parameters.toEqualTypeOf<['open' | 'closed', Date]>()
      expect(await byStatus.keys().all()).toEqual(['b', 'c', 'a', 'ab'])
      expect(await byStatus.keys({ prefix: ['open'], reverse: true, limit: 2 }).all()).toEqual(['ab', 'a'])
      expect(await byStatus.keys({ prefix: ['open'], lte: ['open', new Date(10)] }).all()).toEqual(['c'])
      expect(await byStatus.keys({ prefix: ['open'], gt: ['open', new Date(30), 'a'] }).all()).toEqual(['ab'])
      expect(await byStatus.getKey('open', new Date(30))).toBe('a')
      expect(
        await issues
          .index('byTag')
          .keys({ prefix: ['y'] })
          .all()
      ).toEqual(['a', 'b'])
      expect(await issues.index('bySlug').get('first')).toMatchObject({ tags: ['x', 'y', 'x'] })
      expect(() => byStatus.keys({ prefix: 'open' as never })).toThrow('bounds such as [status, createdAt]')
    })
  })

  it('follows each write, and is undone with a failed command', async () => {
    const { write, read } = await start()
    await write(store, async ({ issues }) => {
      await issues.put('a', issue('closed', 5, { tags: ['z'] }))
      await issues.clear({ gt: 'ab', limit: 1 })
    })
    const failing = write(store, ({ issues }) => issues.del('c').then(() => Promise.reject(new Error('no'))))
    await expect(failing).rejects.toThrow('no')
    const list = (name: 'byStatus' | 'byTag') => read(store, ({ issues }) => issues.index(name).keys().all())
    expect([await list('byStatus'), await list('byTag')]).toEqual([['a', 'c', 'ab'], ['a']])
  })

  it('makes a live query stale only if the range that it has read changes', async () => {
    const stale: number[] = []
    const { write, watch } = await start({ onStale: (ids: readonly number[]) => stale.push(...ids) })
    for (const [id, status] of (['open', 'closed'] as const).entries())
      await watch(id)(store, ({ issues }) =>
        issues
          .index('byStatus')
          .values({ prefix: [status] })
          .all()
      )
    await watch(2)(store, ({ issues }) => issues.index('bySlug').get('free'))
    await write(store, ({ issues }) => issues.put('d', issue('closed', 1)))
    await expect.poll(() => stale).toEqual([1])
    await write(store, ({ issues }) => issues.put('ab', issue('open', 30, { slug: 'free' })))
    await expect.poll(() => stale.toSorted()).toEqual([0, 1, 2])
  })

  it('refuses a duplicate if it is unique, also between concurrent writes, and in no part of a batch', async () => {
    const { write, read } = await start()
    const named = (slug: string) => issue('open', 1, { slug })
    await expect(write(store, ({ issues }) => issues.put('b', named('first')))).rejects.toMatchObject({
      code: 'Failed',
      message: expect.stringContaining('another entry of issues has the same slug in the unique index bySlug') as string
    })
    await write(store, async ({ issues }) => {
      const outcomes = await Promise.allSettled(['d', 'e'].map(key => issues.put(key, named('second'))))
      expect(outcomes.map(each => each.status)).toEqual(['fulfilled', 'rejected'])
      const puts = ['f', 'g'].map(key => ({ type: 'put', key, value: named('third') }) as const)
      await expect(issues.batch(puts)).rejects.toThrow('bySlug')
      await issues.batch([
        { type: 'del', key: 'a' },
        { type: 'put', key: 'b', value: named('first') }
      ])
    })
    expect(
      await read(store, ({ issues }) =>
        issues
          .index('bySlug')
          .keys({ gt: [null] })
          .all()
      )
    ).toEqual(['b', 'd'])
  })
})

describe('the declaration of a collection', () => {
  const compile = (notes: unknown) => () => compileCollections({ notes } as CollectionDefinitions)
  const indexed = (index: unknown) =>
    collection(z.string(), Issue.extend({ by: z.object({ id: z.int() }) }), { indexes: { index } as never })

  it.each([
    ['names state, but there is no field state: use one of status, createdAt', indexed(['state'])],
    ['names tags, which is a list: write tags[]', indexed(['tags'])],
    ['names by, which is an object', indexed(['by'])],
    ['but slug is no list', indexed(['slug[]'])],
    ['has several fields in lists', indexed(['tags[]', 'tags[]'])],
    ['must be a list of field paths', indexed('status')],
    ['must be a list of field paths', indexed({ fields: ['slug'], uniq: true })],
    ['use a string, a number, or a tuple', collection(z.object({}) as never, Issue)],
    ['the key of the collection notes cannot be inspected', collection(json<string>(), Issue)],
    ['transforms or coerces', collection(z.string(), z.object({ at: z.coerce.date() }))],
    ['transforms or coerces', collection(z.string(), z.string().transform(Number))],
    ['must be the result of collection(Key, Value)', Issue]
  ])('is refused: %s', (message, definition) => {
    expect(compile(definition)).toThrow(message)
  })

  it.each([
    ['zod', z.object({ done: z.boolean().default(false) })],
    ['valibot', v.object({ done: v.optional(v.boolean(), false) })],
    ['arktype', type({ done: 'boolean = false' })]
  ])('has the defaults of %s, in values and in indexes', (_, value) => {
    const notes = compile(collection(z.string(), value, { indexes: { byDone: ['done'] } }))().get('notes')
    expect(notes?.decodeValue(Buffer.from('{"old":1}'))).toEqual({ done: false, old: 1 })
    expect(notes?.indexes[0]?.fields).toEqual([[{ key: 'done', defaults: [{ tags: [], json: 'false' }] }]])
  })

  it('fills in the defaults of nested parts', () => {
    const value = z.object({ items: z.array(z.object({ count: z.int().default(1) }).nullable()) })
    const notes = compile(collection(z.string(), value))().get('notes')
    expect(notes?.decodeValue(Buffer.from('{"items":[null,{"count":2},{}]}'))).toEqual({
      items: [null, { count: 2 }, { count: 1 }]
    })
  })

  it('gives an index no default that differs at each start', () => {
    const value = z.object({
      at: z.date().default(() => new Date()),
      id: z.string().default(() => crypto.randomUUID())
    })
    const notes = compile(collection(z.string(), value, { indexes: { index: ['at', 'id'] } }))().get('notes')
    expect(notes?.indexes[0]?.fields).toEqual([[{ key: 'at' }], [{ key: 'id' }]])
  })

  it('accepts any path in a type without a structure', () => {
    expect(compile(collection(z.string(), json<{ a: { b: number } }>(), { indexes: { index: ['a.b'] } }))).not.toThrow()
  })
})
