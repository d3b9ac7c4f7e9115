import { CallError, isRetryable, messageOf } from '@instar/formats'
import { decodeValue } from '@instar/simulator-runtime/codec'
import { toTaggedJson } from '@instar/simulator-runtime/web'
import type {
  Subscribe,
  Subscription,
  SubscriptionDelivery,
  WatchRequest,
  WatchResult
} from '../rpc/watch/subscription.js'
import type { AdmittedHttpExchange } from './exchange.js'
import { toProblemResponse, type BufferedResponse } from './problem.js'
import { toJsonText } from './reply.js'

export interface SubscriptionStreamInit {
  readonly exchange: AdmittedHttpExchange
  readonly subscribe: Subscribe
  /** The version that all subscriptions of the stream call. */
  readonly version: number
  readonly requests: readonly WatchRequest[]
  /** Present if the caller is `@instar/client/fetch`. Each event then carries the index of its subscription, and errors are sent as events. */
  readonly contractId: string | undefined
  /**
   * Returns the version that the stream should call now, given its current `version`. If the result differs, the stream resubscribes at the
   * new version.
   */
  readonly follow: (version: number) => number
}

/** One watched query of a stream. */
interface Feed {
  readonly request: WatchRequest
  /** The text that is appended to the name of each event: the query's index in a shared stream, otherwise empty. */
  readonly suffix: string
  subscription?: Subscription
  sent?: WatchResult
  /** Whether this query has just been resubscribed at another version. Its next result may then be a duplicate of `sent`. */
  hasMoved?: boolean
}

/** These headers turn off compression and nginx's buffering, which would both delay events. */
const streamHeaders = [
  'content-type',
  'text/event-stream',
  'cache-control',
  'no-store, no-transform',
  'x-accel-buffering',
  'no'
]
const plainEvents = new WeakMap<WatchResult, Buffer>()
const taggedEvents = new WeakMap<WatchResult, Buffer>()
/** Up to this size, copying an event costs less than a second write. */
const copiedBytesMax = 4000

/**
 * Writes the results of subscriptions as server-sent events. It respects backpressure, and takes a result only while the socket accepts
 * more bytes.
 */
export class SubscriptionStream {
  readonly #init: SubscriptionStreamInit
  readonly #feeds = new Set<Feed>()
  /** The feeds (watched queries) that have a result ready and wait for the socket to drain, oldest first. */
  readonly #waiting = new Set<Feed>()
  readonly #isShared: boolean
  #version: number
  #isBlocked = false
  #idleMs = 0

  constructor(init: SubscriptionStreamInit) {
    this.#init = init
    this.#version = init.version
    init.exchange.response.on('drain', () => this.#onDrain()).on('close', () => this.#unsubscribe())
    this.#isShared = init.contractId !== undefined
    if (this.#isShared) this.#begin()
    init.requests.forEach((request, index) => this.#feeds.add({ request, suffix: this.#isShared ? ` ${index}` : '' }))
    for (const feed of this.#feeds) this.#subscribe(feed)
  }

  /** The number of bytes that are stuck in the response's write buffer. It is 0 if anything was written since the last `tick`. */
  get stalledBytes(): number {
    return this.#idleMs > 0 ? this.#init.exchange.response.writableLength : 0
  }

  /**
   * Runs periodically. If another version now serves the contract of the subscriptions, it resubscribes at that version. It also sends a
   * heartbeat if one is due.
   */
  tick(elapsedMs: number, heartbeatMs: number): void {
    this.#idleMs += elapsedMs
    if (this.#feeds.size === 0) return
    this.#maybeChangeVersion()
    if (this.#idleMs >= heartbeatMs && !this.#isBlocked && this.#init.exchange.response.headersSent) this.#write(':\n')
  }

  /** Ends the stream cleanly. If the response has not begun yet, `error` is sent to the caller. Otherwise the stream just ends. */
  end(error: CallError): void {
    const { exchange } = this.#init
    this.#unsubscribe()
    if (exchange.response.headersSent) exchange.response.end()
    else exchange.reply(toReconnectResponse(exchange.head.verb, error) ?? toProblemResponse(error))
  }

  #subscribe(feed: Feed): void {
    const { request, sent } = feed
    const header = { ...request.header, version: this.#version }
    feed.subscription?.close()
    feed.subscription = this.#init.subscribe({ ...request, header, lastEventId: sent?.id ?? request.lastEventId }, () =>
      this.#onReady(feed)
    )
  }

  #unsubscribe(): void {
    for (const feed of this.#feeds) feed.subscription?.close()
    this.#feeds.clear()
    this.#waiting.clear()
  }

  #maybeChangeVersion(): boolean {
    const version = this.#init.follow(this.#version)
    if (version === this.#version) return false
    this.#version = version
    for (const feed of this.#feeds) {
      feed.hasMoved = true
      this.#subscribe(feed)
    }
    return true
  }

  #onDrain(): void {
    const waiting = [...this.#waiting]
    this.#isBlocked = false
    this.#waiting.clear()
    for (const feed of waiting) this.#onReady(feed)
  }

  #onReady(feed: Feed): void {
    if (!this.#feeds.has(feed)) return
    if (this.#isBlocked) return void this.#waiting.add(feed)
    const delivery = feed.subscription?.take()
    if (delivery instanceof CallError) {
      if (!this.#maybeChangeVersion()) this.#fail(feed, delivery)
    } else if (delivery !== undefined) this.#send(feed, delivery)
  }

  #send(feed: Feed, { result, isReset }: SubscriptionDelivery): void {
    const { sent, hasMoved } = feed
    feed.sent = result
    feed.hasMoved = false
    if (hasMoved === true && !isReset && sent?.id === result.id && Buffer.compare(sent.bytes, result.bytes) === 0)
      return
    const event = encodeEvent(result, this.#isShared)
    if (event instanceof CallError) return this.#fail(feed, event)
    if (!this.#init.exchange.response.headersSent) this.#begin()
    // A reset event tells the caller that the state was reverted. The event has no id, so if the caller disconnects before the next result,
    // it receives the reset again when it reconnects.
    if (isReset) this.#write(`event: reset${feed.suffix}\ndata: null\n\n`)
    if (!this.#isShared) return this.#write(event)
    const name = Buffer.from(`event: message${feed.suffix}\n`)
    if (event.byteLength <= copiedBytesMax) return this.#write(Buffer.concat([name, event]))
    this.#write(name)
    this.#write(event)
  }

  #fail(feed: Feed, error: CallError): void {
    feed.subscription?.close()
    this.#feeds.delete(feed)
    if (this.#isShared || (this.#init.exchange.response.headersSent && !isTemporary(error)))
      this.#write(`event: problem${feed.suffix}\ndata: ${toProblemData(error)}\n\n`)
    if (this.#feeds.size === 0) this.end(error)
  }

  #begin(): void {
    const { exchange, contractId } = this.#init
    const contract = contractId === undefined ? [] : ['instar-contract', contractId]
    exchange.writeHead(200, [...streamHeaders, ...contract, 'instar-version', `${this.#version}`])
    this.#write(toRetryField(0))
  }

  #write(chunk: string | Buffer): void {
    this.#idleMs = 0
    this.#isBlocked = !this.#init.exchange.response.write(chunk)
  }
}

/**
 * Converts a temporary error to an empty event stream with status 200, so that an EventSource reconnects. It would give up after any other
 * status. Returns undefined for other errors, and for verbs that an EventSource does not use.
 */
export function toReconnectResponse(verb: string | undefined, error: unknown): BufferedResponse | undefined {
  if (verb !== 'GET' || !(error instanceof CallError) || !isTemporary(error)) return undefined
  const body = Buffer.concat([
    Buffer.from(`${toRetryField(error.detail.retryAfterMs)}: `),
    toProblemResponse(error).body
  ])
  return { status: 200, headers: streamHeaders, body }
}

/** Formats an error as the data of an event. An event cannot have a Retry-After header, so the field `retryAfterMs` marks a temporary error. */
function toProblemData(error: CallError): string {
  const problem = JSON.parse(Buffer.from(toProblemResponse(error).body).toString()) as object
  return JSON.stringify(isTemporary(error) ? { ...problem, retryAfterMs: error.detail.retryAfterMs ?? 0 } : problem)
}

function isTemporary({ code, detail }: CallError): boolean {
  // Do not let the caller retry a query that was banned for crashing the host. The query would crash the host again whenever the ban expires.
  if (code === 'MethodBanned') return false
  return isRetryable(code) || code === 'DeadlineExceeded' || detail.retryAfterMs !== undefined
}

/**
 * Formats the `retry` field of an event stream, and adds random jitter, because an EventSource adds none. No empty line follows the field,
 * because an empty line would make some clients lose their last event id.
 */
function toRetryField(afterMs = 0): string {
  return `retry: ${Math.round(Math.max(afterMs, 1000) + 1000 * Math.random())}\n`
}

/** Encodes a result once for all its subscribers. */
function encodeEvent(result: WatchResult, isTagged: boolean): Buffer | CallError {
  const events = isTagged ? taggedEvents : plainEvents
  let event = events.get(result)
  if (event !== undefined) return event
  try {
    const value = decodeValue(result.bytes)
    event = Buffer.from(`id: ${result.id}\ndata: ${isTagged ? toTaggedJson(value) : toJsonText(value)}\n\n`)
  } catch (thrown) {
    return new CallError('OutOfContract', { message: `The result of the query cannot be read: ${messageOf(thrown)}.` })
  }
  events.set(result, event)
  return event
}
