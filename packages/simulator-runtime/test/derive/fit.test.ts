import { expect, it } from 'vitest'
import * as z from 'zod'
import { fitValue } from '../../src/definition/derive/fit.js'

it('keeps all items of a long list in which each item has an unknown field', () => {
  const items = Array.from({ length: 1000 }, (_, id) => ({ id }))
  const written = items.map(item => ({ ...item, added: true }))
  expect(fitValue(z.array(z.strictObject({ id: z.int() })), written)).toEqual(items)
})
