import { CallError } from '@instar/formats'
import { RejectionCounter } from '@instar/network'
import { Channel, defaultChannelLimits, encodeHello, Libp2pTransport, rpcProtocol, type RpcHello } from '@instar/rpc'
import type { Stream } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { pino } from 'pino'
import { afterEach, expect, test } from 'vitest'
import { createOutgoingCall, network, startCaller, stopCallers, type Caller } from '../callers.js'

afterEach(stopCallers)

const hello: RpcHello = { format: { min: 1, max: 1 }, network, role: 'client', versions: [], instar: '0.0.0' }
const header = { version: 1, className: 'set', method: 'insert', seq: 0, doneBelow: 0, remainingMs: 60_000 }

async function startVictim(init: Parameters<typeof startCaller>[0] = {}) {
  const refusals = new RejectionCounter({ log: pino({ level: 'silent' }) })
  const victim = await startCaller({ refusals, ...init })
  const counts = () => Object.fromEntries(refusals.all().map(({ reason, count }) => [reason, count]))
  return { victim, counts }
}

/** A stream to the victim on which the test can send any bytes. */
async function openStream(attacker: Caller, victim: Caller): Promise<Stream> {
  const connection = await attacker.node.dial(victim.node.getMultiaddrs().map(each => multiaddr(each.toString())))
  return connection.newStream(rpcProtocol)
}

/** Connects to the victim in the normal way, and returns the connection. */
async function openChannel(attacker: Caller, victim: Caller): Promise<{ channel: Channel; stream: Stream }> {
  const stream = await openStream(attacker, victim)
  const greeted = Promise.withResolvers<undefined>()
  const channel = new Channel({
    transport: new Libp2pTransport(stream),
    onHello: () => greeted.resolve(undefined)
  })
  channel.sendHello(encodeHello(hello))
  await greeted.promise
  return { channel, stream }
}

const answers = async (peer: Caller, by: Caller) =>
  expect(Buffer.from(await by.rpc.call(createOutgoingCall(peer.id))).toString()).toBe('x')

test('a caller that reads large answers too slowly is disconnected at its limit, and other callers are answered meanwhile', async () => {
  const callerLimits = { bytesMax: 8 * 1024 * 1024 }
  const large = Buffer.alloc(1024 * 1024)
  const { victim, counts } = await startVictim({
    callerLimits,
    host: { call: async (_, body) => (body.length === 0 ? large : body) }
  })
  const [attacker, friend] = [await startCaller(), await startCaller()]
  // The attacker opens four connections to get more buffer space, but the limit applies per caller.
  const channels = await Promise.all(Array.from({ length: 4 }, () => openChannel(attacker, victim)))
  for (const { stream } of channels) stream.pause()
  const asked = channels.flatMap(({ channel }) =>
    Array.from({ length: 20 }, () => channel.request(header, new Uint8Array(0)).catch((error: unknown) => error))
  )
  await expect.poll(() => counts()['SlowReader']).toBeGreaterThan(0)
  await answers(victim, friend)
  for (const { channel } of channels) channel.abort('done')
  expect((await Promise.all(asked)).some(each => each instanceof CallError)).toBe(true)
})

test('a caller with many channels gets no more concurrent calls than with one, and other callers are served', async () => {
  const gate = Promise.withResolvers<Uint8Array>()
  let running = 0
  const { victim, counts } = await startVictim({
    callerLimits: { servingMax: 10 },
    host: { call: async (_, body) => (body.length === 0 ? (running++, gate.promise) : body) }
  })
  const [attacker, friend] = [await startCaller(), await startCaller()]
  const channels = await Promise.all(Array.from({ length: 5 }, () => openChannel(attacker, victim)))
  const asked = channels.flatMap(({ channel }) =>
    Array.from({ length: 10 }, () => channel.request(header, new Uint8Array(0)).catch((error: unknown) => error))
  )
  await expect.poll(() => counts()['Busy']).toBe(40)
  expect(running).toBe(10)
  await answers(victim, friend)
  gate.resolve(Buffer.from('late'))
  expect((await Promise.all(asked)).filter(each => each instanceof Uint8Array)).toHaveLength(10)
})

test('a peer that never answers makes calls fail at their deadline, and does not delay calls to others', async () => {
  const { victim } = await startVictim({ host: { call: () => new Promise(() => undefined) } })
  const [caller, friend] = [await startCaller(), await startCaller()]
  await caller.rpc.fetchHello(victim.id)
  const stuck = Array.from({ length: 100 }, () => caller.rpc.call(createOutgoingCall(victim.id, Buffer.from('x'), 700)))
  const outcomes = Promise.allSettled(stuck)
  for (let i = 0; i < 20; i++) await answers(friend, caller)
  for (const outcome of await outcomes)
    expect(outcome).toMatchObject({ status: 'rejected', reason: { code: 'DeadlineExceeded' } })
})

test('a peer that accepts the connection but never sends a hello is dropped, and does not delay calls to others', async () => {
  const mute = await startCaller()
  await mute.node.unhandle(rpcProtocol)
  await mute.node.handle(rpcProtocol, () => undefined)
  const [caller, friend] = [await startCaller(), await startCaller()]
  const stuck = caller.rpc.call(createOutgoingCall(mute.id, Buffer.from('x'), 500)).catch((error: unknown) => error)
  for (let i = 0; i < 20; i++) await answers(friend, caller)
  expect(await stuck).toMatchObject({ code: expect.stringMatching(/DeadlineExceeded|Unreachable/) as string })
})

test('an oversized frame and a flood of hellos close their own channel at once, and no other', async () => {
  const { victim, counts } = await startVictim()
  const [attacker, friend] = [await startCaller(), await startCaller()]
  const oversize = await openChannel(attacker, victim)
  const head = Buffer.alloc(9)
  head.writeUInt32BE(defaultChannelLimits.frameBytesMax + 6)
  oversize.stream.send(head)
  expect(await oversize.channel.closed).toMatchObject({ code: 'broken' })
  const flood = await openChannel(attacker, victim)
  for (let i = 0; i < 2 * defaultChannelLimits.hellosAtOnce; i++) flood.channel.sendHello(encodeHello(hello))
  expect(await flood.channel.closed).toMatchObject({ code: 'broken' })
  expect(counts()).toEqual({ protocol: 2 })
  await answers(victim, friend)
})

test.each([
  ['oversized', Buffer.alloc(20_000, 0x20)],
  ['deeply nested', Buffer.from(`{"heads":${'['.repeat(5000)}${']'.repeat(5000)}}`)],
  ['many-keyed', Buffer.from(`{${Array.from({ length: 2500 }, (_, i) => `"${i}":1`).join()}}`)]
])('a hello that is %s is refused without parsing, and its sender gets the reason', async (_what, payload) => {
  const { victim } = await startVictim()
  const [attacker, friend] = [await startCaller(), await startCaller()]
  const channel = new Channel({ transport: new Libp2pTransport(await openStream(attacker, victim)) })
  channel.sendHello(payload)
  expect(await channel.closed).toMatchObject({ code: 'goodbye', goodbye: { code: 'BadInput' } })
  await answers(victim, friend)
})

test('a header that names another caller closes the connection, and its call does not run', async () => {
  const { victim, counts } = await startVictim()
  const [attacker, friend] = [await startCaller(), await startCaller()]
  const { channel } = await openChannel(attacker, victim)
  const forged = { ...header, revision: 1, caller: friend.id }
  await expect(channel.request(forged, new Uint8Array(0))).rejects.toMatchObject({ code: 'Unreachable' })
  await expect.poll(() => counts()).toMatchObject({ protocol: 1 })
  expect(victim.seen).toEqual([])
  await answers(victim, friend)
})
