import type { CallError, Token } from '@instar/formats'
import type { CallHeader } from '@instar/rpc'

/**
 * Subscribes to a query. All protocols use this function. It never throws: if the subscription is rejected, the error is its first
 * delivery.
 *
 * @param onReady runs when a delivery is ready for `take`, but never before `subscribe` has returned. It runs again only after `take` has
 *   been called.
 */
export type Subscribe = (request: WatchRequest, onReady: () => void) => Subscription

/** A request to subscribe to a query, with the identity of its caller. */
export interface WatchRequest {
  readonly caller: string
  /** The account under which quotas count the subscription. */
  readonly account: string
  /** The header of the query's call. Its `remainingMs` is the deadline of the first run only. */
  readonly header: Pick<CallHeader, 'version' | 'chainId' | 'className' | 'method' | 'remainingMs'>
  /** The array of arguments, encoded by `encodeValue`. */
  readonly args: Uint8Array
  /** The headers of an HTTP caller, as alternating names and values. */
  readonly headers?: readonly string[] | undefined
  /**
   * Returns the caller's current token, or an error if the caller is no longer admitted. It runs before each delivery and once a second, so
   * it must be fast.
   */
  readonly authorize: () => Token | CallError | undefined
  /** The `id` of the last result that the caller has got from an earlier subscription. */
  readonly lastEventId?: string | undefined
}

/** An open subscription. It keeps only its newest result, so a slow subscriber needs no queue. */
export interface Subscription {
  /** Removes and returns the newest undelivered result or error. Call it only when the subscriber can receive more. Nothing follows an error. */
  take(): SubscriptionDelivery | CallError | undefined
  /** Ends the subscription. Idempotent. */
  close(): void
}

/** A result for one subscriber. */
export interface SubscriptionDelivery {
  /** Subscribers that share a rerun get the same object, so a protocol can cache its encoding in a `WeakMap`. */
  readonly result: WatchResult
  /** Whether the state has reverted to an earlier one, as in a rollback, since this subscriber's previous result. */
  readonly isReset: boolean
}

/** The result of one run of a watched query. */
export interface WatchResult {
  /**
   * Identifies the history of the state, in at most 64 URL-safe characters. It changes when the state reverts to an earlier one, as in a
   * rollback.
   */
  readonly id: string
  /** The value, encoded by `encodeValue`. */
  readonly bytes: Uint8Array
}
