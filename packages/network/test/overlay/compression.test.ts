import { randomBytes } from 'node:crypto'
import { deflateRawSync } from 'node:zlib'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { compress, decompress } from '../../src/overlay/compression.js'

const bytesMax = 10_000

test('a message arrives unchanged and never grows, however long or repetitive it is', () => {
  fc.assert(
    fc.property(fc.json(), fc.nat(300), (text, times) => {
      const plain = Buffer.from(text.repeat(times))
      const packed = compress(plain, bytesMax)
      return packed.length <= plain.length && plain.equals(decompress(packed, bytesMax))
    })
  )
})

const hex = Buffer.from(randomBytes(bytesMax).toString('hex'))
const packed = compress(hex.subarray(0, 1000), bytesMax)
const packByHand = (plain: Buffer) => Buffer.concat([packed.subarray(0, 1), deflateRawSync(plain)])

test.each([
  ['grows too much', packByHand(Buffer.concat([randomBytes(200)], bytesMax))],
  ['is tiny', packByHand(Buffer.alloc(40))],
  ['is above the limit', compress(hex, Infinity)],
  ['is padded', Buffer.concat([packed, Buffer.alloc(1000)])],
  ['is cut short', packed.subarray(0, -1)]
])('a message that %s is not unpacked', (_, bytes) => {
  expect(decompress(packed, bytesMax)).toHaveLength(1000)
  expect(decompress(bytes, bytesMax)).toBe(bytes)
})
