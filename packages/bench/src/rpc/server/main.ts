// The server process for benchmark cases that need no Instar peer, such as gRPC.

import { answerParent } from '../../processes/answer-parent.js'
import { serveChannel } from '../subjects/channel.js'
import { serveGrpc } from '../subjects/grpc.js'
import type { ServedKind, Target } from '../subjects/target.js'

const serve: Readonly<Record<ServedKind, () => Promise<Target>>> = {
  channel: serveChannel,
  grpc: serveGrpc
}

answerParent<ServedKind, Target>(kind => serve[kind]())
