// Over HTTP/1.1, all tabs of a browser share six connections to an origin. So all watches of a client share one event stream, and a hidden
// tab closes its stream. The request lists the watches. When that list changes, the client opens a new stream, so the peer keeps no state
// for it between requests.

import { CallError, isRetryable } from '@instar/formats'
import { subscriptionsPerStreamMax, toTaggedJson, type WatchedQuery } from '@instar/simulator-runtime/web'
import { createParser, type EventSourceMessage } from 'eventsource-parser'
import type { FetchClientOptions } from './options.js'
import { computeFetchBackoffMs, type FetchTransport, parseProblemJson, type PeerHttpRequest } from './transport.js'

/** The state of one watched query. The event stream updates this object, and then calls `wake`. */
export interface QueryWatchState extends WatchedQuery {
  args: readonly unknown[]
  lastEventId: string | undefined
  /** The newest result, as tagged JSON. */
  data?: string
  /**
   * Whether the object's state has returned to an earlier point since the last result, as in a rollback. The flag stays set until the
   * iterator yields a result.
   */
  isReset: boolean
  error?: CallError
  wake?: () => void
}

/** How long a stream may deliver no data before it counts as broken. The peer sends a heartbeat every 15 seconds. */
const idleTimeoutMs = 40_000

const browser = globalThis as Partial<EventTarget> & { document?: EventTarget & { readonly hidden: boolean } }

/** Keeps one event stream open for all watches of a client. */
export class SharedEventStream {
  readonly #transport: FetchTransport
  readonly #options: FetchClientOptions
  readonly #ownRequest: Omit<PeerHttpRequest, 'signal'> | undefined
  readonly #watches = new Set<QueryWatchState>()
  readonly #calls = new Set<Promise<unknown>>()
  #connection: AbortController | undefined
  #nextAttempt: ReturnType<typeof setTimeout> | undefined
  #failures = 0

  /**
   * @param ownRequest an HTTP request to the URL path of a single query. If it is given, the stream sends this request, and serves only the
   *   watch of that query.
   */
  constructor(transport: FetchTransport, options: FetchClientOptions, ownRequest?: Omit<PeerHttpRequest, 'signal'>) {
    this.#ownRequest = ownRequest
    this.#transport = transport
    this.#options = options
  }

  /** Adds a watch, and reconnects to include it. @throws CallError Busy if the client has too many watches */
  add(watch: QueryWatchState): void {
    if (this.#watches.size >= subscriptionsPerStreamMax)
      throw new CallError('Busy', {
        message: `A client can have ${subscriptionsPerStreamMax} watches: close some first.`
      })
    this.#watches.add(watch)
    this.reconnect()
  }

  /**
   * Tracks a running call, so that a watch's `Failed` error is not handled until the call ends. The call may be replacing a login session,
   * and a watch can then fail with the old cookie just before the new cookie arrives.
   */
  trackCall<T>(call: Promise<T>): Promise<T> {
    this.#calls.add(call)
    return call.finally(() => this.#calls.delete(call))
  }

  /** Removes a watch, and reconnects without it. This method is idempotent. */
  delete(watch: QueryWatchState): void {
    if (this.#watches.delete(watch)) this.reconnect()
  }

  /** Closes the stream, and opens a new one if it is needed. Several calls in the same task of the event loop cause only one request. */
  readonly reconnect = (): void => {
    const hasWatches = this.#watches.size > 0
    const listen = hasWatches ? 'addEventListener' : 'removeEventListener'
    const tab = this.#options.watchWhileHidden === true ? undefined : browser.document
    tab?.[listen]('visibilitychange', this.reconnect)
    browser[listen]?.('online', this.reconnect)
    this.#connection?.abort()
    clearTimeout(this.#nextAttempt)
    if (hasWatches && tab?.hidden !== true) this.#nextAttempt = setTimeout(() => void this.#connect())
  }

  async #connect(): Promise<void> {
    const connection = (this.#connection = new AbortController())
    const { signal } = connection
    const watches = [...this.#watches]
    const parser = createParser({ onEvent: this.#createReceiver(watches) })
    const decoder = new TextDecoder()
    const onBroken = (thrown: unknown): void => {
      if (signal.aborted) return
      connection.abort()
      this.#onError(watches, this.#transport.toCallError(thrown))
    }
    const withIdleTimeout = <T>(step: Promise<T>): Promise<T> => {
      const timer = setTimeout(onBroken, idleTimeoutMs, 'the peer is silent')
      return step.finally(() => clearTimeout(timer))
    }
    this.#nextAttempt = undefined
    try {
      const body = toTaggedJson(watches.map(({ method, args, lastEventId }) => ({ method, args, lastEventId })))
      const own = this.#ownRequest
      const headers = { ...own?.headers, accept: 'text/event-stream', 'last-event-id': watches[0]?.lastEventId ?? '' }
      const request = { verb: 'POST', path: '/', body, ...own, headers, signal }
      const response = await withIdleTimeout(this.#transport.send(request))
      const reader = (response.body as ReadableStream<Uint8Array>).getReader()
      for (;;) {
        const { done, value } = await withIdleTimeout(reader.read())
        const text = decoder.decode(value, { stream: true })
        if (/^event: problem.*\n.*"Failed"/m.test(text)) await Promise.allSettled(this.#calls)
        if (done || signal.aborted) break
        parser.feed(text)
      }
      onBroken('the stream has ended')
    } catch (thrown) {
      onBroken(thrown)
    }
  }

  /** Creates the handler that passes each server-sent event to its watch. The event's name ends with the index of that watch. */
  #createReceiver(watches: readonly QueryWatchState[]): (event: EventSourceMessage) => void {
    const resets = new Set<QueryWatchState>()
    const unanswered = new Set(watches)
    return ({ event = '', id, data }) => {
      const [type, index] = event.split(' ')
      const watch = watches[Number(index)]
      if (watch === undefined) return
      if (type === 'reset') resets.add(watch)
      if (type === 'problem') this.#onError([watch], this.#transport.toCallError(parseProblemJson(data) ?? data))
      if (type === 'message') {
        if (resets.delete(watch)) watch.isReset = true
        watch.data = data
        watch.lastEventId = id
        watch.wake?.()
      }
      const isAnswered = type === 'message' || watch.error !== undefined
      if (isAnswered && unanswered.delete(watch) && unanswered.size === 0) this.#onConnected()
    }
  }

  #onConnected(): void {
    if (this.#failures > 0) this.#notifyConnectionChange(undefined)
    this.#failures = 0
  }

  /**
   * Handles an error of the given watches. After a temporary error, schedules a reconnect, and the stream keeps serving the other watches
   * until then. After any other error, ends the given watches.
   */
  #onError(watches: readonly QueryWatchState[], error: CallError): void {
    if (isRetryable(error.code) || error.detail.retryAfterMs !== undefined) {
      if (this.#nextAttempt !== undefined) return
      this.#nextAttempt = setTimeout(this.reconnect, computeFetchBackoffMs(this.#failures++, error))
      return this.#notifyConnectionChange(error)
    }
    for (const watch of watches) {
      this.#watches.delete(watch)
      watch.error ??= error
      watch.wake?.()
    }
    if (this.#watches.size === 0) this.reconnect()
  }

  /** Calls `onConnectionChange` in a microtask, so that an exception in that callback is not mistaken for a broken connection. */
  #notifyConnectionChange(error: CallError | undefined): void {
    queueMicrotask(() => this.#options.onConnectionChange?.(error))
  }
}
