import { expect, it } from 'vitest'
import { parseTraceparent } from '../../src/call/traceparent.js'

const [trace, parent] = ['0af7651916cd43dd8448eb211c80319c', 'b7ad6b7169203331']
const valid = `00-${trace}-${parent}-01`

it('keeps version 00, and converts a later version to it', () => {
  expect([valid, `cc-${trace}-${parent}-09-more`].map(parseTraceparent)).toEqual([valid, valid])
})

it.each([
  valid.toUpperCase(),
  valid.replace('00', 'ff'),
  valid.replace(trace, '0'.repeat(32)),
  valid.replace(parent, '0'.repeat(16)),
  `${valid}-more`,
  `${valid}, ${valid}`
])('refuses %s', text => {
  expect(parseTraceparent(text)).toBeUndefined()
})
