import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { SortedList } from '../src/primitives/sorted-list.js'

it('matches a sorted array after every change, while chunks are split and removed', async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(30), { size: 'medium' }), fc.nat(30), (toggled, low) => {
      const list = new SortedList<number>((a, b) => a < b, 3)
      const plain = new Set<number>()
      for (const item of toggled) {
        expect(list.has(item)).toBe(plain.has(item))
        const change = plain.has(item) ? 'delete' : 'add'
        list[change](item)
        plain[change](item)
        const sorted = [...plain].sort((a, b) => a - b)
        expect([list.length, [...list], list.toArray(), list.first(2)]).toEqual([
          plain.size,
          sorted,
          sorted,
          sorted.slice(0, 2)
        ])
        expect(
          list.range(
            each => each < low,
            each => each < low + 9
          )
        ).toEqual(sorted.filter(each => each >= low && each < low + 9))
      }
    })
  )
})
