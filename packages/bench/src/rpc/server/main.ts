// The server process for benchmark cases that need no Instar peer, such as gRPC and HTTP/2.

import { serveParentRequests } from '../../processes/serve-parent-requests.js'
import { serveUnversionedEcho } from '../subjects/bare.js'
import { serveChannelEcho } from '../subjects/channel.js'
import { serveGrpc } from '../subjects/grpc.js'
import { serveHttp2 } from '../subjects/http2.js'
import { serveRawStreamEcho } from '../subjects/raw-stream.js'
import type { BaselineServerKind, RpcBenchTarget } from '../subjects/target.js'

const serve: Readonly<Record<BaselineServerKind, () => Promise<RpcBenchTarget>>> = {
  raw: serveRawStreamEcho,
  channel: serveChannelEcho,
  bare: serveUnversionedEcho,
  grpc: serveGrpc,
  http2: serveHttp2
}

serveParentRequests<BaselineServerKind, RpcBenchTarget>(kind => serve[kind]())
