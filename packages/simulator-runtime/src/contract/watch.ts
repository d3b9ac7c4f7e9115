import type { Contract, StubOf } from './contract.js'

/** One result of a watched query. */
export interface WatchEvent<T> {
  readonly value: T
  /**
   * True if the peer's state has gone back since the previous event, for example by a rollback to a copy. Discard all cursors and caches
   * that come from earlier results.
   */
  readonly isReset: boolean
  /** Pass it as `lastEventId` to a later `watch` that continues this one. */
  readonly id: string
}

/** The second argument of `watch`. */
export interface WatchOptions {
  /** Ends the iteration without an error. Leaving the loop ends the subscription too. */
  readonly signal?: AbortSignal | undefined
  /** The `id` of an earlier event. The first event is a reset if the state has gone back since then. */
  readonly lastEventId?: string | undefined
}

/** The typed functions of a client. Each query also has `watch`, which takes the arguments as an array. */
export type ClientOf<C extends Contract> = {
  readonly [M in keyof C['methods']]: C['methods'][M]['kind'] extends 'query'
    ? StubOf<C>[M] & Watchable<StubOf<C>[M]>
    : StubOf<C>[M]
}

/** The part of a client's query that subscribes to it. */
export type Watchable<Query> = Query extends (...args: infer Args) => Promise<infer Result>
  ? {
      /** Yields the query's result, and then each result that differs. A slow loop gets only the newest one. */
      watch(
        ...input: [] extends Args ? [args?: Args, options?: WatchOptions] : [args: Args, options?: WatchOptions]
      ): AsyncIterableIterator<WatchEvent<Result>>
    }
  : never
