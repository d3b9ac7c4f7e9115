import { expect, test } from 'vitest'
import { formatDuration, formatSize, stripFullStop } from '../src/format.js'

test.each(['v1.2 failed.', 'v1.2 failed'])('turns "%s" into a clause without a full stop', text => {
  expect(stripFullStop(text)).toBe('v1.2 failed')
})

test.each([
  [0, '0 ms', '0 ms'],
  [1400, '1 s', '1400 ms'],
  [60_000, '60 s', '1 min'],
  [5_400_000, '2 h', '90 min'],
  [172_800_000, '2 d', '2 d']
])('writes %i ms as about %s, and exactly as %s', (ms, rounded, exact) => {
  expect([formatDuration(ms), formatDuration(ms, 'exact')]).toEqual([rounded, exact])
})

test.each([
  [1, '1 byte'],
  [1536, '1.5 KiB'],
  [150 * 2 ** 20, '150 MiB'],
  [1010 * 2 ** 20, '1 GiB'],
  [2 ** 50, '1024 TiB']
])('writes %i bytes as %s', (bytes, words) => {
  expect(formatSize(bytes)).toBe(words)
})
