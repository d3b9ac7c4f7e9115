// A watched query that reads the clock must run again as time passes, or it would keep an expired login, for example. Libraries do not use
// `ctx.now()`, so the host observes every read of the clock. It finds the running query through the async context.

import { AsyncLocalStorage } from 'node:async_hooks'
import { setClockListener, trapAmbientInputs } from '../ambient/ambient-inputs.js'
import type { QueryReadSet } from '../state/read-set.js'

const currentReads = new AsyncLocalStorage<QueryReadSet>()

/** Runs a watched query, and adds `time` to `reads` if the query reads the clock. This needs an earlier call of {@link trackClockReads}. */
export function recordClockReads<T>(reads: QueryReadSet, run: () => T): T {
  return currentReads.run(reads, run)
}

/** Returns monotonic milliseconds for the runtime's own deadlines. Unlike `performance.now()`, it does not make a query depend on the time. */
export const untrackedMonotonicMs: () => number = performance.now.bind(performance)

/** Traps the ambient inputs of this process, and notes each read of the clock by a watched query. Call it before the author's code loads. */
export function trackClockReads(): void {
  trapAmbientInputs()
  setClockListener(() => currentReads.getStore()?.inputs.add('time'))
}
