/** Returns a signal that aborts with `signal`, or after `ms` at the latest. */
export function signalWithTimeout(signal: AbortSignal | undefined, ms: number): AbortSignal {
  const timeout = AbortSignal.timeout(Math.max(1, Math.ceil(ms)))
  if (signal === undefined) return timeout
  const either = AbortSignal.any([signal, timeout])
  // Once this signal is passed to another `AbortSignal.any`, Node 24 keeps it in memory until it aborts. Without a listener, it aborts only
  // when its state is read, which may be never.
  either.addEventListener('abort', () => undefined)
  return either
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
