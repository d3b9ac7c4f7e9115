/**
 * Yamux limits for each connection, which keep a hostile peer from tying up more than a few megabytes. Normal traffic stays far below these
 * limits.
 */
export const yamuxLimits = Object.freeze({
  /**
   * How many streams the other end can have open at the same time, apart from relayed connections. Further streams are reset. All protocols of Instar together need fewer
   * than 20.
   */
  inboundStreamsMax: 32,
  /** Maximum flow-control window of a stream, which also limits the frame size. It allows 10 MB/s at a round-trip time of 400 ms. */
  windowBytesMax: 4 * 1024 * 1024,
  /** Maximum bytes received on a stream that has no protocol yet or uses a built-in libp2p protocol. Excess bytes reset the stream. */
  firstBytesMax: 64 * 1024,
  /** Maximum unread bytes that a stream buffers. Exceeding this limit resets the stream. */
  unreadBytesMax: 1024 * 1024,
  /**
   * The connection ends if more bytes than this are unsent. Only ping and reset frames can exceed the limit, because streams stop writing
   * when the socket is full.
   */
  unsentBytesMax: 16 * 1024 * 1024,
  /**
   * Rate limit for new streams and pings: the average per second and the burst size. Each sync exchange opens a new stream, while calls
   * reuse an existing stream.
   */
  opensPerSecond: 100,
  opensAtOnce: 1000
})

/** How many relayed connections one connection to a relay can carry. Each of them is a stream. */
export const circuitsPerRelayConnectionMax = 128

/** The libp2p protocols of relayed connections: `hop` leads to the relay, and `stop` from the relay to the destination peer. */
export const relayProtocols = {
  hop: '/libp2p/circuit/relay/0.2.0/hop',
  stop: '/libp2p/circuit/relay/0.2.0/stop'
} as const
