import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { median, percentile } from '../../src/measurement/statistics.js'

test('the median is the middle value, also of unsorted values', () => {
  expect(median([3, 1, 2])).toBe(2)
  expect(median([10, 1, 2, 3])).toBe(2.5)
  expect(median([7])).toBe(7)
})

test('median and percentile throw if there are no values', () => {
  expect(() => median([])).toThrow(RangeError)
  expect(() => percentile([], 0.5)).toThrow(RangeError)
})

test('a percentile is one of the values, and at least the given fraction of the values is at or below it', async () => {
  expect(percentile([1, 2, 3, 4], 0.5)).toBe(2)
  expect(percentile([1, 2, 3, 4], 0.51)).toBe(3)
  expect(percentile([1, 2, 3, 4], 1)).toBe(4)
  const values = fc.array(fc.double({ noNaN: true }), { minLength: 1 }).map(all => Float64Array.from(all).sort())
  const share = fc.double({ min: 0.001, max: 1, noNaN: true })
  await fc.assert(
    fc.property(values, share, (sorted, share) => {
      const value = percentile(sorted, share)
      expect(sorted).toContain(value)
      expect(sorted.filter(each => each <= value).length).toBeGreaterThanOrEqual(Math.ceil(share * sorted.length))
    })
  )
})
