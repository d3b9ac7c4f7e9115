import { CallError, computeBackoffMs, isImplementationError, toCallError } from '@instar/formats'
import type { CallHeader } from '../call/call-header.js'
import { callWithRetry, failoverErrorCodes, sleep, type RpcCallerInit } from '../caller/caller.js'
import type { EncodedWatchEvent } from './messages.js'
import { ChannelSubscriber, coalesceUpdates } from './channel-subscriber.js'

/** A query to watch, and the peers that may serve it. */
export interface WatchedCall {
  /** Returns the peers to try, best first. @throws CallError */
  readonly peers: () => readonly string[]
  /** Returns the class and version of the next attempt. @throws CallError */
  readonly at: () => Pick<CallHeader, 'className' | 'version'>
  readonly method: string
  readonly args: Uint8Array
  /** Time limit for the first result, including retries. */
  readonly remainingMs: number
  readonly lastEventId: string | undefined
  /** Ends the iteration without an error. */
  readonly signal: AbortSignal
}

/** The backoff before subscribing again after a subscription has ended. The delay grows as long as subscriptions end within `retryMaxMs`. */
const resubscribeBackoff = { retryMinMs: 50, retryMaxMs: 2_000 }

/** Watches queries at peers, and subscribes again after temporary errors. Both peers and clients use it. */
export class QueryWatcher {
  readonly #init: Pick<RpcCallerInit, 'reach' | 'chainIdAt'>
  readonly #subscribers = new WeakMap<object, ChannelSubscriber>()
  readonly #closing = new AbortController()

  constructor(init: Pick<RpcCallerInit, 'reach' | 'chainIdAt'>) {
    this.#init = init
  }

  /**
   * Yields the query's first result, and then each reset and each changed result. A slow consumer gets only the newest result.
   * @throws CallError. After the first result, it throws only errors that a retry cannot fix
   */
  async *watch(query: WatchedCall): AsyncGenerator<EncodedWatchEvent, undefined> {
    const left = new AbortController()
    const signal = AbortSignal.any([query.signal, left.signal, this.#closing.signal])
    const unread: { event?: EncodedWatchEvent | undefined; error?: CallError } = {}
    let wake: (() => void) | undefined
    void this.#staySubscribed({ ...query, signal }, event => {
      unread.event = coalesceUpdates(unread.event, event)
      wake?.()
    }).catch((thrown: unknown) => {
      unread.error = toCallError(thrown)
      wake?.()
    })
    signal.addEventListener('abort', () => wake?.(), { once: true })
    try {
      for (let last: Uint8Array | undefined; !signal.aborted;) {
        const { event, error } = unread
        unread.event = undefined
        if (event === undefined) {
          if (error !== undefined) throw error
          await new Promise<void>(resolve => (wake = resolve))
        } else if (event.isReset || last === undefined || Buffer.compare(last, event.bytes) !== 0) {
          last = event.bytes
          yield event
        }
      }
    } finally {
      left.abort()
    }
  }

  /** Ends all running iterations of `watch` without an error. Iterations that start later end immediately. */
  close(): void {
    this.#closing.abort()
  }

  async #staySubscribed(query: WatchedCall, onEvent: (event: EncodedWatchEvent) => void): Promise<void> {
    const { signal } = query
    let { lastEventId } = query
    let lastPeer: string | undefined
    // Try the previous peer first. Each peer has its own state, so another peer would return different results.
    const peers = () => query.peers().toSorted((a, b) => Number(b === lastPeer) - Number(a === lastPeer))
    const subscribeAt = (peer: string, leftMs: number) =>
      this.#subscribe(peer, { ...query, lastEventId, remainingMs: Math.min(leftMs, query.remainingMs) }, event => {
        lastEventId = event.id
        lastPeer = peer
        onEvent(event)
      }).catch((thrown: unknown) => {
        throw lastPeer === undefined ? thrown : toRetryable(toCallError(thrown))
      })
    for (let failures = 0; !signal.aborted;) {
      const deadlineMs = lastPeer === undefined ? query.remainingMs : Infinity
      const { ended } = await callWithRetry(each => subscribeAt(each.peer, each.remainingMs), {
        peers,
        deadlineMs,
        signal
      })
      const openedMs = performance.now()
      const error = toRetryable(await ended)
      // Another peer or version may still serve the query, so retry after a failover error. If no peer or version serves the query, the
      // next attempt throws.
      if (!failoverErrorCodes.has(error.code) || query.signal.aborted) throw error
      failures = performance.now() - openedMs < resubscribeBackoff.retryMaxMs ? failures + 1 : 1
      await sleep(computeBackoffMs(resubscribeBackoff, failures) * (0.5 + 0.5 * Math.random()), signal)
    }
  }

  async #subscribe(
    peer: string,
    { at, remainingMs, ...query }: WatchedCall,
    onEvent: (event: EncodedWatchEvent) => void
  ): ReturnType<ChannelSubscriber['subscribe']> {
    const { channel } = await this.#init.reach(peer, { signal: query.signal, withinMs: remainingMs })
    const subscriber = this.#subscribers.get(channel) ?? new ChannelSubscriber(channel)
    this.#subscribers.set(channel, subscriber)
    const { className, version } = at()
    const header = { className, version, chainId: this.#init.chainIdAt(peer, version), remainingMs }
    return subscriber.subscribe({ ...query, header, onEvent })
  }
}

/**
 * Converts temporary errors to `Unreachable`, so that an established subscription retries after them. An error is temporary if it is a
 * timeout, or if it comes from the service's code and a rollback may fix it.
 */
function toRetryable(error: CallError): CallError {
  const { code, detail } = error
  const isTemporary = code === 'DeadlineExceeded' || (isImplementationError(code) && detail.retryAfterMs !== undefined)
  return isTemporary ? new CallError('Unreachable', detail) : error
}
