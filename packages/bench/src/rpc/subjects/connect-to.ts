import type { Echo } from '../../measurement/drive.js'
import { connectChannel } from './channel.js'
import { connectGrpc } from './grpc.js'
import { connectInstar } from './instar.js'
import type { Target } from './target.js'

export function connectTo(target: Target): Promise<Echo> {
  switch (target.kind) {
    case 'channel':
      return connectChannel(target.address)
    case 'grpc':
      return connectGrpc(target.address, target.certificate)
    case 'instar':
      return connectInstar(target)
  }
}
