import { Worker } from 'node:worker_threads'
import {
  servedCall,
  busyCheckMs,
  servedCallName,
  watchIndex,
  writeReport,
  type WatchInit,
  type WatchLimits
} from '../protocol/watch-report.js'

/** A host counts as idle after this many consecutive checks have found no work. */
const idleAfterChecks = 30
const idleCheckMsMax = 1000

/** The main thread's handle on the watchdog thread, which enforces the limits of the process. */
export class Watch {
  readonly #hasWork: () => boolean
  readonly #shared = new Int32Array(new SharedArrayBuffer(watchIndex.length * Int32Array.BYTES_PER_ELEMENT))
  #isEnding = false
  readonly #worker: Worker
  readonly #idleCheckMs: number
  #idleBeats = 0
  #timer: NodeJS.Timeout

  /**
   * Starts the watchdog thread, which kills this process if the peer exits or a limit is exceeded.
   *
   * @param hasWork returns whether earlier work, such as a call, is still running
   */
  constructor(limits: WatchLimits & { readonly heapMiB: number }, hasWork: () => boolean) {
    this.#hasWork = hasWork
    const workerData: WatchInit = { ...limits, parent: process.ppid, shared: this.#shared }
    Object.defineProperty(globalThis, Symbol.for(servedCallName), { value: servedCall })
    // The service's code can end the process with `exit` or `abort`. Node emits no event for `abort`, so replace that function.
    process.on('exit', () => this.ending())
    const abort = process.abort.bind(process)
    process.abort = () => {
      this.ending()
      return abort()
    }
    this.#worker = new Worker(new URL('../bundled/watch-worker.js', import.meta.url), { workerData })
    this.#worker.unref()
    // Check even an idle host ten times per `stallMs`, so that one late heartbeat never looks like a blocked event loop.
    this.#idleCheckMs = Math.min(idleCheckMsMax, Math.max(busyCheckMs, limits.stallMs / 10))
    this.#timer = setInterval(() => this.#beat(), busyCheckMs).unref()
  }

  /**
   * Sets whether the host is serving calls. The watchdog checks for a blocked event loop only while calls are served. Transforms have their
   * own time limit.
   */
  serving(isServing: boolean): void {
    Atomics.store(this.#shared, watchIndex.serving, isServing ? 1 : 0)
  }

  /** Restores the watchdog's full checking rate, which drops while the host is idle. Call this before work begins. */
  wake(): void {
    if (this.#idleBeats >= idleAfterChecks) this.#beatEvery(busyCheckMs)
    this.#idleBeats = 0
  }

  /** Reports which call the current code is serving. Call it before the process exits because of an uncaught error. */
  ending(): void {
    if (!this.#isEnding) writeReport({ type: 'ending', frames: [], call: servedCall() })
    this.#isEnding = true
  }

  #beat(): void {
    Atomics.add(this.#shared, watchIndex.beats, 1)
    if (Atomics.load(this.#shared, watchIndex.serving) === 0 || this.#hasWork()) this.wake()
    else if (++this.#idleBeats === idleAfterChecks) this.#beatEvery(this.#idleCheckMs)
  }

  #beatEvery(ms: number): void {
    clearInterval(this.#timer)
    this.#timer = setInterval(() => this.#beat(), ms).unref()
    this.#worker.postMessage(ms)
  }
}
