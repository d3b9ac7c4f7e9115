// The client process for one of the compared protocols. Each protocol has its own client process. In a shared process, V8 would optimize
// the common code for several protocols at once, which would distort the results.

import { serveParentRequests } from '../../processes/serve-parent-requests.js'
import type { RpcWorkload, WorkloadSample } from '../../measurement/load.js'
import { connectToRpcTarget } from '../subjects/connect-to-target.js'
import type { RpcBenchTarget } from '../subjects/target.js'
import { type EchoFunction, generateLoad } from '../../measurement/generate-load.js'

export type LoadDriverRequest =
  | { readonly connect: RpcBenchTarget }
  | { readonly load: Pick<RpcWorkload, 'bytes' | 'inFlight'>; readonly durationMs: number }

export type LoadDriverResult = WorkloadSample | null

let echo: EchoFunction | undefined

serveParentRequests<LoadDriverRequest, LoadDriverResult>(async request => {
  if ('connect' in request) {
    echo = await connectToRpcTarget(request.connect)
    return null
  }
  if (echo === undefined) throw new Error('the driver got a load before it was connected')
  return generateLoad({ ...request, echo, now: () => performance.now() })
})
