/** File descriptor of the socket between peer and host process in the benchmark case `Instar without versions`. */
export const unversionedHostSocketFd = 4

export const unversionedChannelLimits = {
  servingMax: 20_000,
  pendingMax: 20_000,
  queuedBytesMax: 128 * 1024 * 1024,
  servingBytesMax: 128 * 1024 * 1024,
  sendBytes: 1024 * 1024,
  keepaliveMs: 0,
  silenceMs: 0,
  stallMs: 0
} as const
