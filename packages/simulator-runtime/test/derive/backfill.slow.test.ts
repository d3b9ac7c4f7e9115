import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import { change, collection, defineUpgrade, type Convert } from '../../src/index.js'
import { addFilledParts, omitUnstoredParts } from '../../src/definition/derive/backfill.js'
import { defineStore, startStore } from '../fixtures/collections.js'

const [text, words] = [z.string(), z.array(z.string())]
const First = z.object({ title: text })
const [Old, New] = [First.extend({ words: words.default([]) }), First.extend({ words })]
const indexes = { byWord: ['words[]'] } as const
const first = defineStore({ items: collection(text, First) })
const from = defineStore({ items: collection(text, Old, { indexes }) })
const to = defineStore({ items: collection(text, New, { indexes }) })

describe.each([
  ['in place', ({ title }: { title: string }) => ({ words: title.split(' ') })],
  ['in a rebuilt collection', ({ title }: { title: string }, _: Convert) => ({ words: title.split(' ') })]
])('a backfill %s', (_, up) => {
  async function start() {
    const changes = [change(Old, New, { up, down: ({ words }) => ({ words }) })]
    const store = await startStore([first, from, defineUpgrade({ from, to, changes })])
    await store.write(first, ({ items }) => items.put('a', { title: 'two words' }))
    await store.object.upgrade()
    await store.object.commit()
    await store.write(from, ({ items }) => items.put('b', { title: 'one', words: ['one'] }))
    return store
  }

  it('may replace a default that was never stored', async () => {
    const { object, read } = await start()
    expect((await (await object.rehearse(3)).run({ declared: [] })).count?.findings).toEqual([])
    await object.upgrade()
    expect(
      await read(to, ({ items }) =>
        items
          .index('byWord')
          .keys({ prefix: ['two'] })
          .all()
      )
    ).toEqual(['a'])
  })

  it.each([[['other']], [[]]])('must not replace the stored value %j', async words => {
    const { object, write } = await start()
    await write(from, ({ items }) => items.put('c', { title: 'three', words }))
    await expect((await object.rehearse(3)).run()).rejects.toThrow('`down` does not restore value.words')
  })

  it('changes only the entries that lack the value, in the control of the replay', async () => {
    const rehearsal = await (await start()).object.rehearse(3)
    expect([await rehearsal.backfill(), await rehearsal.backfill()]).toEqual([1, 0])
  })
})

it('omits defaults at any depth, and keeps the parts whose stored form is tagged', () => {
  const [at, odd] = [new Date(0), { '$instar.date': 'text' }]
  const read = { at, odd, rank: 1, lines: [{ text: 'a', isDone: false }], pair: [1, 2] }
  const stored = { at: { '$instar.date': '' }, odd: { '$instar.object': [] }, lines: [{ text: 'a' }], pair: [1] }
  expect(omitUnstoredParts(read, stored)).toEqual({ at, odd, lines: [{ text: 'a' }], pair: [1, undefined] })
})

it('adds filled parts to a value, but no other change', () => {
  const stored = { text: ' a', colour: null, tags: [], lines: [{ n: 1.5 }], fax: '1' }
  const restored = { text: 'a', colour: 'red', tags: ['x'], lines: [{ n: 1, rank: 0 }], fax: '' }
  expect(addFilledParts(stored, restored)).toEqual({ ...restored, text: ' a', lines: [{ n: 1.5, rank: 0 }], fax: '1' })
})
