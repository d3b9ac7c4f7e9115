import { expect, it } from 'vitest'
import { InFlightMap } from '../src/primitives/in-flight-map.js'

it('keeps its entries and their order while thousands of others are added and deleted', () => {
  const map = new InFlightMap<number, string>()
  for (let key = 0; key < 3000; key++) {
    map.set(key, `call ${key}`)
    if (key % 1000 !== 0) expect(map.delete(key)).toBe(true)
  }
  expect([...map]).toEqual([0, 1000, 2000].map(key => [key, `call ${key}`]))
  expect([map.size, map.get(1000), map.get(1), map.delete(1)]).toEqual([3, 'call 1000', undefined, false])
})

it('does not visit entries that were deleted during the loop', () => {
  const map = new InFlightMap<number, number>()
  for (let key = 0; key < 2000; key++) map.set(key, key)
  const visited = []
  for (const [key] of map) {
    visited.push(key)
    map.delete(key)
    map.delete(key + 1)
  }
  expect(visited).toEqual(Array.from({ length: 1000 }, (_, i) => 2 * i))
})
