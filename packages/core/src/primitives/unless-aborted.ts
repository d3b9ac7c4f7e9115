/** The part of an `AbortSignal` that is needed here. The core has no types of Node.js. */
interface Signal {
  readonly aborted: boolean
  readonly reason: unknown
  addEventListener(type: 'abort', listener: () => void): void
  removeEventListener(type: 'abort', listener: () => void): void
}

/** Rejects as soon as the signal aborts, by default with its reason. The work itself continues. */
export function unlessAborted<T>(work: Promise<T>, signal: Signal, error = () => signal.reason as Error): Promise<T> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => reject(error())
    if (signal.aborted) onAbort()
    signal.addEventListener('abort', onAbort)
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort))
  })
}
