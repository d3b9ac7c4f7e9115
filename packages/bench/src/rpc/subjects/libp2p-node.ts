import { noise } from '@libp2p/noise'
import { yamux } from '@libp2p/yamux'
import { createConnectionModules } from '@instar/rpc'
import type { Stream } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'

/** Which modules provide transport, encryption and streams: libp2p's standard modules (`plain`) or Instar's (`instar`). */
export type Libp2pModuleSet = 'plain' | 'instar'

const plainParts = () => ({ transports: [tcp()], connectionEncrypters: [noise()], streamMuxers: [yamux()] })

function createNode(parts: Libp2pModuleSet, listen: readonly string[]) {
  return createLibp2p({
    addresses: { listen: [...listen] },
    ...(parts === 'plain' ? plainParts() : createConnectionModules()),
    connectionMonitor: { enabled: false }
  })
}

/** Starts a libp2p node that calls `onStream` for each incoming stream of the protocol. @returns the address of the node */
export async function startProtocolListener(
  parts: Libp2pModuleSet,
  protocol: string,
  onStream: (stream: Stream) => void
): Promise<string> {
  const node = await createNode(parts, ['/ip4/127.0.0.1/tcp/0'])
  await node.handle(protocol, onStream)
  const [address] = node.getMultiaddrs()
  if (address === undefined) throw new Error('the libp2p node has no address')
  return address.toString()
}

export async function dialProtocolStream(parts: Libp2pModuleSet, address: string, protocol: string): Promise<Stream> {
  const node = await createNode(parts, [])
  const connection = await node.dial(multiaddr(address))
  return connection.newStream(protocol)
}
