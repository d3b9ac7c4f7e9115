import { AsyncLocalStorage } from 'node:async_hooks'

/** A call that a host is answering. */
export interface ServedCall {
  readonly caller: string
  readonly revision: number
  readonly method: string
  /** The number of other objects that the call has passed through. 0 for a direct call. */
  readonly hops: number
  readonly session?: string | undefined
  /** Set once the call has its answer. A timer that the call has started keeps its context, and may then work for other callers. */
  isAnswered?: true
}

const calls = new AsyncLocalStorage<ServedCall>()

/** How many calls this host has begun, and how many it has answered. The watchdog thread reads both numbers. */
export const callCounts = { begun: sharedCounter(), answered: sharedCounter() }

function sharedCounter(): Int32Array {
  return new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT))
}

/** Runs `answer` in the context of a call. Within that context, `servedCall` returns the call, even after an `await` or in a timer. */
export function serveCall<T>(call: ServedCall, answer: () => Promise<T>): Promise<T> {
  Atomics.add(callCounts.begun, 0, 1)
  const answered = calls.run(call, answer)
  const mark = (): void => {
    call.isAnswered = true
    Atomics.add(callCounts.answered, 0, 1)
  }
  answered.then(mark, mark)
  return answered
}

/** Returns the call that the current code is serving. Returns null outside any call, for example in a timer started at import time. */
export function servedCall(): ServedCall | null {
  return calls.getStore() ?? null
}
