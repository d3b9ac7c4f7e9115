/** Returns a signal that aborts with `signal`, or after `ms` at the latest. */
export function signalWithTimeout(signal: AbortSignal | undefined, ms: number): AbortSignal {
  const timeout = AbortSignal.timeout(Math.max(1, Math.ceil(ms)))
  return signal === undefined ? timeout : AbortSignal.any([signal, timeout])
}

/**
 * Waits for `work`, but for at most `ms`. Rejects if `work` rejects.
 * @returns whether `work` finished in time
 */
export function waitAtMost(ms: number, work: Promise<unknown>): Promise<boolean> {
  const late = Promise.withResolvers<boolean>()
  const timer = setTimeout(late.resolve, ms, false)
  return Promise.race([work.then(() => true), late.promise]).finally(() => clearTimeout(timer))
}
