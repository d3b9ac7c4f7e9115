/** One subscription in the request for an event stream. */
export interface WatchedQuery {
  readonly method: string
  readonly args: readonly unknown[]
  readonly lastEventId?: string | undefined
  /** The signed query, which the client has fetched from the query's own path. If it is valid, the peer ignores `method` and `args`. */
  readonly signed?: string | undefined
}

/** The media type of a signed query. A request for events that also accepts this type gets the signed query instead. */
export const signedQueryMediaType = 'application/vnd.instar.signed-query'

/** The maximum number of subscriptions in one event stream. */
export const subscriptionsPerStreamMax = 1000
