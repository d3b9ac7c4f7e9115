import { Channel, connectionParts, Libp2pTransport } from '@instar/rpc'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import type { Echo } from '../../measurement/drive.js'
import type { Target } from './target.js'

// The benchmark case `@instar/rpc channel`: two processes exchange calls in Instar's wire format, without a peer or host.

const protocol = '/bench/channel/1'
const header = { version: 1, className: 'Bench', method: 'echo', seq: 0, doneBelow: 0, remainingMs: 10_000 }

export async function serveChannel(): Promise<Target> {
  const node = await createNode(['/ip4/127.0.0.1/tcp/0'])
  await node.handle(protocol, stream => {
    new Channel({ transport: new Libp2pTransport(stream), onCall: (_header, body) => Promise.resolve(body) })
  })
  const [address] = node.getMultiaddrs()
  if (address === undefined) throw new Error('the libp2p node has no address')
  return { kind: 'channel', address: address.toString() }
}

export async function connectChannel(address: string): Promise<Echo> {
  const node = await createNode([])
  const connection = await node.dial(multiaddr(address))
  const stream = await connection.newStream(protocol)
  const channel = new Channel({ transport: new Libp2pTransport(stream) })
  return bytes => channel.request(header, bytes)
}

function createNode(listen: readonly string[]) {
  return createLibp2p({
    addresses: { listen: [...listen] },
    ...connectionParts(),
    connectionMonitor: { enabled: false }
  })
}
