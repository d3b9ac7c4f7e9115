import { expect, it } from 'vitest'
import { describeGaps } from '../src/coverage/gaps.js'

it('names only the first 30 gaps of one kind, and counts the others', () => {
  const gaps = Array.from({ length: 300 }, (_, i) => ({ kind: 'sameAnswer', subject: `get${i}` }) as const)
  expect(describeGaps(gaps)).toEqual([expect.stringMatching(/: get0, .*, get29 and 270 more\.$/)])
})
