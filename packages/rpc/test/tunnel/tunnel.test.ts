import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { buffer, text } from 'node:stream/consumers'
import { CallError } from '@instar/formats'
import { expect, onTestFinished, test } from 'vitest'
import { encodeFrame } from '../frame/encode-frame.js'
import { createTransportPair } from '../../src/transport/in-memory.js'
import { tunnelFrameKind, type TunnelSocket } from '../../src/tunnel/tunnel-socket.js'
import { Tunnel } from '../../src/tunnel/tunnel.js'

/** Creates both ends of a tunnel. The far end refuses the label `closed`. */
function createTunnel() {
  const [transport, other] = createTransportPair()
  const accepted: TunnelSocket[] = []
  const near = new Tunnel({ transport })
  const far = new Tunnel({
    transport: other,
    async onOpen(label) {
      if (String(Buffer.from(label)) === 'closed') throw new CallError('NotAdmitted', { message: 'not open' })
      return socket => accepted.push(socket)
    }
  })
  onTestFinished(() => near.abort('the test is over'))
  const ask = (label = '') => new Promise<TunnelSocket | CallError>(resolve => near.open(Buffer.from(label), resolve))
  const connect = async () => [(await ask()) as TunnelSocket, accepted.at(-1)!] as const
  return { transport, near, far, ask, connect }
}

const closed = (socket: TunnelSocket) => new Promise(resolve => socket.once('close', resolve))

test('carries megabytes in both directions, and each direction ends by itself', async () => {
  const [caller, server] = await createTunnel().connect()
  const sent = randomBytes(3_000_000)
  const ended = Promise.all([closed(caller), closed(server)])
  server.pipe(server)
  expect((await buffer(caller.end(sent))).equals(sent)).toBe(true)
  await ended
})

test('a connection that is not read stops its writer, and delays no other', async () => {
  const { connect } = createTunnel()
  const [stalled, unread] = await connect()
  const [caller, server] = await connect()
  stalled.end(Buffer.alloc(3_000_000))
  caller.end(Buffer.alloc(3_000_000))
  expect(await buffer(server)).toHaveLength(3_000_000)
  expect(unread.readableLength).toBeLessThan(400_000)
  expect(await buffer(unread)).toHaveLength(3_000_000)
})

test('the last bytes and the outcome of a call arrive although the server closes at once', async () => {
  const [caller, server] = await createTunnel().connect()
  const outcomes: string[] = []
  caller.onOutcome = (...words) => outcomes.push(words.join(' '))
  server.reportOutcome('InvalidInput', 'price')
  server.end('refused').destroySoon()
  await closed(server)
  expect([await text(caller), outcomes]).toEqual(['refused', ['InvalidInput price']])
})

test('a refusal keeps its reason, and a caller gets at most 1,024 connections', async () => {
  const { ask } = createTunnel()
  expect(await ask('closed')).toMatchObject({ code: 'NotAdmitted', message: 'not open' })
  const answers = await Promise.all(Array.from({ length: 1025 }, () => ask()))
  expect(answers.filter(each => each instanceof CallError)).toMatchObject([{ code: 'Busy' }])
})

test('the end of a tunnel fails its connections, and those that wait for an answer', async () => {
  const { far, ask, connect } = createTunnel()
  const [caller] = await connect()
  const [asked, failed] = [ask(), once(caller, 'error')]
  far.abort('the member has gone')
  expect([await asked, ...((await failed) as unknown[])]).toMatchObject([
    { code: 'Unreachable' },
    { code: 'Unreachable' }
  ])
})

test.for([
  [
    'sends beyond its credit',
    Array.from({ length: 6 }, () => encodeFrame(tunnelFrameKind.data, 1, new Uint8Array(65_536)))
  ],
  ['gives credit for bytes that were never sent', [encodeFrame(tunnelFrameKind.credit, 1, Uint8Array.of(0, 0, 0, 1))]],
  ['opens a connection twice', [encodeFrame(tunnelFrameKind.open, 1, new Uint8Array())]]
] as const)('an end that %s loses its tunnel', async ([, frames]) => {
  const { transport, far, connect } = createTunnel()
  await connect()
  transport.send(frames)
  await far.closed
  expect(far.isOpen).toBe(false)
})
