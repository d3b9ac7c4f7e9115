import { stripVTControlCharacters } from 'node:util'
import { expect, test } from 'vitest'
import { toTerminalText } from '../../src/output/lines.js'
import { createCommandOutput } from '../../src/output/output.js'
import { PeerNameCache } from '../../src/output/peer-names.js'

test('a table aligns coloured cells and wide characters', () => {
  const output = createCommandOutput({ out() {}, hasColours: true, names: new PeerNameCache() }, {})
  const table = output.table(
    ['A', 'B'],
    [
      [output.style('red', 'a…'), '1'],
      ['日本', '2']
    ]
  )
  expect(stripVTControlCharacters(toTerminalText(table))).toBe('A     B\na…    1\n日本  2')
})
