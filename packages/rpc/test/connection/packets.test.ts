import type { MessageStream } from '@libp2p/interface'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createPacketDecoder, installPacketDecoder } from '../../src/connection/packets.js'

function encode(packets: readonly Uint8Array[]): Buffer {
  return Buffer.concat(packets.flatMap(packet => [Buffer.of(packet.byteLength >> 8, packet.byteLength & 0xff), packet]))
}

/** Splits the bytes at these positions. Equal positions yield empty pieces. */
function cutAt(bytes: Uint8Array, places: readonly number[]): Uint8Array[] {
  const sorted = [...places].map(place => place % (bytes.byteLength + 1)).sort((a, b) => a - b)
  return [...sorted, bytes.byteLength].map((end, i) => bytes.subarray(sorted[i - 1] ?? 0, end))
}

const hex = (packets: readonly Uint8Array[]): string[] => packets.map(packet => Buffer.from(packet).toString('hex'))

test('returns all packets except empty ones, wherever the stream is split', async () => {
  const packets = fc.array(fc.uint8Array({ maxLength: 300 }), { maxLength: 8 })
  await fc.assert(
    fc.property(packets, fc.array(fc.nat(3000), { maxLength: 12 }), fc.boolean(), (sent, places, inLists) => {
      const decode = createPacketDecoder()
      const pieces = cutAt(encode(sent), places)
      const got = inLists ? [...decode(pieces)] : pieces.flatMap(piece => [...decode(piece)])
      expect(hex(got)).toEqual(hex(sent.filter(packet => packet.byteLength > 0)))
    })
  )
})

test('joins the pieces of a large packet, and does not copy a packet that arrives in one piece', () => {
  const packet = new Uint8Array(65_535).fill(7)
  const bytes = encode([packet, packet])
  const [whole, cut] = [...createPacketDecoder()([bytes.subarray(0, 70_000), bytes.subarray(70_000)])]
  expect(whole?.buffer).toBe(bytes.buffer)
  expect(cut?.buffer).not.toBe(bytes.buffer)
  expect([whole?.byteLength, cut?.byteLength]).toEqual([65_535, 65_535])
})

test('keeps the large packets of two connections apart, although their buffers are reused', () => {
  const connections = [1, 2].map(first => {
    const sent = [65_535, 20_000, 100, 40_000].map((bytes, i) => new Uint8Array(bytes).fill(first + 2 * i))
    return { sent, bytes: encode(sent), decode: createPacketDecoder(), got: [] as string[] }
  })
  for (let at = 0; at < 130_000; at += 7000) {
    for (const { bytes, decode, got } of connections) {
      for (const packet of decode(bytes.subarray(at, at + 7000))) got.push(...hex([packet]))
    }
  }
  for (const { sent, got } of connections) expect(got).toEqual(hex(sent))
})

test('completes a packet whose beginning is still in the buffer of Noise', () => {
  const bytes = encode([Buffer.from('abc'), Buffer.from('de')])
  const decoder = { buffer: bytes.subarray(0, 4), decode: (_: Uint8Array): Iterable<Uint8Array> => [] }
  installPacketDecoder({ decoder } as unknown as MessageStream)
  expect(hex([...decoder.decode(bytes.subarray(4))])).toEqual(hex([Buffer.from('abc'), Buffer.from('de')]))
})

test('returns a connection without a decoder unchanged', () => {
  const secured = {} as MessageStream
  expect(installPacketDecoder(secured)).toBe(secured)
})
