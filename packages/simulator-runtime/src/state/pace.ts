import { setImmediate as nextTurn, setTimeout as wait } from 'node:timers/promises'

export interface PaceInit {
  /** Returns a counter of incoming calls. While no calls arrive, the work runs without pauses. Default: calls always arrive. */
  readonly calls?: () => number
  /** Returns whether the database lags behind its writes. More writes would soon make it stall, also those of commands. */
  readonly isLagging?: () => boolean
  /** Ends the current pause and all later ones, because calls wait for the end of the work. */
  readonly signal?: AbortSignal
}

/** While calls arrive, background work gets at most this share of the time. */
const shareMax = 3 / 4
/** Background work gets at least an eighth of the time, so that it ends on a busy machine too. A pause is then seven times as long. */
export const restFactor = 7
/** While the database lags, a pause is at most this many times as long as the work before it. */
const laggingFactor = 31
/** A process counts as idle when no call has arrived for this long. */
const quietMs = 100
const lookAgainMs = 5
/** The load of a process is an average over about this much time of pauses. */
const loadSpanMs = 100
/** Up to the first load, the pauses are as short as they may be. At the second, they are as long as they may be. */
const loadMin = 0.45
const loadMax = 0.7

/** Returns the share of the time that background work gets at a load of the process. */
function shareAt(load: number): number {
  const shareMin = 1 / (1 + restFactor)
  return shareMax - ((shareMax - shareMin) * Math.max(0, load - loadMin)) / (loadMax - loadMin)
}

/** Paces one piece of background work, which runs in short steps, so that calls come first. */
export class Pace {
  readonly #init: PaceInit
  #calls: number | undefined
  #calledMs = -Infinity
  /** The share of the recent pauses in which the process had other work. */
  #load = 0
  /** The time that earlier pauses were too short, because timers count whole milliseconds. Negative if they were too long. */
  #owedMs = 0
  #restedMs = performance.now()
  #step = { busyMs: 0, waitedMs: 0 }

  constructor(init: PaceInit = {}) {
    this.#init = init
    this.#calls = init.calls?.()
  }

  /** Runs a read or write of the current step. Most of it happens on another thread, so the next pause counts its two parts apart. */
  async onDisk<T>(access: () => Promise<T>): Promise<T> {
    const before = performance.eventLoopUtilization()
    const result = await access()
    const { active, idle } = performance.eventLoopUtilization(before)
    // Calls run meanwhile, and their time is not the step's.
    this.#step.busyMs += active * (1 - this.#load)
    this.#step.waitedMs += idle
    return result
  }

  /**
   * Pauses after a step, and lets other events run in any case. The pause grows with the step's work and with the load of the process. It
   * lasts at least as long as the step has waited for the disk, so that a slow disk has time for calls too.
   *
   * @param tookMs how long the step has blocked calls, apart from {@link onDisk}
   * @param factorMax how many times as long as the work the pause may be, unless the database lags
   */
  async rest(tookMs = 0, factorMax = restFactor): Promise<void> {
    const begunMs = performance.now()
    const { busyMs, waitedMs } = this.#step
    this.#step = { busyMs: 0, waitedMs: 0 }
    const workMs = tookMs + busyMs
    const share = shareAt(this.#load)
    // In a busy process, a step waits for its turn several times. The longest pause is shorter by that time.
    const queuedMs = Math.max(0, begunMs - this.#restedMs - workMs)
    const pauseMs = Math.min(workMs * (1 / share - 1), workMs * factorMax - queuedMs)
    if (this.#isCalled(begunMs)) this.#owedMs += Math.max(pauseMs, waitedMs)
    await (this.#owedMs < 1 ? nextTurn() : this.#pause())
    const latestMs = begunMs + (workMs + waitedMs) * laggingFactor
    while (this.#isLagging() && performance.now() < latestMs) await this.#wait(lookAgainMs)
    this.#restedMs = performance.now()
  }

  #isCalled(nowMs: number): boolean {
    const calls = this.#init.calls?.()
    if (calls === undefined || calls !== this.#calls) this.#calledMs = nowMs
    this.#calls = calls
    return nowMs - this.#calledMs < quietMs
  }

  #isLagging(): boolean {
    const { signal, isLagging } = this.#init
    return signal?.aborted !== true && isLagging?.() === true
  }

  #wait(ms: number): Promise<void> {
    // The timer rejects only if the signal aborts.
    return wait(ms, undefined, { signal: this.#init.signal }).catch(() => nextTurn())
  }

  async #pause(): Promise<void> {
    const before = performance.eventLoopUtilization()
    await this.#wait(this.#owedMs)
    const { idle, active, utilization } = performance.eventLoopUtilization(before)
    // A pause that was much too long earns no credit, because steps without pauses would follow.
    this.#owedMs = Math.max(-1, this.#owedMs - idle - active)
    this.#load += (Math.min(utilization, loadMax) - this.#load) * Math.min(1, (idle + active) / loadSpanMs)
  }
}
