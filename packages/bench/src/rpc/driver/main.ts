// The client process for one of the compared protocols. Each protocol has its own client process. In a shared process, V8 would optimize
// the code for several protocols at once, and this would change the results.

import { answerParent } from '../../processes/answer-parent.js'
import type { DriveSample, Load } from '../../measurement/load.js'
import { connectTo } from '../subjects/connect-to.js'
import type { Target } from '../subjects/target.js'
import { drive, type Echo } from '../../measurement/drive.js'

export type DriverRequest =
  | { readonly connect: Target }
  | { readonly load: Pick<Load, 'bytes' | 'inFlight'>; readonly durationMs: number }

export type DriverResult = DriveSample | null

let echo: Echo | undefined

answerParent<DriverRequest, DriverResult>(async request => {
  if ('connect' in request) {
    echo = await connectTo(request.connect)
    return null
  }
  if (echo === undefined) throw new Error('the driver got a load before it was connected')
  return drive({ ...request, echo, now: () => performance.now() })
})
