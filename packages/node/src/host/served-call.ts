import { AsyncLocalStorage } from 'node:async_hooks'

/** A call that a host is answering. */
export interface ServedCall {
  readonly caller: string
  readonly revision: number
  readonly method: string
  /** The number of other objects that the call has passed through. 0 for a direct call. */
  readonly hops: number
}

const calls = new AsyncLocalStorage<ServedCall>()

/** Runs `answer` in the context of a call. Within that context, `servedCall` returns the call, even after an `await` or in a timer. */
export function serveCall<T>(call: ServedCall, answer: () => T): T {
  return calls.run(call, answer)
}

/** Returns the call that the current code is serving. Returns null outside any call, for example in a timer started at import time. */
export function servedCall(): ServedCall | null {
  return calls.getStore() ?? null
}
