/** One subscription in the request for an event stream. */
export interface WatchedQuery {
  readonly method: string
  readonly args: readonly unknown[]
  readonly lastEventId?: string | undefined
}

/** The maximum number of subscriptions in one event stream. */
export const subscriptionsPerStreamMax = 1000
