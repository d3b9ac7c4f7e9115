import type { CallError, Token } from '@instar/core'
import type { CallHeader } from '@instar/rpc'

/**
 * Subscribes to a query. All protocols use this function. It never throws: a refusal is the first delivery.
 *
 * @param onReady runs when `take` has a delivery, and never before `subscribe` has returned. It does not run again until that `take`.
 */
export type Subscribe = (request: WatchRequest, onReady: () => void) => Subscription

/** A query and its caller. */
export interface WatchRequest {
  readonly caller: string
  /** The name under which the limits count the subscription. */
  readonly account: string
  /** `remainingMs` is the deadline of the first run. */
  readonly header: Pick<CallHeader, 'version' | 'chainId' | 'className' | 'method' | 'remainingMs'>
  /** The array of arguments, encoded by `encodeValue`. */
  readonly args: Uint8Array
  /** The headers of an HTTP caller, as alternating names and values. */
  readonly headers?: readonly string[] | undefined
  /**
   * Returns the caller's token as it is now, or the refusal of a caller that is no longer admitted. It runs before each delivery and once
   * a second, so it must be fast.
   */
  readonly authorize: () => Token | CallError | undefined
  /** The `id` of the last result that the caller has got from an earlier subscription. */
  readonly lastEventId?: string | undefined
}

/** An open subscription. It keeps only its newest result, so a slow subscriber needs no queue. */
export interface Subscription {
  /** Returns the newest delivery, once. Call it only when the caller can receive more. An error is the last delivery. */
  take(): Delivery | CallError | undefined
  /** Ends the subscription. Idempotent. */
  close(): void
}

/** A result for one subscriber. */
export interface Delivery {
  /** Subscribers that share a rerun get the same object, so a protocol can cache its encoding in a `WeakMap`. */
  readonly result: WatchResult
  /** Whether the state has gone back since this subscriber's previous result. */
  readonly isReset: boolean
}

/** The result of one run of a watched query. */
export interface WatchResult {
  /** Names the history of the state, in at most 64 URL-safe characters. It changes when the state goes back. */
  readonly id: string
  /** The value, encoded by `encodeValue`. */
  readonly bytes: Uint8Array
}
