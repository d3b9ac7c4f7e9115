let due: Promise<void> | undefined

/**
 * Resolves once the event loop has read from all sockets that are ready. The waiting requests then take each further step together, while
 * its code is in the processor's cache. A single request waits for no other.
 */
export function nextBatch(): Promise<void> {
  return (due ??= new Promise(resolve =>
    setImmediate(() => {
      due = undefined
      resolve()
    })
  ))
}
