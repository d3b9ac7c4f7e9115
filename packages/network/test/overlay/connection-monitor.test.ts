import { connectionParts } from '@instar/rpc'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { Libp2p, Stream } from '@libp2p/interface'
import { PING_PROTOCOL } from '@libp2p/ping'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { pino } from 'pino'
import { afterEach, expect, onTestFinished, test } from 'vitest'
import { ConnectionMonitor } from '../../src/overlay/connection-monitor.js'
import { pingLimits } from '../../src/overlay/limits.js'
import { Overlay } from '../../src/overlay/overlay.js'

const nodes: Libp2p[] = []
afterEach(async () => {
  await Promise.all(nodes.splice(0).map(async node => node.stop()))
})

async function startNode(listen: string[] = []): Promise<Libp2p> {
  const node = await createLibp2p({
    addresses: { listen },
    ...connectionParts(),
    connectionMonitor: { enabled: false }
  })
  nodes.push(node)
  return node
}

/** Connects a new node to `peer`, and returns its id. A node without `onPing` does not support pings, like a client. */
async function connect(peer: Libp2p, onPing?: (stream: Stream) => void): Promise<string> {
  const node = await startNode()
  if (onPing !== undefined) await node.handle(PING_PROTOCOL, onPing)
  const connected = new Promise(resolve => peer.addEventListener('peer:connect', resolve, { once: true }))
  await Promise.all([node.dial(peer.getMultiaddrs()), connected])
  return node.peerId.toString()
}

function echo(stream: Stream): void {
  stream.addEventListener('message', ({ data }) => {
    stream.send(data)
    void stream.close()
  })
}

test('closes a connection that does not answer, and keeps those of a peer and a client', async () => {
  const peer = await startNode(['/ip4/127.0.0.1/tcp/0'])
  await connect(peer, () => undefined)
  const alive = [await connect(peer, echo), await connect(peer)]
  const limits = { ...pingLimits, timeoutMsMin: 2000 }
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
    pings: { ...pingLimits, everyMs: 100, timeoutMsMin: 100 },
    log: pino({ level: 'silent' })
  })
  onTestFinished(() => overlay.stop())
  await overlay.start()
  const disconnected = new Promise(resolve => overlay.on('disconnected', resolve))
  const silent = await startNode()
  await silent.handle(PING_PROTOCOL, () => undefined)
  await silent.dial(overlay.addresses().map(multiaddr))
  expect(await disconnected).toBe(silent.peerId.toString())
})

test('pings many connections in turn, without delaying the pings of an admitted neighbour', async () => {
  const peer = await startNode(['/ip4/127.0.0.1/tcp/0'])
  const pinged: string[] = []
  const answerAs = (name: string) => (stream: Stream) => {
    pinged.push(name)
    echo(stream)
  }
  for (const name of ['a', 'b', 'c']) await connect(peer, answerAs(name))
  const neighbour = await connect(peer, answerAs('neighbour'))
  const monitor = new ConnectionMonitor({
    connections: () => peer.getConnections(),
    isPreferred: id => id === neighbour,
    limits: { ...pingLimits, perRoundMax: 1 }
  })
  for (const name of ['a', 'b', 'c', 'a']) {
    await monitor.pingRound()
    expect(pinged.splice(0).sort()).toEqual([name, 'neighbour'])
  }
})
