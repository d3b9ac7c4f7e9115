import { CallError, type StateMeta } from '@instar/core'
import type { Lane } from '../state/lane.js'
import { hashOfSend, withoutSent, type Send } from '../outbox/send.js'
import { Layer } from '../state/layer.js'
import type { Store } from '../state/store.js'
import { TimerTable } from './timer-table.js'
import { afterClockJumpedBack, afterRun, beforeAttempt, type Timer } from './timer.js'

// A timer runs in two steps:
// 1. The peer asks the host for due timers. The host stores a retry time for each of them.
// 2. The peer calls each timer's command as the timer's `caller`, and passes the timer's name in place of the arguments.
//
// The timer is removed atomically with the command's effects. So the command takes effect once, and any failure leads to a retry.

/** Describes a timer without its arguments. */
export type TimerInfo = Pick<Timer, 'name' | 'revision' | 'method' | 'caller' | 'nextMs' | 'everyMs' | 'attempts'>

/** The timers to run now. */
export interface DueTimers {
  readonly due: readonly TimerInfo[]
  /** When the peer should next ask for due timers, in milliseconds since 1970. Infinity if there are no timers. */
  readonly nextMs: number
}

/** Selects one timer by its name, or all timers of a contract version. */
export type TimerSelection = { readonly name: string } | { readonly revision: number }

/** What a peer can do with the timers of its object. */
export interface TimerControl {
  /** The number of all timers. */
  readonly count: number
  /**
   * Returns a batch of due timers for the given contract versions, earliest first. A returned timer becomes due again after a delay, unless
   * the peer runs it.
   */
  takeDue(revisions: readonly number[]): Promise<DueTimers>
  /** Returns the next timers, at most `countMax`. */
  list(countMax: number): Promise<readonly TimerInfo[]>
  /** Removes the selected timers and returns how many were removed. */
  clear(selection: TimerSelection): Promise<number>
}

interface TimersInit {
  /** The id of this peer. */
  readonly peer?: string | undefined
  readonly store: Store
  readonly lane: Lane
  readonly meta: () => StateMeta
  readonly now: () => number
  readonly onTimers?: (revisions: readonly number[]) => void
}

const dueAtOnce = 32
/** Backward clock jumps smaller than this are not corrected. They merely delay timers by the size of the jump. */
const clockToleranceMs = 60_000

/** The timers of one object. Every change happens in a command, or while no command runs. */
export class Timers implements TimerControl {
  readonly #init: TimersInit
  readonly #table: TimerTable
  /** The latest time at which the peer will next ask for due timers. */
  #nextMs = Infinity
  #reported: readonly number[] = []

  constructor(init: TimersInit) {
    this.#init = init
    this.#table = new TimerTable(init.store, init.meta)
  }

  get count(): number {
    return Object.values(this.#table.summary().counts).reduce((sum, each) => sum + each, 0)
  }

  /** Tells the peer which contract versions have timers. */
  start(): void {
    this.#report(this.#revisions())
  }

  /** Adds the change of a timer to the batch of a command. */
  put(layer: Layer, name: string, timer: Timer | undefined): void {
    this.#table.put(layer, name, timer)
    if (timer === undefined || (timer.nextMs >= this.#nextMs && this.#reported.includes(timer.revision))) return
    this.#nextMs = Math.min(this.#nextMs, timer.nextMs)
    this.#report([...new Set([...this.#reported, timer.revision])])
  }

  /** Looks up a timer that `takeDue` handed out. @throws CallError Failed if a command has since replaced or cleared the timer */
  taken(name: string): Timer {
    const timer = this.#table.get(name)
    if (timer === undefined || timer.attempts === 0) throw timerGone()
    return timer
  }

  /** Returns whether the stored timer is unchanged since `taken` returned it. */
  isUnchanged({ name, attempts, nextMs }: Timer): boolean {
    const stored = this.#table.get(name)
    return stored?.attempts === attempts && stored.nextMs === nextMs
  }

  /** Records in a command's batch that the timer has run. */
  finish(layer: Layer, timer: Timer): void {
    this.put(layer, timer.name, afterRun(timer, this.#init.now()))
  }

  /**
   * Returns the calls that a timer's command may send. A rollback to a copy makes a timer run again, but cannot take its calls back. So the
   * second run leaves out each call that the first run has sent to another peer. Call this after `finish`.
   */
  withoutRepeatedCalls(layer: Layer, timer: Timer, queued: readonly Send[]): readonly Send[] {
    const sends = withoutSent(queued, timer.sent)
    // The rollback does undo a call to this peer itself, whether or not it has been delivered.
    const toOthers = sends.filter(({ peer }) => peer !== this.#init.peer)
    if (toOthers.length > 0) this.#table.markSent(layer, timer, toOthers.map(hashOfSend))
    return sends
  }

  async takeDue(revisions: readonly number[]): Promise<DueTimers> {
    return this.#change(async layer => {
      const nowMs = this.#init.now()
      if (this.#table.summary().clockMs > nowMs + clockToleranceMs) {
        await this.#followClockBack(layer, nowMs)
        return { due: [], nextMs: nowMs }
      }
      const next = await this.#first(
        this.#revisions().filter(each => revisions.includes(each)),
        dueAtOnce
      )
      const due = next.filter(each => each.nextMs <= nowMs).map(each => beforeAttempt(each, nowMs))
      for (const timer of due) this.#table.put(layer, timer.name, timer)
      this.#nextMs = next[0]?.nextMs ?? Infinity
      return { due: due.map(toInfo), nextMs: this.#nextMs }
    })
  }

  async list(countMax: number): Promise<readonly TimerInfo[]> {
    return (await this.#first(this.#revisions(), countMax)).map(toInfo)
  }

  clear(selection: TimerSelection): Promise<number> {
    return this.#change(async layer => {
      let count = 0
      for await (const timer of 'name' in selection
        ? [this.#table.get(selection.name)]
        : this.#table.queue(selection.revision)) {
        if (timer === undefined) continue
        this.#table.put(layer, timer.name, undefined)
        count++
      }
      return count
    })
  }

  /** Reschedules timers after the clock is set back. Otherwise a clock that was briefly a year ahead would stop recurring timers for a year. */
  async #followClockBack(layer: Layer, nowMs: number): Promise<void> {
    for (const revision of this.#revisions())
      for await (const timer of this.#table.queue(revision))
        if (timer.writtenMs > nowMs) this.#table.put(layer, timer.name, afterClockJumpedBack(timer, nowMs))
    this.#table.putSummary(layer, { ...this.#table.summary(layer), clockMs: nowMs })
  }

  async #first(revisions: readonly number[], countMax: number): Promise<Timer[]> {
    const found: Timer[] = []
    for (const revision of revisions) {
      const enough = found.length + countMax
      for await (const timer of this.#table.queue(revision)) if (found.push(timer) === enough) break
    }
    return found.sort((a, b) => a.nextMs - b.nextMs).slice(0, countMax)
  }

  #revisions(): number[] {
    return Object.keys(this.#table.summary().counts).map(Number)
  }

  #change<T>(work: (layer: Layer) => Promise<T>): Promise<T> {
    const { lane, store } = this.#init
    return lane.alone(async () => {
      const layer = new Layer()
      const result = await work(layer)
      await new Promise<void>((resolve, reject) => store.commit(layer, resolve, reject))
      // Report only after all writes are stored, because the peer may stop serving an old version as soon as that version has no timers
      // left.
      if (this.#revisions().join() !== this.#reported.join()) this.#report(this.#revisions())
      return result
    })
  }

  #report(revisions: readonly number[]): void {
    this.#reported = revisions
    this.#init.onTimers?.(revisions)
  }
}

export function timerGone(): CallError {
  return new CallError('Failed', { message: 'the timer was replaced or cleared before its command began' })
}

function toInfo({ name, revision, method, caller, nextMs, everyMs, attempts }: Timer): TimerInfo {
  return { name, revision, method, caller, nextMs, everyMs, attempts }
}
