import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { CallError, errorCodeOf, isRetryable } from '@instar/formats'
import type { WatchedResult, WatchQuery } from '@instar/node/control'
import type { Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import { isPeerRestartError, withControlClient } from './connect.js'

const retryDelayMs = 500

/**
 * Watches a query through the local peer until the signal aborts. Once the first result has arrived, the function reconnects whenever the
 * local peer restarts. It then continues to query the same peer and version that gave the last result.
 *
 * @throws CallError, or an InstarError from `withControlClient`. After the signal has aborted, it may throw any error
 */
export async function* watchQueryAcrossRestarts(
  query: WatchQuery,
  options: PeerCommandOptions,
  io: Io,
  signal: AbortSignal
): AsyncGenerator<WatchedResult> {
  let last: WatchedResult | undefined
  let isWaiting = false
  for (;;) {
    const resumed = last && { peer: last.peer, class: last.class, version: last.version, lastEventId: last.id }
    const attempt = new AbortController()
    const until = AbortSignal.any([signal, attempt.signal])
    try {
      for await (const event of await withControlClient(options, io, client =>
        client.watch({ ...query, ...resumed }, until)
      )) {
        if (event.isReset || !isDeepStrictEqual(event.result, last?.result)) yield event
        last = event
        isWaiting = false
      }
    } catch (thrown) {
      if (last === undefined || !isTransientError(thrown)) throw thrown
    } finally {
      attempt.abort()
    }
    signal.throwIfAborted()
    if (!isWaiting) io.err('Waiting for the local peer to restart…')
    isWaiting = true
    await delay(retryDelayMs, undefined, { signal })
  }
}

function isTransientError(thrown: unknown): boolean {
  if (thrown instanceof CallError) return isRetryable(thrown.code) || thrown.code === 'DeadlineExceeded'
  return isPeerRestartError(thrown) || errorCodeOf(thrown) === 'Timeout'
}
