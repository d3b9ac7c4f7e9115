import { expect, it } from 'vitest'
import { createRedactor } from '../src/redaction.js'

const redact = createRedactor({
  READ_URL: 'https://example.org/read?token=abc',
  WRITE_URL: 'https://example.org/write?token=def',
  DATABASE: 'postgres://ada:open-sesame@db',
  KEY: 'the first line\nthe "second" line',
  PORT: '8080'
})

it.each([
  [
    'values with the same beginning',
    'https://example.org/write?token=def, https://example.org/read?token=abc',
    '[WRITE_URL], [READ_URL]'
  ],
  ['a value that was cut off', 'at postgres://ada:open-se…', 'at [DATABASE]…'],
  ['the password of a URL', 'password open-sesame refused', 'password [DATABASE] refused'],
  ['one line of a value', 'the "second" line', '[KEY]'],
  ['a value in JSON', JSON.stringify('the first line\nthe "second" line'), '"[KEY]"'],
  ['no short value', '8080 calls', '8080 calls']
])('replaces %s', (_what, text, expected) => {
  expect(redact({ lines: [text], count: 1 })).toEqual({ lines: [expected], count: 1 })
})
