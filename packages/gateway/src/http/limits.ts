const mebibyte = 1024 * 1024

/** The limits of the HTTP listener. */
export const defaultHttpLimits = {
  /** The maximum body size for a request that goes to the host process or has an Idempotency-Key. */
  jsonBytesMax: 4 * mebibyte,
  /** A request body up to this size is buffered before it is forwarded to the program, so that the request can be resent. */
  repeatableBytesMax: mebibyte,
  /** The maximum total size of all buffered bodies. One caller can use at most half. */
  memoryBytesMax: 256 * mebibyte,
  /** The maximum number of open requests. A program's streams count as requests, but subscriptions do not. One caller can use at most half. */
  requestsMax: 8192,
  /** The maximum total size of the arguments and unread events of subscriptions. One caller can use at most half. */
  streamBytesMax: 256 * mebibyte,
  /** After this long without an event, a subscription stream sends a comment line as a heartbeat, so that proxies and clients keep it open. */
  heartbeatMs: 15_000,
  /** The maximum number of open connections. Above the limit, the longest-idle connection of the caller with the most connections is closed. */
  connectionsMax: 16_384,
  /** The maximum number of connections that have not sent an authorized request yet. */
  unknownConnectionsMax: 1024,
  /** The maximum number of pipelined requests on one connection. */
  pipelinedMax: 32,
  /** How long a caller may take to send the headers of a request. */
  headersMs: 10_000,
  /**
   * A connection is closed after this long without progress: the caller is idle, has stopped sending a body, or has stopped reading. For
   * comparison, load balancers often wait 60 s.
   */
  stallMs: 65_000,
  /** The deadline of a call in the host process. */
  callMs: 60_000,
  /** How long a stopping peer waits for open requests to drain. */
  stopMs: 2000,
  /** The number of Idempotency-Keys that the peer keeps for each caller. */
  keysMax: 50_000,
  /** The maximum size of a response body that is stored for an Idempotency-Key. */
  keptBytesMax: 8 * 1024,
  /**
   * A response larger than `keptBytesMax` is not stored, but cached in memory for retries of `@instar/client/fetch`. This is the maximum
   * total size of that cache.
   */
  recentBytesMax: 16 * mebibyte
}

export type HttpLimits = Readonly<typeof defaultHttpLimits>
