const mebibyte = 1024 * 1024

/** The limits of the HTTP listener. docs/http.md lists them for users. */
export const defaultHttpLimits = {
  /** The largest body of a request that goes to the host process, or that has an Idempotency-Key. */
  jsonBytesMax: 4 * mebibyte,
  /** A piped body up to this size is read before it is sent, so that it can be sent again. */
  repeatableBytesMax: mebibyte,
  /** The total size of all bodies in memory. One caller can use half of it. */
  memoryBytesMax: 256 * mebibyte,
  /** The number of open requests, including streams. One caller can use half of them. */
  requestsMax: 8192,
  connectionsMax: 16_384,
  /** The number of connections that have not sent an authorized request yet. The oldest one is closed first. */
  unknownConnectionsMax: 1024,
  /** The number of requests that a connection can send without waiting for an answer. */
  pipelinedMax: 32,
  headersMs: 10_000,
  /** A connection is closed if it is idle, stops sending a body, or stops reading for this long. Load balancers often wait 60 s. */
  stallMs: 65_000,
  /** The deadline of a call in the host process. */
  callMs: 60_000,
  /** How long a stopping peer waits for open requests. */
  stopMs: 2000,
  /** The number of Idempotency-Keys that the peer keeps for each caller. */
  keysMax: 50_000,
  /** The largest body of an answer that is kept for an Idempotency-Key. */
  keptBytesMax: 8 * 1024
}

export type HttpLimits = Readonly<typeof defaultHttpLimits>
