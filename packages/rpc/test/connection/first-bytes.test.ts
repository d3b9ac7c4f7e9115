import type { Stream, StreamMuxer } from '@libp2p/interface'
import { createLibp2p } from 'libp2p'
import { expect, test } from 'vitest'
import { createConnectionModules } from '../../src/connection/connection-modules.js'
import { limitInitialStreamBytes } from '../../src/connection/frame-guard.js'
import { yamuxLimits } from '../../src/connection/limits.js'

/** Opens one stream through the guarded muxer and records the sizes of the chunks that get through. */
function opened(protocol: string) {
  const taken: number[] = []
  const stream = {
    protocol,
    aborted: false,
    onData: ({ byteLength }: Uint8Array) => void taken.push(byteLength),
    abort: () => (stream.aborted = true)
  }
  const streams: unknown[] = []
  const muxer = { onRemoteStream: (each: unknown) => void streams.push(each) }
  const bounded = limitInitialStreamBytes(muxer as never as StreamMuxer) as never as typeof muxer
  bounded.onRemoteStream(stream)
  expect(streams).toEqual([stream])
  return { stream, taken }
}

const some = new Uint8Array(yamuxLimits.firstBytesMax / 2)

test.each(['', '/ipfs/id/1.0.0'])('a stream of the protocol "%s" is reset when it exceeds its byte limit', protocol => {
  const { stream, taken } = opened(protocol)
  for (let i = 0; i < 2; i++) stream.onData(some)
  expect(stream.aborted).toBe(false)
  stream.onData(some)
  expect(stream.aborted).toBe(true)
  expect(taken).toHaveLength(2)
})

test('a stream with a protocol of Instar is not limited here', () => {
  const { stream, taken } = opened('')
  stream.onData(some)
  stream.protocol = '/instar/rpc/1'
  for (let i = 0; i < 100; i++) stream.onData(some)
  expect([stream.aborted, taken.length]).toEqual([false, 101])
})

test('real connections apply the limit to their streams', async () => {
  const nodes = await Promise.all(
    [['/ip4/127.0.0.1/tcp/0'], []].map(listen =>
      createLibp2p({ addresses: { listen }, ...createConnectionModules(), connectionMonitor: { enabled: false } })
    )
  )
  try {
    const accepted = Promise.withResolvers<Stream>()
    await nodes[0]!.handle('/test/1', stream => accepted.resolve(stream))
    await nodes[1]!.dialProtocol(nodes[0]!.getMultiaddrs(), '/test/1')
    // This assertion fails if a libp2p update removes the private method `onData`.
    expect(Object.hasOwn(await accepted.promise, 'onData')).toBe(true)
  } finally {
    await Promise.all(nodes.map(async node => node.stop()))
  }
})
