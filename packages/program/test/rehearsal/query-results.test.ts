import { expect, it } from 'vitest'
import { compareQueryResults } from '../../src/rehearsal/query-results.js'

it('ignores a value that changes by itself, and still compares the values beside it', () => {
  const at = (now: number, text: string) => ({ now, notes: [{ text }] })
  expect(compareQueryResults(at(1, 'a'), at(2, 'a'), at(3, 'a'))).toEqual({ values: 1 })
  expect(compareQueryResults(at(1, 'a'), at(2, 'a'), at(3, 'b')).difference).toBe(
    '.notes[0].text was "a", and is "b" after the rollback'
  )
})

it.each([
  [[1], []],
  [[], [1]],
  [[], {}],
  [{ a: 1 }, { b: 1 }],
  [{ a: 1 }, null],
  [new Uint8Array([1]), new Uint8Array([2])],
  [new Date(1), new Date(2)],
  [1n, 2n]
])('finds the difference between %o and %o', (before, after) => {
  expect(compareQueryResults(before, before, after).difference).toBeDefined()
})

it('counts zero values in an empty answer', () => {
  const empty = { notes: [], next: null }
  expect(compareQueryResults(empty, empty, empty)).toEqual({ values: 0 })
})
