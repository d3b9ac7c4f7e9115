import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { selectSmallestItems } from '../../../src/operator/status/select-first.js'

test('selects the same items as a stable sort', async () => {
  const counts = fc.constantFrom(1, 2, 7, Infinity)
  await fc.assert(
    fc.property(fc.array(fc.nat(9), { size: 'medium' }), counts, (keys, count) => {
      const items = keys.map((key, index) => ({ key, index }))
      const compare = (a: { key: number }, b: { key: number }): number => a.key - b.key
      expect(selectSmallestItems(items, count, compare)).toEqual(items.toSorted(compare).slice(0, count))
    })
  )
})
