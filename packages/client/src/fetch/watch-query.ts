import type { WatchEvent, WatchOptions } from '@instar/simulator-runtime'
import { parseTaggedJson, toTaggedJson } from '@instar/simulator-runtime/web'
import { toPeerRequest, type Call } from './call-method.js'
import type { QueryWatchState, SharedEventStream } from './shared-event-stream.js'
import { encodeArgumentsOrThrow } from './transport.js'

/**
 * Returns the iterator of one watch. The iterator subscribes at the first call of `next`, and buffers only the newest result.
 *
 * @param createOwnStream creates a separate stream for this watch. That stream is the fallback if the peer refuses the shared stream with
 *   `UnknownMethod`
 */
export function watchQuery(
  shared: SharedEventStream,
  createOwnStream: () => SharedEventStream,
  call: Call,
  { signal, lastEventId }: WatchOptions
): AsyncIterableIterator<WatchEvent<unknown>> {
  const { name: method, args } = call
  const toRequest = () => toPeerRequest({ ...call, args: watch.args })
  const watch: QueryWatchState = { method, args, toRequest, lastEventId, isReset: false }
  let stream = shared
  let isEnded = false

  function end(): void {
    isEnded = true
    signal?.removeEventListener('abort', end)
    stream.delete(watch)
    watch.wake?.()
  }

  async function* iterate(): AsyncGenerator<WatchEvent<unknown>, undefined> {
    if (signal?.aborted === true) return
    // Copy the arguments. Each reconnection sends them again, and the caller may change the originals in the meantime.
    watch.args = encodeArgumentsOrThrow(method, () => parseTaggedJson(toTaggedJson(args)) as unknown[])
    stream.add(watch)
    signal?.addEventListener('abort', end)
    try {
      for (let yielded: string | undefined; !isEnded;) {
        const { data, isReset, lastEventId: id = '', error } = watch
        if (data !== undefined && (isReset || data !== yielded)) {
          yielded = data
          watch.isReset = false
          yield { value: parseTaggedJson(data), isReset, id }
        } else if (error?.code === 'UnknownMethod' && stream === shared) {
          delete watch.error
          stream = createOwnStream()
          stream.add(watch)
        } else if (error !== undefined) throw error
        else await new Promise<void>(resolve => (watch.wake = resolve))
      }
    } finally {
      end()
    }
  }

  const iterator = iterate()
  const finish = iterator.return.bind(iterator)
  // End the watch first, because the generator's built-in `return` would wait for the next result.
  iterator.return = value => {
    end()
    return finish(value)
  }
  return iterator
}
