import { createConnectionModules, pingAndAwaitResponse } from '@instar/rpc'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { Libp2p, MultiaddrConnection } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { pino } from 'pino'
import { afterEach, expect, onTestFinished, test } from 'vitest'
import { ConnectionMonitor } from '../../src/overlay/connection-monitor.js'
import { pingLimits } from '../../src/overlay/limits.js'
import { Overlay } from '../../src/overlay/overlay.js'

const nodes: Libp2p[] = []
/** The outbound TCP connections of all nodes. Pausing one makes its node deaf. */
const lines: MultiaddrConnection[] = []
afterEach(async () => {
  await Promise.all(nodes.splice(0).map(async node => node.stop()))
})

async function startNode(listen: string[] = []): Promise<Libp2p> {
  const node = await createLibp2p({
    addresses: { listen },
    ...createConnectionModules(),
    connectionGater: { denyOutboundUpgradedConnection: (_, line) => lines.push(line) < 0 },
    connectionMonitor: { enabled: false }
  })
  nodes.push(node)
  return node
}

/** Connects a new node to `peer`, and returns its id. */
async function connect(peer: Libp2p, onPing?: () => void): Promise<string> {
  const node = await startNode()
  const connected = new Promise(resolve => peer.addEventListener('peer:connect', resolve, { once: true }))
  await Promise.all([node.dial(peer.getMultiaddrs()), connected])
  const { muxer } = node.getConnections()[0] as unknown as { muxer: { sendPing(id: number, flag: number): void } }
  const answer = muxer.sendPing.bind(muxer)
  muxer.sendPing = (id, flag) => {
    // Yamux sends the ping 0 by itself, when the connection opens.
    if (id > 0) onPing?.()
    answer(id, flag)
  }
  return node.peerId.toString()
}

test('closes a silent connection, and keeps those that answer or send other data', async () => {
  const peer = await startNode(['/ip4/127.0.0.1/tcp/0'])
  await connect(peer)
  lines.at(-1)!.pause()
  const alive = [await connect(peer), await connect(peer)]
  await peer.handle('/data', () => undefined)
  const busy = await nodes.at(-1)!.dialProtocol(peer.peerId, '/data')
  lines.at(-1)!.pause()
  const sending = setInterval(() => busy.status === 'open' && busy.send(Uint8Array.of(1)), 50)
  onTestFinished(() => clearInterval(sending))
  const limits = { ...pingLimits, silenceMs: 2000 }
  await new ConnectionMonitor({
    connections: () => peer.getConnections(),
    isPreferred: () => false,
    limits
  }).pingRound()
  const open = peer.getConnections().filter(({ status }) => status === 'open')
  expect(open.map(({ remotePeer }) => remotePeer.toString())).toEqual(alive)
})

test('the overlay disconnects a program that does not answer its pings', async () => {
  const overlay = await Overlay.open({
    identity: await generateKeyPair('Ed25519'),
    network: 'ab'.repeat(32),
    listen: ['/ip4/127.0.0.1/tcp/0'],
    bootstrap: [],
    peerProtocol: '/test/1',
    pings: { ...pingLimits, everyMs: 100, silenceMs: 100 },
    log: pino({ level: 'silent' })
  })
  onTestFinished(() => overlay.stop())
  await overlay.start()
  const disconnected = new Promise(resolve => overlay.on('disconnected', resolve))
  const silent = await startNode()
  await silent.dial(overlay.addresses().map(multiaddr))
  lines.at(-1)!.pause()
  expect(await disconnected).toBe(silent.peerId.toString())
})

test('among many members, an idle connection is pinged in every third round, and a busy one in each round', async () => {
  const peer = await startNode(['/ip4/127.0.0.1/tcp/0'])
  const pings = { idle: 0, busy: 0 }
  await connect(peer, () => pings.idle++)
  await connect(peer, () => pings.busy++)
  const limits = { ...pingLimits, fewMembers: 1 }
  const monitor = new ConnectionMonitor({ connections: () => peer.getConnections(), isPreferred: () => true, limits })
  await Promise.all(peer.getConnections().map(each => pingAndAwaitResponse(each, 20_000)))
  for (let round = 0; round < 6; round++) {
    for (let i = 0; i < 4; i++) await pingAndAwaitResponse(nodes.at(-1)!.getConnections()[0]!, 20_000)
    await monitor.pingRound()
  }
  expect(pings).toEqual({ idle: 2, busy: 6 })
})

test('pings many connections in turn, without delaying the pings of an admitted neighbour', async () => {
  const peer = await startNode(['/ip4/127.0.0.1/tcp/0'])
  const pinged: string[] = []
  const answerAs = (name: string) => () => void pinged.push(name)
  for (const name of ['a', 'b', 'c']) await connect(peer, answerAs(name))
  const neighbour = await connect(peer, answerAs('neighbour'))
  const monitor = new ConnectionMonitor({
    connections: () => peer.getConnections(),
    isPreferred: id => id === neighbour,
    limits: { ...pingLimits, perRoundMax: 1 }
  })
  await Promise.all(peer.getConnections().map(each => pingAndAwaitResponse(each, 20_000)))
  for (const name of ['a', 'b', 'c', 'a']) {
    await monitor.pingRound()
    await expect.poll(() => pinged.length, { timeout: 20_000 }).toBe(2)
    expect(pinged.splice(0).sort()).toEqual([name, 'neighbour'])
  }
})
