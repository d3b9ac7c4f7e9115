import { connectionParts } from '@instar/rpc'
import type { Stream } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'

function createNode(listen: readonly string[]) {
  return createLibp2p({
    addresses: { listen: [...listen] },
    ...connectionParts(),
    connectionMonitor: { enabled: false }
  })
}

/** Starts a libp2p node that calls `onStream` for each incoming stream of the protocol. @returns the address of the node */
export async function listenFor(protocol: string, onStream: (stream: Stream) => void): Promise<string> {
  const node = await createNode(['/ip4/127.0.0.1/tcp/0'])
  await node.handle(protocol, onStream)
  const [address] = node.getMultiaddrs()
  if (address === undefined) throw new Error('the libp2p node has no address')
  return address.toString()
}

export async function openStream(address: string, protocol: string): Promise<Stream> {
  const node = await createNode([])
  const connection = await node.dial(multiaddr(address))
  return connection.newStream(protocol)
}
