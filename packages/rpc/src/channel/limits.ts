/** Limits of one channel. Higher limits increase throughput and cost memory. */
export type ChannelLimits = Readonly<Record<keyof typeof defaultChannelLimits, number>>

export const defaultChannelLimits = Object.freeze({
  /** Largest payload of a frame, including the call header. A larger one ends the channel. */
  frameBytesMax: 4 * 1024 * 1024 + 2048,
  /** Maximum number of concurrent incoming calls. Further calls fail with `Busy`. */
  servingMax: 1024,
  /** Maximum number of outgoing calls that await a response. Further calls fail with `Busy` and are not sent. */
  pendingMax: 4096,
  /** Maximum unsent bytes. Above this limit, outgoing calls fail with `Busy` and the channel stops reading. */
  queuedBytesMax: 16 * 1024 * 1024,
  /** Maximum total size of the arguments of running calls. Above this limit, the channel stops reading. */
  servingBytesMax: 32 * 1024 * 1024,
  /** Maximum bytes per write, so that one stream cannot block other streams. The default is sized to fit two encrypted (Noise) packets. */
  sendBytes: 2 * 65_519 - 96,
  /**
   * Rate limit for incoming `hello` frames: the average per second and the burst size. Exceeding the limit ends the channel. A well-behaved
   * peer sends at most 10 per second.
   */
  hellosPerSecond: 20,
  hellosAtOnce: 100,
  /** Send a ping after this time without an outgoing frame. 0 disables pings. */
  keepaliveMs: 30_000,
  /** End the channel after this time without an incoming frame. 0 disables the check. */
  silenceMs: 90_000,
  /** End the channel if the other end reads none of the queued bytes for this long. 0 disables the check. */
  stallMs: 30_000,
  /** How long `close` waits for running calls. */
  closeMs: 2_000
})
