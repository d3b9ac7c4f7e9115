import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import type { WatchedResult } from '../schema/control-types.js'
import { toControlErrorResponse } from './error-response.js'

/**
 * Sends the results of a watched query as server-sent events. An error is sent as the last event. The next result is pulled only when the
 * client can receive it (backpressure).
 *
 * @param signal aborts when the client disconnects
 */
export async function streamWatchedResults(
  results: AsyncIterable<WatchedResult>,
  response: ServerResponse,
  signal: AbortSignal
): Promise<void> {
  const send = (data: object): boolean => response.write(`data: ${JSON.stringify(data)}\n\n`)
  response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' })
  try {
    for await (const result of results) if (!send(result)) await once(response, 'drain', { signal })
  } catch (thrown) {
    if (!signal.aborted) send(toControlErrorResponse(thrown).body)
  }
  response.end()
}
