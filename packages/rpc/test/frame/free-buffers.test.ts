import { randomBytes } from 'node:crypto'
import { createLibp2p } from 'libp2p'
import { expect, onTestFinished, test } from 'vitest'
import { Channel } from '../../src/channel/channel.js'
import { createConnectionModules } from '../../src/connection/connection-modules.js'
import { createFrameInspector } from '../../src/connection/frame-guard.js'
import { createPacketDecoder } from '../../src/connection/packets.js'
import { FrameDecoder, frameHeadBytes, frameKind, type RpcFrame } from '../../src/frame/frame.js'
import { claimBufferOwnership, offerBufferOwnership } from '../../src/frame/free-buffers.js'
import { Libp2pTransport } from '../../src/transport/libp2p-stream.js'
import { encodeFrame } from './encode-frame.js'

const large = 20_000

function join(...parts: Uint8Array[]): Uint8Array {
  return new Uint8Array(Buffer.concat(parts))
}

function toFrame(payload: Uint8Array): Uint8Array {
  return encodeFrame(frameKind.reply, 1, payload)
}

function muxed(bodyBytes: number): Uint8Array {
  const frame = Buffer.alloc(12 + bodyBytes)
  frame.writeUInt32BE(bodyBytes, 8)
  return frame
}

test('the frame decoder frees a copied piece only if it was handed over', () => {
  const payload = randomBytes(2 * large)
  const [first, second] = [toFrame(payload).slice(0, large), toFrame(payload).slice(large)]
  const frames: RpcFrame[] = []
  const decoder = new FrameDecoder(Infinity, frame => frames.push(frame))
  offerBufferOwnership(first)
  for (const piece of [first, second]) decoder.push(piece)
  expect([first.byteLength, second.byteLength]).toEqual([0, large + frameHeadBytes])
  expect(frames.map(frame => payload.equals(frame.payload))).toEqual([true])
})

test('a piece with a whole frame is kept, and a later reader cannot take it over', () => {
  const piece = toFrame(randomBytes(large))
  offerBufferOwnership(piece)
  new FrameDecoder(Infinity, () => undefined).push(piece)
  expect([piece.byteLength, claimBufferOwnership(piece)]).toEqual([large + frameHeadBytes, false])
})

test.each([
  ['one body', true, join(muxed(0), muxed(large))],
  ['two bodies', false, join(muxed(1), muxed(large))],
  ['a header after its body', false, join(muxed(large), muxed(0))],
  ['a shared buffer', false, join(muxed(large), muxed(1)).subarray(0, large)]
])('a decrypted packet with %s is handed over: %s', (_, isHandedOver, piece) => {
  createFrameInspector(() => 0)(piece)
  expect(claimBufferOwnership(piece)).toBe(isHandedOver)
})

test('the packet decoder frees a large piece, and its short packets outlive it', () => {
  const piece = join(Uint8Array.of(0, 2, 7, 8, 0xff, 0xff), randomBytes(large))
  expect([...createPacketDecoder()(piece)].map(packet => [...packet])).toEqual([[7, 8]])
  expect(piece.byteLength).toBe(0)
})

test('arguments and results of all sizes stay intact while several channels fill one connection', async () => {
  const server = await createLibp2p({ addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] }, ...createConnectionModules() })
  const client = await createLibp2p(createConnectionModules())
  for (const node of [server, client]) onTestFinished(() => node.stop())
  await server.handle('/echo', async stream => {
    const transport = new Libp2pTransport(stream)
    await new Channel({ transport, name: 'client', onCall: (_, args) => Promise.resolve(args) }).closed
  })
  const sizes = [1, 300, 16_384, 40_000, 65_400, 65_536, 700_000]
  const sent = [...sizes, ...sizes.toReversed(), ...sizes].map(bytes => randomBytes(bytes))
  const expected = Buffer.concat(sent)
  const header = { version: 1, className: 'Echo', method: 'echo', seq: 0, doneBelow: 0, remainingMs: 30_000 }
  const echoes = Array.from({ length: 4 }, async () => {
    const transport = new Libp2pTransport(await client.dialProtocol(server.getMultiaddrs(), '/echo'))
    const channel = new Channel({ transport, name: 'server' })
    return Promise.all(sent.map(args => channel.request(header, args)))
  })
  for (const all of [sent, ...(await Promise.all(echoes))]) expect(expected.equals(Buffer.concat(all))).toBe(true)
})
