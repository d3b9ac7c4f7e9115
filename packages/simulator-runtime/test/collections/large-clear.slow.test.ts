import { expect, it } from 'vitest'
import * as z from 'zod'
import { collection } from '../../src/index.js'
import { defineStore, startStore } from '../fixtures/collections.js'

const store = defineStore({ items: collection(z.int(), z.object({ n: z.int() }), { indexes: { byN: ['n'] } }) })

it('stores a command with tens of thousands of writes whole, and so a clear of them', async () => {
  const { write, read, object } = await startStore([store])
  const list = () => read(store, ({ items }) => Promise.all([items.keys().all(), items.index('byN').keys().all()]))
  const keys = Array.from({ length: 10_000 }, (_, n) => n)
  await write(store, ({ items }) => Promise.all(keys.map(n => items.put(n, { n }))))
  expect(await list()).toEqual([keys, keys])
  await write(store, ({ items }) => items.clear({ gt: 0 }))
  await object.crash()
  expect(await list()).toEqual([[0], [0]])
})
