import { executionAsyncResource } from 'node:async_hooks'

const retainedTickEntries = new Set<object>()

/**
 * Keeps `process.nextTick` fast by holding a permanent reference to one entry of its queue. Call it before the process is idle for the
 * first time.
 *
 * If no entry exists during a full garbage collection, V8 can discard the entries' hidden class. It then builds all later entries on a slow
 * path, and each tick costs six times as much. Node's streams use many ticks for each request.
 */
export function keepNextTickFast(): void {
  process.nextTick(() => retainedTickEntries.add(executionAsyncResource()))
}
