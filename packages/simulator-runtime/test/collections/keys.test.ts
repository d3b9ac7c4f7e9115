import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import { collection } from '../../src/index.js'
import { defineStore, startStore } from '../fixtures/collections.js'

const User = z.object({ team: z.string().nullish(), token: z.string().nullish() })
const store = defineStore({
  users: collection(z.string(), User, {
    indexes: {
      byTeam: ['team'],
      byToken: { fields: ['token'], unique: true },
      byBoth: { fields: ['team', 'token'], unique: true }
    }
  }),
  mixed: collection(z.union([z.string(), z.number()]), z.object({ n: z.int() }), { indexes: { byN: ['n'] } }),
  pairs: collection(z.tuple([z.string(), z.int()]), z.int())
})

describe('an absent or null field', () => {
  it.each([undefined, null])('finds no entry in a unique index, but does in another one: %s', async absent => {
    const { write } = await startStore([store])
    await write(store, async ({ users }) => {
      await users.put('admin', { team: absent, token: absent })
      await users.put('bob', { team: 'red', token: absent })
      await users.put('eve', { team: absent, token: 't' })
      const [byToken, byBoth] = [users.index('byToken'), users.index('byBoth')]
      const found = [byToken.get(absent), byToken.getKey(absent), byBoth.get('red', absent), byBoth.getKey(absent, 't')]
      expect(await Promise.all(found)).toEqual([undefined, undefined, undefined, undefined])
      expect(await byToken.keys({ prefix: [absent] }).all()).toEqual(['admin', 'bob'])
      expect(await users.index('byTeam').getKey(absent)).toBe('admin')
    })
  })
})

describe('a range over keys that are strings or numbers', () => {
  it.each([
    [{ prefix: 'a' }, ['a', 'a\0', 'ab', 'aé']],
    [{ prefix: 'a', reverse: true, limit: 2 }, ['aé', 'ab']],
    [{ prefix: 'a', gt: 'a', lte: 'ab' }, ['a\0', 'ab']],
    [{ prefix: 'a\0' }, ['a\0']],
    [{ prefix: '1' }, ['1']],
    [{ prefix: '' }, ['1', 'a', 'a\0', 'ab', 'aé', 'b']],
    [{ gt: 1, lte: 'a' }, [10, '1', 'a']]
  ])('selects %j', async (range, expected) => {
    const { write } = await startStore([store])
    await write(store, async ({ mixed }) => {
      for (const key of [1, 10, '1', 'a', 'a\0', 'ab', 'aé', 'b']) await mixed.put(key, { n: 0 })
      expect(await mixed.keys(range).all()).toEqual(expected)
      const inIndex = Object.entries(range).map(([name, bound]) => [
        name,
        /limit|reverse/.test(name) ? bound : [0, bound]
      ])
      expect(
        await mixed
          .index('byN')
          .keys(Object.fromEntries(inIndex) as object)
          .all()
      ).toEqual(expected)
    })
  })
})

describe('half of a surrogate pair', () => {
  it('is refused in every kind of key, and never names the entry with U+FFFD', async () => {
    const { write } = await startStore([store])
    await write(store, async ({ pairs, mixed }, state) => {
      await Promise.all([pairs.put(['\ufffd', 1], 1), mixed.put('\ufffd', { n: 1 }), state.put('\ufffd', 1)])
      const half = '\ud800'
      const uses = [pairs.put([half, 1], 2), pairs.get([half, 1]), pairs.del([half, 1]), mixed.put(half, { n: 2 })]
      const all = [...uses, state.put(half, 2), state.get(half), state.del(half)]
      await Promise.all(all.map(each => expect(each).rejects.toThrow('half of a surrogate pair')))
      expect([await pairs.get(['\ufffd', 1]), await state.get('\ufffd')]).toEqual([1, 1])
      // JSON escapes it, so that key stays distinct.
      await state.put(half, 3, { keyEncoding: 'json' })
    })
  })

  it('finds only its own entry in an index, and leaves that entry deletable', async () => {
    const { write } = await startStore([store])
    await write(store, async ({ users }) => {
      await users.put('a', { team: '\ud800', token: '\ud800' })
      await users.put('b', { team: '\ud801' })
      await users.put('c', { team: '\ufffd' })
      const find = (index: 'byTeam' | 'byToken') =>
        Promise.all(['\ud800', '\ud801', '\ufffd', '\ud802'].map(each => users.index(index).getKey(each)))
      expect(await find('byTeam')).toEqual(['a', 'b', 'c', undefined])
      expect(await find('byToken')).toEqual(['a', undefined, undefined, undefined])
      expect(
        await users
          .index('byTeam')
          .keys({ prefix: ['\ud801'] })
          .all()
      ).toEqual(['b'])
      await users.del('a')
      expect(await users.index('byTeam').keys().all()).toEqual(['b', 'c'])
    })
  })
})
