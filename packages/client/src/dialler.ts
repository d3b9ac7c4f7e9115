import { defined, InstarError, messageOf } from '@instar/core'
import { connectionParts, Libp2pTransport, rpcProtocol, type FrameTransport } from '@instar/rpc'
import type { PrivateKey } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'

/** Opens streams to peers. This is the only part of the client that uses libp2p. */
export interface Dialler {
  readonly peerId: string
  /** Opens a stream to the peer at one of these addresses. @throws InstarError Unreachable */
  open(addresses: readonly string[], signal: AbortSignal): Promise<{ peer: string; transport: FrameTransport }>
  /** Closes all connections. */
  stop(): Promise<void>
}

/** Creates a libp2p node that only dials and does not listen. It uses TCP, Noise and Yamux. */
export async function createDialler(identity: PrivateKey | undefined): Promise<Dialler> {
  const node = await createLibp2p({
    ...defined({ privateKey: identity }),
    ...connectionParts(),
    // Turn off the reconnects and pings of libp2p. The client reconnects by itself, and the channel sends its own pings.
    connectionManager: { reconnectRetries: 0 },
    connectionMonitor: { enabled: false }
  })
  return {
    peerId: node.peerId.toString(),
    async open(addresses, signal) {
      try {
        const connection = await node.dial(
          addresses.map(address => multiaddr(address)),
          { signal }
        )
        const stream = await connection.newStream(rpcProtocol, { signal })
        return { peer: connection.remotePeer.toString(), transport: new Libp2pTransport(stream) }
      } catch (thrown) {
        throw new InstarError('Unreachable', `no connection to ${addresses.join(', ')}: ${messageOf(thrown)}`, {
          cause: thrown
        })
      }
    },
    async stop() {
      await Promise.race([node.stop(), new Promise(resolve => setTimeout(resolve, stopTimeoutMs).unref())])
    }
  }
}

const stopTimeoutMs = 2_000
