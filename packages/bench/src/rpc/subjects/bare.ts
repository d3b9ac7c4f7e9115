import { fork } from 'node:child_process'
import type { Socket } from 'node:net'
import { connect } from '@instar/client'
import { Channel, exchangeHellos, Libp2pTransport, type RpcHello, rpcProtocol, SocketTransport } from '@instar/rpc'
import { benchContract } from '../../fixtures/contract.js'
import type { EchoFunction } from '../../measurement/generate-load.js'
import { unversionedChannelLimits, unversionedHostSocketFd } from './bare-host-socket.js'
import { startProtocolListener } from './libp2p-node.js'
import type { RpcBenchTarget } from './target.js'

// The benchmark case `Instar without versions` is the baseline for the cost of versioning: routing, simulation objects, contract checks and
// snapshots. It uses the same client, processes, connections and encoding as a real call. However, the peer forwards calls without parsing
// them, and the host calls a plain object.

const network = '0'.repeat(64)
const versionName = '0123456789abcdef'

export async function serveUnversionedEcho(): Promise<RpcBenchTarget> {
  const child = fork(new URL('../server/bare-host.js', import.meta.url), {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc', 'pipe']
  })
  const host = new Channel({
    transport: new SocketTransport(child.stdio[unversionedHostSocketFd] as Socket),
    limits: unversionedChannelLimits
  })
  const hello: RpcHello = {
    format: { min: 1, max: 1 },
    network,
    role: 'peer',
    class: benchContract.name,
    running: 1,
    served: [1, 1],
    versions: [[1, versionName]],
    instar: '0.0.0'
  }
  const address = await startProtocolListener('instar', rpcProtocol, stream => {
    void exchangeHellos({
      transport: new Libp2pTransport(stream),
      hello,
      onCall: (header, body, { cancellation }) => host.request(header, body, { signal: cancellation })
    })
  })
  return { kind: 'bare', address }
}

export async function connectUnversionedEcho(address: string): Promise<EchoFunction> {
  const client = await connect({ network, addresses: [address] })
  const object = client.object(benchContract, address, { version: 1 })
  return bytes => object.echo(bytes)
}
