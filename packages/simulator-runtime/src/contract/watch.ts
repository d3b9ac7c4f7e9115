import type { Contract, StubOf } from './contract.js'

/** One result of a watched query. */
export interface WatchEvent<T> {
  readonly value: T
  /**
   * True if the peer's state has been reverted since the previous event, for example by a rollback to a snapshot. Discard all cursors and
   * caches that come from earlier results.
   */
  readonly isReset: boolean
  /** The id of this event. Pass it as `lastEventId` to a later `watch` to resume from here. */
  readonly id: string
}

/** The second argument of `watch`. */
export interface WatchOptions {
  /** Ends the iteration without an error. Leaving the loop ends the subscription too. */
  readonly signal?: AbortSignal | undefined
  /**
   * The `id` of an earlier event to resume from. If the peer's state has been reverted since that event, `isReset` is true in the first new
   * event.
   */
  readonly lastEventId?: string | undefined
}

/** The typed functions of a client. Each query also has `watch`, which takes the arguments as an array. */
export type ClientOf<C extends Contract> = {
  readonly [M in keyof C['methods']]: C['methods'][M]['kind'] extends 'query'
    ? StubOf<C>[M] & Watchable<StubOf<C>[M]>
    : StubOf<C>[M]
}

/** The `watch` function that a client adds to each query, for subscribing to its results. */
export type Watchable<Query> = Query extends (...args: infer Args) => Promise<infer Result>
  ? {
      /** Yields the query's current result, and then each changed result. A slow consumer gets only the newest one. */
      watch(
        ...input: [] extends Args ? [args?: Args, options?: WatchOptions] : [args: Args, options?: WatchOptions]
      ): AsyncIterableIterator<WatchEvent<Result>>
    }
  : never
