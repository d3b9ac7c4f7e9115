import { randomBytes } from 'node:crypto'
import {
  buildRelayedAddress,
  Connector,
  createConnectionModules,
  pingAndAwaitResponse,
  relayProtocols
} from '@instar/rpc'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { accept } from '@instar/formats'
import { multiaddrConnectionPair } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { pino } from 'pino'
import { expect, onTestFinished, test } from 'vitest'
import type { OverlayInit } from '../../src/overlay/overlay-parts.js'
import { Overlay } from '../../src/overlay/overlay.js'
import {
  encodeRelayMessage,
  relayFields,
  relayMessageTypes,
  sendRelayRequest
} from '../../src/overlay/relay-messages.js'
import { trustHeadsTopicName } from '../../src/overlay/topics.js'
import { until } from '../peers.js'

const network = 'ab'.repeat(32)
const loopback = ['/ip4/127.0.0.1/tcp/0']

/** Starts an overlay that does not listen, like a peer behind a router. It counts the bytes and messages that it receives. */
async function start(init: Partial<OverlayInit>) {
  const overlay = await Overlay.open({
    network,
    listen: [],
    bootstrap: [],
    peerProtocol: '/sink',
    log: pino({ enabled: false }),
    ...init,
    identity: await generateKeyPair('Ed25519')
  })
  const received = { bytes: 0, messages: 0 }
  await overlay.handle('/sink', stream =>
    stream.addEventListener('message', ({ data }) => void (received.bytes += data.byteLength))
  )
  const validate = async () => accept(received.messages++)
  const topic = init.announce
    ? undefined
    : overlay.topic({
        topic: trustHeadsTopicName(network),
        bytesMax: 9,
        receive: () => ({ priority: 'routine', validate })
      })
  await overlay.start()
  onTestFinished(() => overlay.stop())
  return { overlay, id: overlay.peerId, received, topic }
}

async function startRelay(init: Partial<OverlayInit> = {}) {
  const members = new Set<string>()
  const { overlay } = await start({
    listen: loopback,
    announce: ['/dns4/localhost/tcp/1'],
    isAdmitted: peer => members.has(peer),
    ...init
  })
  const address = overlay.addresses().at(-1)!
  const addHome = async (more: Partial<OverlayInit> = {}) => {
    const home = await start({ bootstrap: [address], ...more })
    members.add(home.id)
    await until(() => home.overlay.reachabilityStatus()?.relays.length === 1, 'the home has a relay')
    return { ...home, address: buildRelayedAddress(address, home.id) }
  }
  return { overlay, address, members, addHome, load: () => overlay.reachabilityStatus()!.relaying! }
}

async function startClient() {
  const node = await createLibp2p({ ...createConnectionModules(), connectionMonitor: { enabled: false } })
  onTestFinished(() => node.stop())
  return node
}

const dial = async ({ id, address }: { id: string; address: string }) =>
  new Connector(await startClient()).connect(id, [address])

test('relays to members only, and drops a member that is no longer admitted', async () => {
  const relay = await startRelay()
  const { id } = await start({ bootstrap: [relay.address] })
  const home = await relay.addHome()
  const connection = await dial(home)
  const stream = await connection.newStream('/sink')
  stream.send(randomBytes(5e6))
  await until(() => home.received.bytes === 5e6, 'all bytes arrive')
  await expect(dial({ id, address: buildRelayedAddress(relay.address, id) })).rejects.toThrow('not connected to it')
  relay.members.clear()
  await until(
    () => connection.status !== 'open' && relay.load().members + relay.load().connections === 0,
    'all is freed'
  )
})

test("a stranger's connections leave room for members, and a closed connection frees its place", async () => {
  const relay = await startRelay({ relay: { connections: 4 } })
  const [home, other] = [await relay.addHome(), await relay.addHome()]
  const first = await dial(home)
  await expect(dial(home)).rejects.toThrow('it is full')
  await other.overlay.openStream(home.id, '/sink')
  await first.close()
  await until(() => relay.load().connections === 1, 'the place is free')
  await dial(home)
})

test('a member waits for a place at a full relay, and a relay can be turned off', async () => {
  const refused = Promise.withResolvers<string>()
  const refusals = { count: (_: string, reason: string) => refused.resolve(reason) } as never
  const relay = await startRelay({ relay: { members: 1 }, refusals })
  await relay.addHome()
  relay.members.add((await start({ bootstrap: [relay.address] })).id)
  expect([await refused.promise, relay.load().members]).toEqual(['RelayFull', 1])
  expect((await startRelay({ relay: false })).load()).toBeUndefined()
})

test('data above the rate limit waits at its sender', async () => {
  const relay = await startRelay({ relay: { mbits: 0.1 } })
  const home = await relay.addHome()
  const client = await startClient()
  const direct = await client.dial(multiaddr(relay.address))
  const stream = await client.dialProtocol(multiaddr(home.address), '/sink')
  stream.send(randomBytes(5e6))
  for (let i = 0; i < 50; i++) await pingAndAwaitResponse(direct, 20_000)
  expect(relay.load().bytes).toBeLessThan(1e6)
  expect(stream.status).toBe('open')
})

test('a direct connection replaces a relayed one, and gossip goes on in both directions', async () => {
  const relay = await startRelay()
  const [one, other] = [await relay.addHome({ listen: loopback }), await relay.addHome()]
  await one.overlay.connect(other.address)
  await until(() => relay.load().connections === 0, 'the relayed connection ends')
  for (const [from, to] of [
    [one, other],
    [other, one]
  ] as const) {
    const gossip = async () => from.topic!.publish(randomBytes(9), 'routine').then(() => to.received.messages)
    await expect.poll(gossip, { timeout: 20_000, interval: 200 }).toBeGreaterThan(0)
  }
})

test('a peer takes no relayed connection from a program that is not its relay', async () => {
  const { overlay } = await start({ listen: loopback })
  const stranger = await startClient()
  const offer = sendRelayRequest(await stranger.dial(overlay.addresses().map(multiaddr)), relayProtocols.stop, [
    [relayFields.stop.type, relayMessageTypes.stop.connect],
    [relayFields.stop.peer, encodeRelayMessage([[relayFields.peer.id, stranger.peerId.toMultihash().bytes]])]
  ])
  await expect(offer).rejects.toThrow(/reset|closed|EOF/i)
})

test('the muxer throws nothing if the stream below a relayed connection has ended unnoticed', () => {
  const [connection] = multiaddrConnectionPair()
  const muxer = createConnectionModules().streamMuxers[0]!().createStreamMuxer(connection)
  const sendData = () => {
    throw new Error('Cannot write to a stream that is closed')
  }
  Object.assign(connection, { sendData })
  expect(() => muxer.abort(new Error('too late'))).not.toThrow()
  expect([connection.send(Uint8Array.of(1)), connection.status]).toEqual([false, 'aborted'])
})
