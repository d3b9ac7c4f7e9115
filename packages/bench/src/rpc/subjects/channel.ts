import { Channel, Libp2pTransport } from '@instar/rpc'
import type { EchoFunction } from '../../measurement/generate-load.js'
import { dialProtocolStream, startProtocolListener } from './libp2p-node.js'
import type { RpcBenchTarget } from './target.js'

// The benchmark case `@instar/rpc channel`: two processes exchange calls in Instar's wire format, without a peer or host.

const protocol = '/bench/channel/1'
const header = { version: 1, className: 'Bench', method: 'echo', seq: 0, doneBelow: 0, remainingMs: 10_000 }

export async function serveChannelEcho(): Promise<RpcBenchTarget> {
  const address = await startProtocolListener('instar', protocol, stream => {
    new Channel({ transport: new Libp2pTransport(stream), onCall: (_header, body) => Promise.resolve(body) })
  })
  return { kind: 'channel', address }
}

export async function connectChannelEcho(address: string): Promise<EchoFunction> {
  const stream = await dialProtocolStream('instar', address, protocol)
  const channel = new Channel({ transport: new Libp2pTransport(stream) })
  return bytes => channel.request(header, bytes)
}
