import { expect, test } from 'vitest'
import * as fc from 'fast-check'
import { decodeMessageContainer, encodeMessageContainer } from '../../src/overlay/container.js'

const parts = [Uint8Array.of(1, 2, 3), new Uint8Array(), Uint8Array.of(9)]
const bytes = encodeMessageContainer({ type: 'hello', heads: { root: 1 } }, parts)

test('decodes the same header and parts that were encoded', () => {
  expect(decodeMessageContainer(bytes)).toEqual({
    verdict: 'accept',
    value: { header: { type: 'hello', heads: { root: 1 } }, parts }
  })
})

test('rejects a container that is cut off, too long, or gives wrong lengths', () => {
  for (let length = 0; length < bytes.length; length++)
    expect(decodeMessageContainer(bytes.subarray(0, length)).verdict).toBe('reject')
  expect(decodeMessageContainer(Buffer.concat([bytes, Buffer.of(0)])).verdict).toBe('reject')
  for (const lengths of ['[-1]', '[1.5]', '["1"]', '[99]', '{}', `[${'0,'.repeat(2000)}0]`]) {
    const header = Buffer.from(`{"parts":${lengths}}`)
    const length = Buffer.alloc(4)
    length.writeUInt32BE(header.length)
    expect(decodeMessageContainer(Buffer.concat([length, header])).verdict, lengths).toBe('reject')
  }
})

test('never throws, whatever the bytes are', async () => {
  await fc.assert(fc.property(fc.uint8Array({ maxLength: 300 }), garbage => void decodeMessageContainer(garbage)))
  await fc.assert(
    fc.property(fc.nat(bytes.length - 1), fc.nat(255), (at, byte) => {
      const flipped = Uint8Array.from(bytes)
      flipped[at] = byte
      decodeMessageContainer(flipped)
    })
  )
})
