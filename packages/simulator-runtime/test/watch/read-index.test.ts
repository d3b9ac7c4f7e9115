import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { isKeyInRange } from '../../src/state/write-layer.js'
import { type KeysAndRangesRead, QueryReadIndex } from '../../src/watch/read-index.js'

const key = fc.string({ unit: fc.constantFrom('a', 'b', 'c', '\xff'), maxLength: 3 })
const range = fc.record({ lower: key, lowerInside: fc.boolean(), upper: key, upperInside: fc.boolean() })
const reads = fc.record({
  keys: fc.array(key, { maxLength: 3 }).map(keys => new Set(keys)),
  ranges: fc.array(range, { maxLength: 3 })
})

describe('the index of reads', () => {
  it('finds the same readers as a search of all runs', async () => {
    const step = fc.tuple(fc.nat(40), fc.option(reads, { freq: 3 }), key)
    await fc.assert(
      fc.property(fc.array(step, { minLength: 100, maxLength: 200 }), steps => {
        const index = new QueryReadIndex(Infinity)
        const all = new Map<number, KeysAndRangesRead | null>()
        for (const [id, read, written] of steps) {
          all.set(id, read)
          if (read === null) index.delete(id)
          else index.add(id, read)
          const readers = [...all].filter(
            ([, each]) =>
              each !== null && (each.keys.has(written) || each.ranges.some(one => isKeyInRange(one, written)))
          )
          expect(new Set(index.findReaders(written))).toEqual(new Set(readers.map(([reader]) => reader)))
        }
      }),
      { numRuns: 30 }
    )
  })

  it('takes a run that does not fit for a reader of all keys, until there is room again', () => {
    const index = new QueryReadIndex(64 * 300)
    const add = (id: number) => index.add(id, { keys: new Set([`d!${id}`]), ranges: [] })
    for (let id = 0; id < 100; id++) add(id)
    expect(index.findReaders('d!other')).toContain(99)
    expect(index.findReaders('d!other')).not.toContain(0)
    for (let id = 0; id < 99; id++) index.delete(id)
    add(99)
    expect(index.findReaders('d!other')).toEqual([])
  })
})
