import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { decodeOrderedKey, encodeOrderedKey, formatKeyBytes } from '../../src/collections/ordered-key.js'
import { decodeStoredValue, encodeStoredValue } from '../../src/collections/stored-value.js'

const text = fc.string({ unit: fc.constantFrom('\0', '\x01', '\x02', '!', 'a', 'b', 'é', '\uffff', '😀') })
const compareText = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b))
const compare = <T>(a: T, b: T): number => (a < b ? -1 : a > b ? 1 : 0)
const number = fc.double({ noNaN: true })
const bigint = fc.oneof(fc.bigInt(), fc.bigInt(-300n, 300n))
const date = fc.date({ noInvalidDate: true })

describe('ordered keys', () => {
  async function assertOrder<T>(values: fc.Arbitrary<T>, expected: (a: T, b: T) => number): Promise<void> {
    await fc.assert(
      fc.property(values, values, (a, b) => compare(encodeOrderedKey(a), encodeOrderedKey(b)) === expected(a, b)),
      { numRuns: 1000 }
    )
  }

  it('sort numbers, bigints, dates and bytes by their values', async () => {
    await assertOrder(number, compare)
    await assertOrder(bigint, compare)
    await assertOrder(date, compare)
    await assertOrder(fc.uint8Array({ maxLength: 3 }), (a, b) => Buffer.compare(a, b))
  })

  it('sort tuples part by part, with text in the order of its code points', async () => {
    await assertOrder(fc.tuple(text, number), (a, b) => compareText(a[0], b[0]) || compare(a[1], b[1]))
  })

  it('decode to their values', async () => {
    const part = fc.oneof(
      text,
      number.filter(each => each !== 0),
      bigint,
      date,
      fc.uint8Array(),
      fc.boolean(),
      fc.constant(null)
    )
    await fc.assert(
      fc.property(fc.array(part), key => {
        expect(decodeOrderedKey(encodeOrderedKey(key))).toEqual(key)
      })
    )
  })

  it('are readable in messages', () => {
    expect([encodeOrderedKey(['a', 7]), encodeOrderedKey(-1.5), 'n1'].map(formatKeyBytes)).toEqual([
      '[a, 7]',
      '-1.5',
      'n1'
    ])
  })
})

describe('stored values', () => {
  it('decode to their values, also if they look like tags', async () => {
    const key = fc.constantFrom('a', '__proto__', '$instar.date', '$instar.object', '$instar.other')
    const { value } = fc.letrec(tie => ({
      value: fc.oneof(
        { depthSize: 'small' },
        fc.oneof(
          fc.string(),
          fc.constantFrom('{"$instar.date":1}', null, NaN, Infinity, 1.5),
          bigint,
          date,
          fc.uint8Array()
        ),
        fc.array(fc.oneof(tie('value'), fc.constant(undefined)), { maxLength: 3 }),
        fc.dictionary(key, tie('value'), { maxKeys: 2, noNullPrototype: true })
      )
    }))
    await fc.assert(
      fc.property(value, each => {
        expect(decodeStoredValue(encodeStoredValue(each))).toEqual(each)
      }),
      { numRuns: 1000 }
    )
  })

  it('keep a Buffer apart from other bytes', () => {
    const value = [Buffer.of(1), Uint8Array.of(1)]
    expect(decodeStoredValue(encodeStoredValue(value))).toStrictEqual(value)
  })

  it('are the JSON of a sublevel, if JSON can hold them', () => {
    const value = { hash: '$2b$10$abc', list: [1, null], absent: undefined }
    expect(encodeStoredValue(value).toString()).toBe(JSON.stringify(value))
  })

  it('refuse a part that would lose its type, and name its path', () => {
    expect(() => encodeStoredValue({ tags: [new Set()] })).toThrow('tags.0: a collection stores only')
  })
})
