/** The members of `AbortSignal` that this file uses. The core is compiled without the types of Node.js, so it declares them itself. */
interface AbortSignalLike {
  readonly aborted: boolean
  readonly reason: unknown
  addEventListener(type: 'abort', listener: () => void): void
  removeEventListener(type: 'abort', listener: () => void): void
}

/** Waits for `work`, but rejects as soon as the signal aborts. The default error is the signal's reason. The work itself is not cancelled. */
export function unlessAborted<T>(
  work: Promise<T>,
  signal: AbortSignalLike,
  error = () => signal.reason as Error
): Promise<T> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => reject(error())
    if (signal.aborted) onAbort()
    signal.addEventListener('abort', onAbort)
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort))
  })
}
