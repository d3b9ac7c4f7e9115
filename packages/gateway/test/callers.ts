// Test peers that only make and serve calls. They use real connections and a fake host, whose responses the test defines.

import type { RoutingTable } from '@instar/core'
import type { VersionLog } from '@instar/formats'
import type { HostCallHeader, ServiceCallTarget } from '@instar/driver'
import { createConnectionModules, type RpcHello } from '@instar/rpc'
import { encodeValue, openSessionMethodName } from '@instar/simulator-runtime/codec'
import { peerIdFromString } from '@libp2p/peer-id'
import { createLibp2p, type Libp2p } from 'libp2p'
import { PeerRpcService, type PeerRpcServiceInit } from '../src/rpc/rpc.js'

export const network = 'ab'.repeat(32)
export const chainId = 'c'.repeat(16)

export interface Caller {
  readonly node: Libp2p
  readonly rpc: PeerRpcService
  readonly id: string
  /** All calls that reached the host, except those that open sessions. */
  readonly seen: HostCallHeader[]
  readonly hellos: [peer: string, served: readonly number[] | undefined][]
  routes: RoutingTable
}

const started: Caller[] = []

/** Stops all callers. Call it in `afterEach`. */
export async function stopCallers(): Promise<void> {
  for (const { rpc, node } of started.splice(0)) {
    await rpc.stop()
    await node.stop()
  }
}

/** Starts a caller. All callers know each other's addresses. */
export async function startCaller(init: Partial<PeerRpcServiceInit> & { network?: string } = {}): Promise<Caller> {
  const node = await createLibp2p({
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    ...createConnectionModules(),
    connectionMonitor: { enabled: false }
  })
  const id = node.peerId.toString()
  const seen: HostCallHeader[] = []
  const hellos: Caller['hellos'] = []
  const hello = (): RpcHello => ({
    format: { min: 1, max: 1 },
    network: init.network ?? network,
    role: 'peer',
    versions: [],
    instar: '0.0.0',
    ...(peer.routes.served && { served: [...peer.routes.served] })
  })
  const answer: ServiceCallTarget['call'] = async (header, body, signal) => {
    if (header.method === openSessionMethodName) return encodeValue('ef'.repeat(16))
    if (init.host !== undefined) return init.host.call(header, body, signal)
    seen.push(header)
    return body
  }
  const rpc = new PeerRpcService({
    access: { createChannelGuard: caller => () => ({ caller, kind: 'member' }), catchUp: undefined },
    versionLog: () => [{ version: 1, chainId } as VersionLog[number]],
    overlay: {
      peerId: id,
      openStream: async (to, protocol) => node.dialProtocol(peerIdFromString(to), protocol),
      handle: (protocol, handler, options) =>
        node.handle(
          protocol,
          (stream, connection) => handler(stream, connection.remotePeer.toString(), connection),
          options
        )
    },
    hello,
    routes: () => peer.routes,
    onHello: (from, { served }) => void hellos.push([from, served]),
    now: () => performance.now(),
    log: { debug: () => undefined, info: () => undefined },
    ...init,
    host: { call: answer }
  })
  const peer: Caller = {
    node,
    rpc,
    id,
    seen,
    hellos,
    routes: {
      entries: [{ version: 1, chainId, className: 'set', state: 'served', revision: 1 }],
      served: [1, 1],
      newest: 1
    }
  }
  await rpc.start()
  // Exchange all addresses, as the overlay would.
  for (const other of started) {
    await node.peerStore.merge(other.node.peerId, { multiaddrs: other.node.getMultiaddrs() })
    await other.node.peerStore.merge(node.peerId, { multiaddrs: node.getMultiaddrs() })
  }
  started.push(peer)
  return peer
}

export const createOutgoingCall = (peer: string, args: Uint8Array = Buffer.from('x'), remainingMs = 600_000) => ({
  peer,
  className: 'set',
  version: 1,
  method: 'insert',
  args,
  remainingMs,
  hops: 1,
  trail: 'set.ask',
  signal: new AbortController().signal
})
