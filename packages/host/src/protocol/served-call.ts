import { AsyncLocalStorage } from 'node:async_hooks'
import type { FailedCall } from '@instar/core'

/** A method that was running when its host process ended. */
export interface Running {
  readonly className: string
  readonly revision: number
  readonly method: string
}

/** A call that a host is answering. */
export interface ServedCall extends FailedCall {
  /** Set once the call has its answer. A timer that the call has started keeps its context, and may then work for other callers. */
  isAnswered?: true
}

const calls = new AsyncLocalStorage<ServedCall>()

/** Runs `answer` in the context of a call. Within that context, `servedCall` returns the call, even after an `await` or in a timer. */
export function serveCall<T>(call: ServedCall, answer: () => Promise<T>): Promise<T> {
  const answered = calls.run(call, answer)
  const mark = (): void => {
    call.isAnswered = true
  }
  answered.then(mark, mark)
  return answered
}

/** Returns the call that the current code is serving. Returns null outside any call, for example in a timer started at import time. */
export function servedCall(): ServedCall | null {
  return calls.getStore() ?? null
}
