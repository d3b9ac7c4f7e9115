let pendingBatch: Promise<void> | undefined

/**
 * Resolves once the event loop has read from all sockets that are ready. All requests that wait here then go through each following step
 * together, as a batch, which makes better use of the CPU cache. This function never waits for more requests to arrive.
 */
export function waitForNextIoBatch(): Promise<void> {
  return (pendingBatch ??= new Promise(resolve =>
    setImmediate(() => {
      pendingBatch = undefined
      resolve()
    })
  ))
}
