import { Worker } from 'node:worker_threads'
import { servedCall } from './served-call.js'
import {
  busyLookMs,
  servedCallName,
  watchIndex,
  writeReport,
  type WatchInit,
  type WatchLimits
} from './watch-report.js'

/** The main thread's handle on the watchdog thread, which enforces the limits of the process. */
export interface Watch {
  /**
   * Sets whether the host is serving calls. Only then does the watchdog check for a blocked event loop, because transforms have their own
   * time limit.
   */
  serving(isServing: boolean): void
  /** Returns the watchdog to its full check rate, which drops while the host is idle. Call it before work begins. */
  wake(): void
  /** Reports which call the current code is serving. Call it before the process exits because of an uncaught error. */
  ending(): void
}

/** A host is idle after this many checks in a row that found no work. */
const idleAfterLooks = 30
const idleLookMsMax = 1000

/**
 * Starts the watchdog thread, which kills this process if the peer exits or a limit is exceeded.
 *
 * @param hasWork returns whether earlier work, such as a call, is still running
 */
export function startWatch(limits: WatchLimits & { readonly heapMiB: number }, hasWork: () => boolean): Watch {
  const shared = new Int32Array(new SharedArrayBuffer(watchIndex.length * Int32Array.BYTES_PER_ELEMENT))
  const workerData: WatchInit = { ...limits, parent: process.ppid, shared }
  Object.defineProperty(globalThis, Symbol.for(servedCallName), { value: servedCall })
  let isEnding = false
  const ending = (): void => {
    if (!isEnding) writeReport({ type: 'ending', frames: [], call: servedCall() })
    isEnding = true
  }
  // The service's code can end the process with `exit` or `abort`. Node emits no event for `abort`, so replace that function.
  process.on('exit', ending)
  const abort = process.abort.bind(process)
  process.abort = () => {
    ending()
    return abort()
  }
  const worker = new Worker(new URL('../bundled/watch-worker.js', import.meta.url), { workerData })
  worker.unref()

  // Check even an idle host ten times per `stallMs`, so that one late heartbeat never looks like a blocked event loop.
  const idleLookMs = Math.min(idleLookMsMax, Math.max(busyLookMs, limits.stallMs / 10))
  let looksWithoutWork = 0
  let timer = setInterval(beat, busyLookMs).unref()

  function beat(): void {
    Atomics.add(shared, watchIndex.beats, 1)
    if (Atomics.load(shared, watchIndex.serving) === 0 || hasWork()) wake()
    else if (++looksWithoutWork === idleAfterLooks) lookEvery(idleLookMs)
  }

  function wake(): void {
    if (looksWithoutWork >= idleAfterLooks) lookEvery(busyLookMs)
    looksWithoutWork = 0
  }

  function lookEvery(ms: number): void {
    clearInterval(timer)
    timer = setInterval(beat, ms).unref()
    worker.postMessage(ms)
  }

  return { ending, wake, serving: isServing => void Atomics.store(shared, watchIndex.serving, isServing ? 1 : 0) }
}
