import { InstarError, messageOf, omitUndefined, unlessAborted } from '@instar/formats'
import {
  closeIfSilent,
  Connector,
  createConnectionModules,
  dialTimeoutMs,
  Libp2pTransport,
  relayProtocols,
  rpcProtocol,
  type FrameTransport
} from '@instar/rpc'
import type { Libp2p, PrivateKey } from '@libp2p/interface'
import { createLibp2p } from 'libp2p'

/** Opens streams to peers. This is the only part of the client that uses libp2p. */
export interface Dialler {
  readonly peerId: string
  /** Opens a stream to the peer at one of these addresses. @throws InstarError Unreachable */
  open(addresses: readonly string[], signal: AbortSignal): Promise<{ peer: string; transport: FrameTransport }>
  /** Closes all connections. */
  stop(): Promise<void>
}

/** Creates a libp2p node that only dials and does not listen. It uses TCP, relays, Noise and Yamux. */
export async function createDialler(identity: PrivateKey | undefined): Promise<Dialler> {
  const node = await createLibp2p({
    ...omitUndefined({ privateKey: identity }),
    ...createConnectionModules(),
    // Turn off the reconnects and pings of libp2p. The client reconnects by itself, and the channel sends its own pings.
    connectionManager: { reconnectRetries: 0, addressDialTimeout: dialTimeoutMs },
    connectionMonitor: { enabled: false }
  })
  const connector = new Connector(node)
  const pinging = setInterval(() => pingRelays(node), relayPings.everyMs).unref()
  return {
    peerId: node.peerId.toString(),
    async open(addresses, signal) {
      try {
        const peer = addresses[0]?.split('/').at(-1) ?? ''
        const connection = await unlessAborted(connector.connect(peer, addresses), signal)
        const stream = await connection.newStream(rpcProtocol, { signal })
        return { peer, transport: new Libp2pTransport(stream) }
      } catch (thrown) {
        throw new InstarError('Unreachable', `no connection: ${messageOf(thrown)}`, {
          cause: thrown
        })
      }
    },
    async stop() {
      clearInterval(pinging)
      await Promise.race([node.stop(), new Promise(resolve => setTimeout(resolve, stopTimeoutMs).unref())])
    }
  }
}

/**
 * Pings the connected relays, and closes the connections to those that do not respond. The peers behind such a relay may be reachable
 * through another one.
 */
function pingRelays(node: Libp2p): void {
  for (const connection of node.getConnections())
    if (connection.streams.some(({ protocol }) => protocol === relayProtocols.hop))
      void closeIfSilent(connection, relayPings.silenceMs)
}

const relayPings = { everyMs: 10_000, silenceMs: 12_000 }
const stopTimeoutMs = 2_000
