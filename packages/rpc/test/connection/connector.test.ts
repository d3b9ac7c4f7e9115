import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { createLibp2p } from 'libp2p'
import { expect, onTestFinished, test } from 'vitest'
import { createConnectionModules } from '../../src/connection/connection-modules.js'
import { Connector } from '../../src/connection/connector.js'

async function startNode() {
  const node = await createLibp2p({ addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] }, ...createConnectionModules() })
  onTestFinished(() => node.stop())
  return { node, id: node.peerId.toString(), address: String(node.getMultiaddrs()[0]) }
}

test('gives each address with its error, and lets concurrent callers share one connection', async () => {
  const [own, wanted, other] = await Promise.all([startNode(), startNode(), startNode()])
  const connector = new Connector(own.node)
  const wrong = [`/ip4/127.0.0.1/tcp/1/p2p/${wanted.id}`, other.address.replace(other.id, wanted.id)]
  await expect(connector.connect(wanted.id, wrong)).rejects.toThrow(/tcp\/1 \(refused\), .* \(another identity\)$/)
  await Promise.all([1, 2].map(() => connector.connect(wanted.id, [...wrong, wanted.address])))
  expect(own.node.getConnections()).toHaveLength(1)
})

test('takes a connection that the peer opens while its address stays silent', async () => {
  const [own, wanted] = await Promise.all([startNode(), startNode()])
  const silent = createServer(socket => socket.resume().on('error', () => undefined)).listen(0, '127.0.0.1')
  onTestFinished(() => void silent.close())
  await once(silent, 'listening')
  const address = `/ip4/127.0.0.1/tcp/${(silent.address() as AddressInfo).port}/p2p/${wanted.id}`
  const connecting = new Connector(own.node).connect(wanted.id, [address])
  await wanted.node.dial(own.node.getMultiaddrs())
  expect((await connecting).direction).toBe('inbound')
})
