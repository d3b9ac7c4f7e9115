/** Returns a signal that aborts with `signal`, or after `ms` at the latest. */
export function withTimeout(signal: AbortSignal | undefined, ms: number): AbortSignal {
  const timeout = AbortSignal.timeout(Math.max(1, Math.ceil(ms)))
  return signal === undefined ? timeout : AbortSignal.any([signal, timeout])
}
