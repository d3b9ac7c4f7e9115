import { Worker } from 'node:worker_threads'
import {
  busyHostCheckIntervalMs,
  getCurrentServedCall,
  servedCallGlobalName,
  type WatchdogInit,
  type WatchdogLimits,
  watchdogSharedArrayLayout,
  writeWatchdogReport
} from '../protocol/watchdog-report.js'

/** A host counts as idle after this many consecutive checks have found no work. */
const idleAfterChecks = 30
const idleCheckMsMax = 1000

/** The main thread's handle on the watchdog thread, which enforces the limits of the process. */
export class Watchdog {
  readonly #hasWork: () => boolean
  readonly #shared = new Int32Array(
    new SharedArrayBuffer(watchdogSharedArrayLayout.length * Int32Array.BYTES_PER_ELEMENT)
  )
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
  constructor(limits: WatchdogLimits & { readonly heapMiB: number }, hasWork: () => boolean) {
    this.#hasWork = hasWork
    const workerData: WatchdogInit = { ...limits, parent: process.ppid, shared: this.#shared }
    Object.defineProperty(globalThis, Symbol.for(servedCallGlobalName), { value: getCurrentServedCall })
    // The service's code can end the process with `exit` or `abort`. Node emits no event for `abort`, so replace that function.
    process.on('exit', () => this.reportExit())
    const abort = process.abort.bind(process)
    process.abort = () => {
      this.reportExit()
      return abort()
    }
    this.#worker = new Worker(new URL('../bundled/watch-worker.js', import.meta.url), { workerData })
    this.#worker.unref()
    // Check even an idle host ten times per `stallMs`, so that one late heartbeat never looks like a blocked event loop.
    this.#idleCheckMs = Math.min(idleCheckMsMax, Math.max(busyHostCheckIntervalMs, limits.stallMs / 10))
    this.#timer = setInterval(() => this.#sendHeartbeat(), busyHostCheckIntervalMs).unref()
  }

  /**
   * Sets whether the host is serving calls. The watchdog checks for a blocked event loop only while calls are served. Transforms have their
   * own time limit.
   */
  setServing(isServing: boolean): void {
    Atomics.store(this.#shared, watchdogSharedArrayLayout.serving, isServing ? 1 : 0)
  }

  /** Restores the watchdog's full checking rate, which drops while the host is idle. Call this before work begins. */
  wake(): void {
    if (this.#idleBeats >= idleAfterChecks) this.#setHeartbeatInterval(busyHostCheckIntervalMs)
    this.#idleBeats = 0
  }

  /** Reports which call the current code is serving. Call it before the process exits because of an uncaught error. */
  reportExit(): void {
    if (!this.#isEnding) writeWatchdogReport({ type: 'ending', frames: [], call: getCurrentServedCall() })
    this.#isEnding = true
  }

  #sendHeartbeat(): void {
    Atomics.add(this.#shared, watchdogSharedArrayLayout.beats, 1)
    if (Atomics.load(this.#shared, watchdogSharedArrayLayout.serving) === 0 || this.#hasWork()) this.wake()
    else if (++this.#idleBeats === idleAfterChecks) this.#setHeartbeatInterval(this.#idleCheckMs)
  }

  #setHeartbeatInterval(ms: number): void {
    clearInterval(this.#timer)
    this.#timer = setInterval(() => this.#sendHeartbeat(), ms).unref()
    this.#worker.postMessage(ms)
  }
}
