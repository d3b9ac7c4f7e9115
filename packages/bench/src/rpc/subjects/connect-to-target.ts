import type { EchoFunction } from '../../measurement/generate-load.js'
import { connectUnversionedEcho } from './bare.js'
import { connectChannelEcho } from './channel.js'
import { connectGrpc } from './grpc.js'
import { connectHttp2 } from './http2.js'
import { connectInstar } from './instar.js'
import { connectRawStreamEcho } from './raw-stream.js'
import type { RpcBenchTarget } from './target.js'

export function connectToRpcTarget(target: RpcBenchTarget): Promise<EchoFunction> {
  switch (target.kind) {
    case 'raw':
      return connectRawStreamEcho(target.address)
    case 'channel':
      return connectChannelEcho(target.address)
    case 'bare':
      return connectUnversionedEcho(target.address)
    case 'http2':
      return connectHttp2(target.address, target.certificate)
    case 'grpc':
      return connectGrpc(target.address, target.certificate)
    case 'instar':
      return connectInstar(target)
  }
}
