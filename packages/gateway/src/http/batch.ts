let pendingBatch: Promise<void> | undefined

/**
 * Resolves once the event loop has read from all sockets that are ready. The waiting requests then run each later step as a batch, which
 * makes better use of the CPU cache. A single request does not wait for others to arrive.
 */
export function waitForNextBatch(): Promise<void> {
  return (pendingBatch ??= new Promise(resolve =>
    setImmediate(() => {
      pendingBatch = undefined
      resolve()
    })
  ))
}
