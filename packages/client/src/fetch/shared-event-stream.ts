// Over HTTP/1.1, all tabs of a browser share six connections to an origin. So all watches of a client share one event stream, and a hidden
// tab closes its stream. The request lists the watches. When that list changes, the client opens a new stream, so the peer keeps no state
// for it between requests.
//
// A proxy may refuse the path of a query, and the stream has another path. So the peer first signs each query at its own path.

import { CallError, isRetryable } from '@instar/formats'
import {
  signedQueryMediaType,
  subscriptionsPerStreamMax,
  toTaggedJson,
  type WatchedQuery
} from '@instar/simulator-runtime/web'
import { createParser, type EventSourceMessage } from 'eventsource-parser'
import type { FetchClientOptions } from './options.js'
import { computeFetchBackoffMs, type FetchTransport, parseProblemJson, type PeerHttpRequest } from './transport.js'

/** The state of one watched query. The event stream updates this object, and then calls `wake`. */
export interface QueryWatchState extends WatchedQuery {
  args: readonly unknown[]
  /** Returns the request to the query's own path. @throws CallError InvalidInput */
  toRequest(): Omit<PeerHttpRequest, 'signal'>
  /** Undefined until the peer has signed the query. Empty if the peer runs Instar 0.5.0, which signs nothing. */
  signed?: string | undefined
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
/** How many requests for signed queries run at the same time. */
const signingsMax = 16
/** How long the other watches wait for a signature before their stream opens without it. */
const signingWaitMs = 1000

const browser = globalThis as Partial<EventTarget> & { document?: EventTarget & { readonly hidden: boolean } }

/** Keeps one event stream open for all watches of a client. */
export class SharedEventStream {
  readonly #transport: FetchTransport
  readonly #options: FetchClientOptions
  readonly #isAtOwnPath: boolean
  readonly #watches = new Set<QueryWatchState>()
  #connection: AbortController | undefined
  #nextAttempt: ReturnType<typeof setTimeout> | undefined
  #failures = 0

  /** @param isAtOwnPath whether the stream serves only one watch, at the path of its query */
  constructor(transport: FetchTransport, options: FetchClientOptions, isAtOwnPath = false) {
    this.#isAtOwnPath = isAtOwnPath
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
    // A watched query sees the cookies from the time when its stream was opened. So a login or logout needs a new stream.
    this.#transport.cookieListeners[hasWatches ? 'add' : 'delete'](this.reconnect)
    this.#connection?.abort()
    clearTimeout(this.#nextAttempt)
    if (hasWatches && tab?.hidden !== true) this.#nextAttempt = setTimeout(() => void this.#connect())
  }

  async #connect(): Promise<void> {
    const connection = (this.#connection = new AbortController())
    const { signal } = connection
    const all = [...this.#watches]
    const hasOldSignatures = all.some(each => each.signed !== undefined)
    const onBroken = (thrown: unknown): void => {
      if (signal.aborted) return
      connection.abort()
      const error = this.#transport.toCallError(thrown)
      if (error.code !== 'UnknownMethod' || !hasOldSignatures) return this.#onError([...this.#watches], error)
      // A signature has expired, or the peer has restarted.
      for (const watch of all) watch.signed = undefined
      this.reconnect()
    }
    const withIdleTimeout = <T>(step: Promise<T>): Promise<T> => {
      const timer = setTimeout(onBroken, idleTimeoutMs, 'the peer is silent')
      return step.finally(() => clearTimeout(timer))
    }
    this.#nextAttempt = undefined
    try {
      const sign = (watch: QueryWatchState) => withIdleTimeout(this.#sign(watch, signal))
      const watches = this.#isAtOwnPath ? all : await this.#awaitSignatures(all, sign, signal)
      if (watches.length === 0) return
      const response = await withIdleTimeout(this.#transport.send(this.#toStreamRequest(watches, signal)))
      const reader = (response.body as ReadableStream<Uint8Array>).getReader()
      const parser = createParser({ onEvent: this.#createReceiver(watches) })
      const decoder = new TextDecoder()
      for (;;) {
        const { done, value } = await withIdleTimeout(reader.read())
        const text = decoder.decode(value, { stream: true })
        // A running call may be replacing a login session. A watch can then fail with the old cookie, just before the new one arrives.
        if (/^event: problem.*\n.*"Failed"/m.test(text)) await Promise.allSettled(this.#transport.runningCalls)
        if (done || signal.aborted) break
        parser.feed(text)
      }
      onBroken('the stream has ended')
    } catch (thrown) {
      onBroken(thrown)
    }
  }

  /** Gets the missing signatures, and returns the watches that have one in time. Reconnects when the late signatures have arrived. */
  async #awaitSignatures(
    watches: readonly QueryWatchState[],
    sign: (watch: QueryWatchState) => Promise<void>,
    signal: AbortSignal
  ): Promise<QueryWatchState[]> {
    const unsigned = watches.filter(each => each.signed === undefined).values()
    const signRemaining = async (): Promise<void> => {
      for (const watch of unsigned) if (!signal.aborted) await sign(watch)
    }
    const signing = Promise.all(Array.from({ length: signingsMax }, signRemaining))
    const isLate = await new Promise(resolve => {
      const timer = setTimeout(resolve, signingWaitMs, true)
      void signing.then(() => {
        clearTimeout(timer)
        resolve(false)
      })
    })
    if (isLate) void signing.then(() => signal.aborted || this.reconnect())
    return watches.filter(each => each.signed !== undefined)
  }

  /** Gets the signed query of a watch. A permanent error ends only that watch. Never rejects. */
  async #sign(watch: QueryWatchState, signal: AbortSignal): Promise<void> {
    try {
      const request = watch.toRequest()
      // A peer of Instar 0.5.0 does not know the second media type, and opens a stream. `no-cache` bypasses a cached result of the query.
      const headers = {
        ...request.headers,
        accept: `text/event-stream, ${signedQueryMediaType}`,
        'cache-control': 'no-cache'
      }
      const response = await this.#transport.send({ ...request, headers, signal })
      const isSigned = response.headers.get('content-type') === signedQueryMediaType
      if (!isSigned) await response.body?.cancel()
      watch.signed = isSigned ? await response.text() : ''
    } catch (thrown) {
      if (!signal.aborted) this.#onError([watch], this.#transport.toCallError(thrown))
    }
  }

  #toStreamRequest(watches: readonly QueryWatchState[], signal: AbortSignal): PeerHttpRequest {
    const [first] = watches
    const own = this.#isAtOwnPath ? first?.toRequest() : undefined
    // A peer that has returned to Instar 0.5.0 ignores `signed`, and reads the other fields.
    const body = toTaggedJson(
      watches.map(({ method, args, lastEventId, signed }) => ({ method, args, lastEventId, signed }))
    )
    const headers = { ...own?.headers, accept: 'text/event-stream', 'last-event-id': first?.lastEventId ?? '' }
    return { verb: 'POST', path: '/', body, ...own, headers, signal }
  }

  /** Creates the handler that passes each server-sent event to its watch. The event's name ends with the index of that watch. */
  #createReceiver(watches: readonly QueryWatchState[]): (event: EventSourceMessage) => void {
    const resets = new Set<QueryWatchState>()
    // A watch without a signature is not in the stream. It counts as unanswered too, so that the backoff of its retries keeps growing.
    const unanswered = new Set(this.#watches)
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
