import { CallError } from '@instar/formats'
import { Channel, createTransportPair, Tunnel, type FrameTransport, type TransportEvents } from '@instar/rpc'
import { createTokenProof, isTokenProofValid } from '@instar/rpc/token'
import { decodeCallHeader, encodeCallHeader } from '../../../packages/rpc/dist/call/call-header.js'
import { decodeCallError, encodeCallError } from '../../../packages/rpc/dist/call/call-error-codec.js'
import { encodeGoodbye, parseGoodbye } from '../../../packages/rpc/dist/channel/channel.js'
import { createFrameInspector } from '../../../packages/rpc/dist/connection/frame-guard.js'
import { createPacketDecoder } from '../../../packages/rpc/dist/connection/packets.js'
import { FrameDecoder, frameKind } from '../../../packages/rpc/dist/frame/frame.js'
import { encodeFrame } from '../../../packages/rpc/test/frame/encode-frame.js'
import { encodeHello, parseHello } from '../../../packages/rpc/dist/hello/hello.js'
import {
  decodeSubscribeBody,
  decodeSubscriptionNumbers,
  decodeSubscriptionUpdates,
  encodeSubscribeBody,
  encodeSubscriptionNumbers,
  encodeSubscriptionUpdate
} from '../../../packages/rpc/dist/watch/messages.js'
import { toSeed, type Decoder } from '../decoder.js'
import { deriveBytes } from '../keys.js'
import type { FuzzedNetwork } from '../network.js'

export function rpcDecoders({ network }: FuzzedNetwork): readonly Decoder[] {
  const headers = [
    { version: 2, className: 'Set', method: 'insert', seq: 0, doneBelow: 0, remainingMs: 5000 },
    {
      version: 3,
      chainId: '0123456789abcdef',
      className: 'Set',
      method: 'insert',
      session: deriveBytes('session').toString('hex', 0, 16),
      seq: 9,
      doneBelow: 4,
      remainingMs: 5000,
      revision: 2,
      caller: '12D3KooW',
      hops: 2,
      trail: 'Set.insert',
      peer: '12D3KooX',
      kind: 'flow' as const
    }
  ].map(header => encodeCallHeader(header))
  const hello = encodeHello({
    format: { min: 1, max: 1 },
    network,
    role: 'peer',
    class: 'Set',
    running: 1,
    served: [1, 2],
    versions: [[1, '0123456789abcdef']],
    heads: { format: 1 },
    addresses: ['/ip4/127.0.0.1/tcp/1'],
    instar: '0.0.0'
  })
  const failure = encodeCallError(
    new CallError('Retired', { message: 'gone', executed: 'no', served: [2, 3], newest: 3, reason: 'quiet' })
  )
  const calls = headers.map(header => {
    const length = Buffer.alloc(2)
    length.writeUInt16BE(header.length)
    return Buffer.concat([length, header, Buffer.from('arguments')])
  })
  const frames = [
    encodeFrame(frameKind.hello, 0, hello),
    ...calls.map((call, i) => encodeFrame(frameKind.call, i + 1, call)),
    encodeFrame(frameKind.cancel, 1, new Uint8Array()),
    encodeFrame(frameKind.reply, 1, Buffer.from('result')),
    encodeFrame(frameKind.failure, 2, failure),
    encodeFrame(frameKind.ping, 3, new Uint8Array()),
    encodeFrame(frameKind.pong, 3, new Uint8Array()),
    encodeFrame(frameKind.goodbye, 0, toSeed({ code: 'Stopped', message: 'bye' }))
  ]
  const streams = [Buffer.concat(frames), ...frames]
  return [
    {
      name: 'call header',
      covers: ['rpc:decodeCallHeader'],
      seeds: headers,
      decode: bytes => decodeCallHeader(bytes, true)
    },
    {
      name: 'failure',
      covers: ['rpc:decodeCallError'],
      seeds: [failure],
      decode: bytes => decodeCallError(bytes).detail
    },
    ...subscriptionDecoders,
    {
      name: 'goodbye',
      covers: ['rpc:parseGoodbye'],
      seeds: [encodeGoodbye({ code: 'Stopped', message: 'bye' })],
      decode: parseGoodbye
    },
    { name: 'hello of a call stream', covers: ['rpc:parseHello'], seeds: [hello], decode: parseHello },
    {
      name: 'proof of a token',
      covers: [],
      seeds: [
        Buffer.from(
          JSON.stringify({
            ...(JSON.parse(Buffer.from(hello).toString()) as object),
            token: createTokenProof(`instar_${'A'.repeat(43)}`, 'network', 'client')
          })
        )
      ],
      decode: bytes => {
        const parsed = parseHello(bytes)
        if (parsed.verdict === 'accept' && parsed.value.token !== undefined)
          isTokenProofValid(parsed.value.token, 'network', 'client')
        return parsed
      }
    },
    { name: 'frames', covers: ['rpc:FrameDecoder', 'rpc:readUint32'], seeds: streams, decode: decodeFrames },
    { name: 'frames at a channel', covers: [], seeds: streams, decode: feedChannel },
    {
      name: 'frames at a tunnel',
      covers: [],
      seeds: [Buffer.concat(([3, 8, 5, 4] as const).map(kind => encodeFrame(kind, 1, Buffer.from('ok a'))))],
      decode: feedTunnels,
      isRead: open => (open as boolean[]).includes(true)
    },
    {
      name: 'packets of Noise',
      covers: ['rpc:createPacketDecoder'],
      seeds: [Buffer.concat([buildNoisePacket('one'), buildNoisePacket(''), buildNoisePacket('a longer one')])],
      decode: bytes => {
        const decode = createPacketDecoder()
        return splitIntoChunks(bytes).flatMap(piece => [...decode(piece)])
      }
    },
    {
      name: 'frames of Yamux',
      covers: ['rpc:createFrameInspector'],
      seeds: [
        Buffer.concat([
          buildYamuxHeader(0, 1, 1, 5),
          Buffer.from('hello'),
          buildYamuxHeader(1, 0, 1, 4096),
          buildYamuxHeader(2, 1, 0, 7)
        ])
      ],
      decode: bytes => {
        const inspect = createFrameInspector(() => 0)
        return splitIntoChunks(bytes).map(piece => inspect(piece))
      },
      isRead: faults => (faults as unknown[]).every(each => each === undefined)
    }
  ]
}

/** Splits the bytes into two chunks, because a connection often delivers a message in chunks. The position of the split depends only on the bytes. */
function splitIntoChunks(bytes: Uint8Array): readonly Uint8Array[] {
  const at = bytes.length === 0 ? 0 : ((bytes[bytes.length >> 1] ?? 0) * bytes.length) >> 8
  return [bytes.subarray(0, at), bytes.subarray(at)]
}

function decodeFrames(bytes: Uint8Array): unknown {
  const payloads: Uint8Array[] = []
  const decoder = new FrameDecoder(1024, ({ payload }) => void payloads.push(payload))
  const faults = splitIntoChunks(bytes).map(piece => decoder.push(piece))
  if (decoder.buffered > Math.min(bytes.length, 2048)) throw new Error(`${decoder.buffered} bytes are held`)
  return [payloads, faults]
}

/** Sends the bytes to a channel that serves calls, and returns the bytes that the channel sends. */
async function feedChannel(bytes: Uint8Array): Promise<unknown> {
  const sent: Uint8Array[] = []
  const events: TransportEvents[] = []
  const transport: FrameTransport = {
    listen: each => void events.push(each),
    send: pieces => (sent.push(...pieces), true),
    pause: () => {},
    resume: () => {},
    close: async () => {},
    abort: () => {}
  }
  const channel = new Channel({
    transport,
    name: 'the fuzzer',
    isLocal: true,
    onCall: async (_, body) => body,
    onHello: () => undefined
  })
  // Make two calls, so that replies in the fuzzed input can match a pending call.
  const own = { version: 1, className: 'Set', method: 'insert', seq: 0, doneBelow: 0, remainingMs: 60_000 }
  const asked = [channel.request(own, new Uint8Array()), channel.request(own, new Uint8Array())].map(each =>
    each.catch((thrown: unknown) => {
      if (!(thrown instanceof CallError)) throw thrown
    })
  )
  for (const piece of splitIntoChunks(bytes)) events[0]?.data(piece)
  await Promise.resolve()
  events[0]?.end()
  await channel.close()
  await Promise.all(asked)
  return sent.map(each => Uint8Array.from(each))
}

/** Sends the bytes to both ends of a tunnel that carries one open connection. Returns whether each end is still open. */
async function feedTunnels(bytes: Uint8Array): Promise<unknown> {
  const [near, far] = createTransportPair()
  const ends = [
    new Tunnel({ transport: near }),
    new Tunnel({ transport: far, onOpen: async () => each => each.resume() })
  ]
  await new Promise(resolve => ends[0]!.open(new Uint8Array(), resolve))
  for (const each of [near, far]) each.send(splitIntoChunks(bytes))
  await Promise.resolve()
  const open = ends.map(each => each.isOpen)
  for (const each of ends) each.abort('the input has ended')
  return open
}

function buildNoisePacket(text: string): Buffer {
  const length = Buffer.alloc(2)
  length.writeUInt16BE(text.length)
  return Buffer.concat([length, Buffer.from(text)])
}

function buildYamuxHeader(type: number, flag: number, id: number, length: number): Buffer {
  const head = Buffer.alloc(12)
  head.writeUInt8(type, 1)
  head.writeUInt16BE(flag, 2)
  head.writeUInt32BE(id, 4)
  head.writeUInt32BE(length, 8)
  return head
}

const outcomes = [{ id: 'a1', bytes: Uint8Array.of(7), isReset: true }, new CallError('Retired', { message: 'gone' })]

const subscriptionDecoders: readonly Decoder[] = [
  {
    name: 'opening of a subscription',
    covers: ['rpc:decodeSubscribeBody'],
    seeds: [encodeSubscribeBody({ number: 1, method: 'list', lastEventId: 'a1', args: Uint8Array.of(0x90) })],
    decode: decodeSubscribeBody
  },
  {
    name: 'updates of subscriptions',
    covers: ['rpc:decodeSubscriptionUpdates'],
    seeds: [Buffer.concat(outcomes.map((outcome, number) => encodeSubscriptionUpdate({ number, outcome })))],
    decode: decodeSubscriptionUpdates
  },
  {
    name: 'ended subscriptions',
    covers: ['rpc:decodeSubscriptionNumbers'],
    seeds: [encodeSubscriptionNumbers([1, 2])],
    decode: decodeSubscriptionNumbers
  }
]
