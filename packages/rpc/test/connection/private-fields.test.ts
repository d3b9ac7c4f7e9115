// These tests use the installed libraries. They fail if an update changes a private field that Instar relies on.

import { Socket } from 'node:net'
import { gossipsub, TopicValidatorResult } from '@chainsafe/libp2p-gossipsub'
import { identify } from '@libp2p/identify'
import type { MessageStream, Stream, StreamMuxer } from '@libp2p/interface'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createPacketDecoder } from '../../src/connection/packets.js'
import * as fields from '../../src/connection/private-fields.js'

const patience = { timeout: 20_000 }

/** Starts a plain libp2p node, and records the layers of its connection. */
async function startNode() {
  const layers = {} as { tcp: MessageStream; noise: MessageStream; yamux: StreamMuxer }
  const factory = yamux()()
  const createMuxer = factory.createStreamMuxer.bind(factory)
  factory.createStreamMuxer = secured => (layers.yamux = createMuxer((layers.noise = secured)))
  const node = await createLibp2p({
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [() => factory],
    connectionGater: {
      denyInboundConnection: connection => {
        layers.tcp = connection
        return false
      }
    },
    services: {
      identify: identify(),
      pubsub: gossipsub({
        globalSignaturePolicy: 'StrictNoSign',
        msgIdToStrFn: () => 'id',
        idontwantMinDataSize: Infinity,
        scoreParams: { appSpecificScore: () => 7, appSpecificWeight: 1 }
      })
    }
  })
  onTestFinished(() => node.stop())
  return { node, layers, pubsub: node.services.pubsub }
}

async function connect() {
  const [server, client] = await Promise.all([startNode(), startNode()])
  const accepted = Promise.withResolvers<Stream>()
  await server.node.handle('/test/1', stream => accepted.resolve(stream))
  const connection = await client.node.dial(server.node.getMultiaddrs())
  const open = () => Promise.all([connection.newStream('/test/1'), accepted.promise])
  return { ...server, connection, open }
}

test('a TCP connection has a socket', async () => {
  expect(fields.socketOf((await connect()).layers.tcp)).toBeInstanceOf(Socket)
})

test('a connection reports received bytes', async () => {
  const { connection, open } = await connect()
  const listener = vi.fn()
  fields.onReceivedBytes(connection, listener)
  await open()
  expect(listener).toHaveBeenCalled()
})

test('Noise uses a replaced packet decoder', async () => {
  const { layers, open } = await connect()
  const [here, there] = await open()
  const decode = vi.fn(createPacketDecoder())
  fields.replacePacketDecoder(layers.noise, decode)
  here.send(new Uint8Array(5))
  await expect.poll(() => there.readBufferLength, patience).toBe(5)
  expect(decode).toHaveBeenCalled()
})

test.each(['tcp', 'noise'] as const)('the layer above %s writes through a replaced `send`', async layer => {
  const { layers, open } = await connect()
  const [here, there] = await open()
  let bytes = 0
  fields.wrapSend(layers[layer], send => data => {
    bytes += data.byteLength
    return send(data)
  })
  there.send(new Uint8Array(5000))
  await expect.poll(() => here.readBufferLength, patience).toBe(5000)
  expect(bytes).toBeGreaterThan(5000)
})

test('Yamux buffers only the data that the filter accepts', async () => {
  const { layers, open } = await connect()
  await expect.poll(() => layers.yamux, patience).toBeDefined()
  fields.filterInboundData(layers.yamux, () => bytes => bytes !== 777)
  const [here, there] = await open()
  for (const bytes of [777, 5]) here.send(new Uint8Array(bytes))
  await expect.poll(() => there.readBufferLength, patience).toBe(5)
})

test('a Yamux stream has a largest window', async () => {
  const [here] = await (await connect()).open()
  fields.limitStreamWindow(here, 300_000)
  expect(here).toHaveProperty('maxStreamWindowSize', 300_000)
})

test('gossipsub checks a second copy of a forgotten message, and reports scores', async () => {
  const { node, pubsub } = await startNode()
  const validate = vi.fn(() => TopicValidatorResult.Ignore)
  pubsub.topicValidators.set('topic', validate)
  pubsub.subscribe('topic')
  for (const copies of [1, 2]) {
    const sender = await startNode()
    sender.pubsub.subscribe('topic')
    await sender.node.dial(node.getMultiaddrs())
    const subscribers = () => [pubsub, sender.pubsub].map(each => each.getSubscribers('topic').length)
    await expect.poll(subscribers, patience).toEqual([copies, 1])
    await sender.pubsub.publish('topic', Uint8Array.of(1))
    await expect.poll(() => validate, patience).toHaveBeenCalledTimes(copies)
    fields.evictSeenGossipMessage(pubsub, 'id')
    expect(fields.gossipScoreOf(pubsub, sender.node.peerId.toString())).toBe(7)
  }
})

test('gossipsub keeps no record of a delivery, and still penalizes an invalid message', async () => {
  const { pubsub } = await startNode()
  const { score } = pubsub as unknown as {
    score: Record<'rejectMessage' | 'markInvalidMessageDelivery', (...words: string[]) => void> & {
      deliveryRecords: { getRecord(id: string): unknown }
    }
  }
  const penalize = vi.spyOn(score, 'markInvalidMessageDelivery')
  fields.disableGossipDeliveryRecords(pubsub)
  score.rejectMessage('sender', 'id', 'topic', 'reject')
  expect([score.deliveryRecords.getRecord('id'), penalize.mock.calls]).toEqual([undefined, [['sender', 'topic']]])
})

test('Yamux sends one ping frame at a time', async () => {
  const { connection, open } = await connect()
  await open()
  const answer = fields.maybeSendYamuxPing(connection)
  expect(fields.maybeSendYamuxPing(connection)).toBeUndefined()
  expect(await answer).toBeTypeOf('number')
})

test('gossipsub asks before it offers messages', async () => {
  const isDue = vi.fn(() => true)
  fields.throttleIHaveMessages((await startNode()).pubsub, isDue)
  await expect.poll(() => isDue, patience).toHaveBeenCalled()
})
