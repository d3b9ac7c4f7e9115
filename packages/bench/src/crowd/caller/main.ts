// Calls the real peer at a fixed rate. This caller has its own process, so that the work of emulating members does not add to the measured latency.

import { serveParentRequests } from '../../processes/serve-parent-requests.js'
import { tryServiceCall } from '../real-peer.js'
import type { CallerWorkerRequest, CallerWorkerResult } from '../stages.js'

const callEveryMs = 200
const calls: Array<Promise<{ readonly isOk: boolean; readonly tookMs: number }>> = []
let timer: NodeJS.Timeout | undefined

serveParentRequests<CallerWorkerRequest, CallerWorkerResult>(async request => {
  clearInterval(timer)
  if (request !== 'stop') {
    await tryServiceCall(request.port)
    timer = setInterval(() => {
      const startMs = performance.now()
      calls.push(tryServiceCall(request.port).then(isOk => ({ isOk, tookMs: performance.now() - startMs })))
    }, callEveryMs)
  }
  const ended = await Promise.all(calls)
  return {
    slowestMs: Math.max(0, ...ended.map(each => each.tookMs)),
    failedCount: ended.filter(each => !each.isOk).length
  }
})
