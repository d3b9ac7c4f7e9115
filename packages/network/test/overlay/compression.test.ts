import { randomBytes } from 'node:crypto'
import { deflateRawSync } from 'node:zlib'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  compress,
  createGossipFrameDecoder,
  createGossipFrameEncoder,
  decompress
} from '../../src/overlay/compression.js'

const bytesMax = 10_000

test('a message arrives unchanged and never grows, however long or repetitive it is', async () => {
  await fc.assert(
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

test('the frames of a stream arrive unchanged, however long or repetitive they are', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.json(), fc.nat(3000))), frames => {
      const [encode, decode] = [createGossipFrameEncoder(), createGossipFrameDecoder(Infinity)]
      return frames
        .map(([text, times]) => Buffer.from(text.repeat(times)))
        .every(each => each.equals(decode(encode(each))))
    })
  )
})

test('a frame does not repeat the text of an earlier frame', () => {
  const encode = createGossipFrameEncoder()
  const plain = randomBytes(800)
  expect([encode(plain).length > 800, encode(plain).length]).toEqual([true, 100])
})

test.each([
  ['grows too much', deflateRawSync(Buffer.concat([randomBytes(200)], bytesMax))],
  ['is tiny', deflateRawSync(Buffer.alloc(1))],
  ['is above the limit', deflateRawSync(hex)],
  ['is cut short', deflateRawSync(hex.subarray(0, 1000)).subarray(0, -1)]
])('a frame that %s is refused', (_, bytes) => {
  expect(() => createGossipFrameDecoder(bytesMax)(bytes)).toThrow(/larger than|too short|unexpected end/)
})
