import { setImmediate as nextTurn, setTimeout as wait } from 'node:timers/promises'
import type { DatabaseLag } from './database.js'

export interface BackgroundThrottleInit {
  /**
   * Returns the number of incoming calls so far. The throttle skips its pauses while this number does not change. If this option is
   * omitted, the throttle always pauses.
   */
  readonly calls?: () => number
  /**
   * Returns whether the database lags behind its writes. A lagging compaction would soon block commands, and makes the pauses longer.
   * Lagging queries would soon fail, so the work waits until they have ended.
   */
  readonly isLagging?: () => DatabaseLag
  /** Aborting this signal ends the current pause and skips all later pauses. Abort it when calls are waiting for the work to finish. */
  readonly signal?: AbortSignal
}

/** While calls arrive, background work gets at most this share of the time. */
const timeShareMax = 3 / 4
/**
 * A pause is at most seven times as long as the work before it. So background work gets at least an eighth of the time, and finishes even
 * on a busy machine.
 */
export const pauseToWorkRatioMax = 7
/** While the database's compaction lags, a pause is at most this many times as long as the work before it. */
const laggingPauseToWorkRatioMax = 31
/** A process counts as idle when no call has arrived for this long. */
const idleAfterMs = 100
const lagPollIntervalMs = 5
/** The load of the process is measured during pauses, as a moving average over about this many milliseconds. */
const loadWindowMs = 100
/** The pauses are shortest while the load of the process is at most `loadMin`, and longest once it reaches `loadMax`. */
const loadMin = 0.45
const loadMax = 0.7

/** Returns the fraction of time that background work may use at the given load of the process. */
function computeTimeShare(load: number): number {
  const shareMin = 1 / (1 + pauseToWorkRatioMax)
  return timeShareMax - ((timeShareMax - shareMin) * Math.max(0, load - loadMin)) / (loadMax - loadMin)
}

/** Throttles one background task by pausing between its short steps, so that calls have priority. */
export class BackgroundThrottle {
  readonly #init: BackgroundThrottleInit
  #calls: number | undefined
  #calledMs = -Infinity
  /** The load of the process: the fraction of the recent pauses during which its event loop was busy. */
  #load = 0
  /**
   * The pause time that has accumulated but has not been waited yet, because timers cannot wait for less than a millisecond. Negative if
   * earlier pauses lasted longer than requested.
   */
  #owedMs = 0
  #restedMs = performance.now()
  #step = { busyMs: 0, waitedMs: 0 }

  constructor(init: BackgroundThrottleInit = {}) {
    this.#init = init
    this.#calls = init.calls?.()
  }

  /**
   * Runs a database read or write for the current step of the background work. Measures the time spent on this thread separately from the
   * time spent waiting for the disk, because the two affect the next pause differently.
   */
  async measureDiskAccess<T>(access: () => Promise<T>): Promise<T> {
    const before = performance.eventLoopUtilization()
    const result = await access()
    const { active, idle } = performance.eventLoopUtilization(before)
    // Part of the thread's busy time during the disk access was spent on incoming calls. Estimate that part from the load of the process,
    // and charge only the rest to this step.
    this.#step.busyMs += active * (1 - this.#load)
    this.#step.waitedMs += idle
    return result
  }

  /**
   * Pauses after a step of the work, and always yields to the event loop. The pause grows with the step's work and with the load of the
   * process. The pause also lasts at least as long as the step has waited for the disk. So calls can use a slow disk for at least half of
   * the time.
   * @param tookMs how long the step has blocked calls, not counting {@link measureDiskAccess}
   * @param factorMax the maximum ratio of pause to work. A pause can be longer while the database's compaction lags.
   */
  async pauseAfterStep(tookMs = 0, factorMax = pauseToWorkRatioMax): Promise<void> {
    const begunMs = performance.now()
    const { busyMs, waitedMs } = this.#step
    this.#step = { busyMs: 0, waitedMs: 0 }
    const workMs = tookMs + busyMs
    const share = computeTimeShare(this.#load)
    // In a busy process, a step has already been delayed by waiting for the event loop. That delay acts like a pause, so subtract it from
    // the maximum pause.
    const queuedMs = Math.max(0, begunMs - this.#restedMs - workMs)
    const pauseMs = Math.min(workMs * (1 / share - 1), workMs * factorMax - queuedMs)
    if (this.#hasRecentCalls(begunMs)) this.#owedMs += Math.max(pauseMs, waitedMs)
    await (this.#owedMs < 1 ? nextTurn() : this.#pause())
    const latestMs = begunMs + (workMs + waitedMs) * laggingPauseToWorkRatioMax
    while (this.#mustWait(latestMs)) await this.#wait(lagPollIntervalMs)
    this.#restedMs = performance.now()
  }

  #hasRecentCalls(nowMs: number): boolean {
    const calls = this.#init.calls?.()
    if (calls === undefined || calls !== this.#calls) this.#calledMs = nowMs
    this.#calls = calls
    return nowMs - this.#calledMs < idleAfterMs
  }

  #mustWait(latestMs: number): boolean {
    const { signal, isLagging } = this.#init
    const lag = signal?.aborted !== true && isLagging?.()
    return lag === 'queries' || (lag === true && performance.now() < latestMs)
  }

  #wait(ms: number): Promise<void> {
    // The timer rejects only if the signal aborts.
    return wait(ms, undefined, { signal: this.#init.signal }).catch(() => nextTurn())
  }

  async #pause(): Promise<void> {
    const before = performance.eventLoopUtilization()
    await this.#wait(this.#owedMs)
    const { idle, active, utilization } = performance.eventLoopUtilization(before)
    // If this pause lasted longer than requested, deduct the excess from later pauses. Deduct at most 1 ms, because the next steps would
    // otherwise run without any pauses.
    this.#owedMs = Math.max(-1, this.#owedMs - idle - active)
    this.#load += (Math.min(utilization, loadMax) - this.#load) * Math.min(1, (idle + active) / loadWindowMs)
  }
}
