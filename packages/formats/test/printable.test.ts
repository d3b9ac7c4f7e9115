import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { toOneLine, toPrintableJson } from '../src/index.js'

/** Characters that control a terminal or begin a new line. */
const steering = /[\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/
const text = fc.string({
  unit: fc.constantFrom(...Array.from('aé語"\\ \n\r\t\u001b\u007f\u009b\u061c\u200f\u2028\u202e\u2067'))
})

it('one line of text has no control characters, and keeps all others', async () => {
  await fc.assert(
    fc.property(text, given => {
      const line = toOneLine(given)
      expect(line).not.toMatch(steering)
      expect(line.replaceAll(' ', '')).toBe(given.replaceAll(new RegExp(`${steering.source}| `, 'g'), ''))
    })
  )
})

it('printable JSON has no control characters, and parses to the same value', async () => {
  await fc.assert(
    fc.property(text, given => {
      const json = toPrintableJson(JSON.stringify({ [given]: given }))
      expect(json).not.toMatch(steering)
      expect(JSON.parse(json)).toEqual({ [given]: given })
    })
  )
})
