/** Limits of one channel. Higher limits increase throughput and cost memory. */
export interface ChannelLimits {
  /** Largest payload of a frame, including the call header. A larger one ends the channel. */
  readonly frameBytesMax: number
  /** Maximum number of concurrent incoming calls. Further calls fail with `Busy`. */
  readonly servingMax: number
  /** Maximum number of outgoing calls that await an answer. Further calls fail with `Busy` and are not sent. */
  readonly pendingMax: number
  /** Maximum unsent bytes. Above this limit, outgoing calls fail with `Busy` and the channel stops reading. */
  readonly queuedBytesMax: number
  /** Maximum total size of the arguments of running calls. Above this limit, the channel stops reading. */
  readonly servingBytesMax: number
  /** Maximum bytes per write, so that one stream cannot block other streams. The default is sized to fit two encrypted (Noise) packets. */
  readonly sendBytes: number
  /**
   * Rate limit for incoming `hello` frames: the average per second and the burst size. Exceeding the limit ends the channel. A well-behaved
   * peer sends at most 10 per second.
   */
  readonly hellosPerSecond: number
  readonly hellosAtOnce: number
  /** Send a ping after this time without an outgoing frame. 0 disables pings. */
  readonly keepaliveMs: number
  /** End the channel after this time without an incoming frame. 0 disables the check. */
  readonly silenceMs: number
  /** End the channel if the other end reads none of the queued bytes for this long. 0 disables the check. */
  readonly stallMs: number
  /** How long `close` waits for running calls. */
  readonly closeMs: number
}

export const defaultChannelLimits: ChannelLimits = Object.freeze({
  frameBytesMax: 4 * 1024 * 1024 + 2048,
  servingMax: 1024,
  pendingMax: 4096,
  queuedBytesMax: 16 * 1024 * 1024,
  servingBytesMax: 32 * 1024 * 1024,
  sendBytes: 2 * 65_519 - 96,
  hellosPerSecond: 20,
  hellosAtOnce: 100,
  keepaliveMs: 30_000,
  silenceMs: 90_000,
  stallMs: 30_000,
  closeMs: 2_000
})
