import { CallError, toTimerCallerName, type StateMeta } from '@instar/formats'
import { encodeValue } from '../codec/codec.js'
import { placeholderPeerId } from '../members.js'
import type { SerialCommandQueue } from '../state/command-queue.js'
import { hashOutboxCall, omitAlreadySentCalls, type OutboxCall } from '../outbox/outbox-call.js'
import { WriteLayer } from '../state/write-layer.js'
import type { StateStore } from '../state/store.js'
import { TimerTable } from './timer-table.js'
import {
  correctTimerForClockJump,
  isTimerFailingRepeatedly,
  membersChangedTimerName,
  runningRevisionPlaceholder,
  scheduleNextTimerRun,
  scheduleTimerRetry,
  type StoredTimer
} from './timer.js'
import type { HostRuntimeInit } from '../host-types.js'

// A timer runs in two steps:
// 1. The peer asks the host for due timers. The host stores a retry time for each of them.
// 2. The peer calls each timer's command as the timer's `caller`, and passes the timer's name in place of the arguments.
//
// The timer is removed atomically with the command's effects. So the command takes effect once, and any failure leads to a retry. A flow is
// not atomic. Its timer is removed only after the flow has returned, so the flow runs at least once.

/** Describes a timer without its arguments. */
export type TimerInfo = Pick<StoredTimer, 'name' | 'revision' | 'method' | 'caller' | 'nextMs' | 'everyMs' | 'attempts'>

/** The timers to run now. */
export interface DueTimers {
  readonly due: readonly TimerInfo[]
  /** When the peer should next ask for due timers, in milliseconds since 1970. Infinity if there are no timers. */
  readonly nextMs: number
}

/** Selects one timer by its name, or all timers of a contract version. */
export type TimerSelection = { readonly name: string } | { readonly revision: number }

/** The operations with which a peer polls, lists and clears the timers of its object. */
export interface TimerControl {
  /** The number of all timers. */
  readonly count: number
  /** Up to ten timers that keep failing. */
  readonly failing: readonly TimerInfo[]
  /**
   * Returns a batch of due timers for the given contract versions, earliest first. A retry is scheduled for each returned timer, so the
   * timer becomes due again if the peer fails to run it.
   *
   * @param running the names of the timers whose flows are still running. These timers are not returned.
   */
  takeDue(revisions: readonly number[], running?: readonly string[]): Promise<DueTimers>
  /** Returns the timers that are due first, at most `countMax` of them. */
  list(countMax: number): Promise<readonly TimerInfo[]>
  /** Removes the selected timers and returns how many were removed. */
  clear(selection: TimerSelection): Promise<number>
}

interface TimerManagerInit extends Pick<HostRuntimeInit, 'peer' | 'now' | 'onTimers'> {
  readonly store: StateStore
  readonly lane: SerialCommandQueue
  readonly meta: () => StateMeta
}

const dueTimersPerPollMax = 32
/** Backward clock jumps smaller than this are not corrected. They merely delay timers by the size of the jump. */
const clockToleranceMs = 60_000

/** Manages the timers of one object. Timers change only inside a command or between two commands, so changes never overlap. */
export class TimerManager implements TimerControl {
  readonly #init: TimerManagerInit
  readonly table: TimerTable
  /** The time by which the peer will poll for due timers again, at the latest. */
  #nextMs = Infinity
  #reported: readonly number[] = []
  /**
   * The method name and the hash of the member list for which the `onMembersChanged` timer was last set. This is a cached copy of
   * `TimerSummary.members`. It is updated immediately, before the new summary is stored.
   */
  #members: string | undefined

  constructor(init: TimerManagerInit) {
    this.#init = init
    this.table = new TimerTable(init.store, init.meta)
    this.#members = this.table.summary().members
  }

  get count(): number {
    return Object.values(this.table.summary().counts).reduce((sum, each) => sum + each, 0)
  }

  get failing(): readonly TimerInfo[] {
    const { failing = [] } = this.table.summary()
    return failing
      .map(name => this.table.get(name))
      .filter(isTimerFailingRepeatedly)
      .map(toInfo)
  }

  /** Tells the peer which contract versions have timers. */
  start(): void {
    this.#report(this.#revisions())
  }

  hasRevision(revision: number): boolean {
    return this.#revisions().includes(revision)
  }

  /** Lists the contracts after `revision` that have timers. */
  listRevisionsAfter(revision: number): number[] {
    return this.#revisions().filter(each => each > revision)
  }

  /** Replaces the timers of a contract with converted ones, in small batches between commands. `undefined` leaves a timer as it is. */
  async convert(
    revision: number,
    signal: AbortSignal,
    convert: (timer: StoredTimer) => Promise<StoredTimer | undefined>
  ): Promise<void> {
    const convertBatch = (names: readonly string[]) =>
      this.#change(async layer => {
        for (const name of names) {
          const timer = this.table.get(name)
          const converted = timer?.revision === revision ? await convert(timer) : undefined
          if (converted !== undefined) this.put(layer, name, converted)
        }
      })
    const names: string[] = []
    for await (const { name } of this.table.queue(revision)) {
      if (signal.aborted) return
      if (names.push(name) === dueTimersPerPollMax) await convertBatch(names.splice(0))
    }
    await convertBatch(names)
  }

  /** Adds the writes that set or remove a timer to the batch of a command. */
  put(layer: WriteLayer, name: string, timer: StoredTimer | undefined): void {
    this.table.put(layer, name, timer)
    if (timer === undefined || (timer.nextMs >= this.#nextMs && this.#reported.includes(timer.revision))) return
    this.#nextMs = Math.min(this.#nextMs, timer.nextMs)
    this.#report([...new Set([...this.#reported, timer.revision])])
  }

  /**
   * Returns the timer with this name, which `takeDue` has returned earlier.
   * @throws CallError Failed if a command has since replaced or cleared the timer
   */
  requireTakenTimer(name: string): StoredTimer {
    const timer = this.table.get(name)
    if (timer === undefined || timer.attempts === 0) throw createTimerGoneError()
    return timer
  }

  /** Returns whether the stored timer is unchanged since `requireTakenTimer` returned it. */
  isUnchanged({ name, attempts, nextMs }: StoredTimer): boolean {
    const stored = this.table.get(name)
    return stored?.attempts === attempts && stored.nextMs === nextMs
  }

  /** Records in a command's batch that the timer has run. */
  finish(layer: WriteLayer, timer: StoredTimer): void {
    this.put(layer, timer.name, scheduleNextTimerRun(timer, this.#init.now()))
  }

  /**
   * Records the end of a timer's flow, unless the timer was replaced or cleared meanwhile. A flow that has failed waits for its retry, or
   * for its next regular run if that comes first.
   */
  async recordFlowEnd(timer: StoredTimer, how: 'returned' | 'failed'): Promise<void> {
    await this.#tryChange(layer => {
      const nextRunMs = scheduleNextTimerRun(timer, this.#init.now())?.nextMs ?? Infinity
      if (this.isUnchanged(timer) && (how === 'returned' || nextRunMs <= timer.nextMs)) this.finish(layer, timer)
    })
  }

  /**
   * Sets the timer that runs `onMembersChanged`, if the members or the method have changed since that timer was last set. Changes are
   * detected with a hash of the members, which is stored atomically with the timer. So the method also runs for changes that happened while
   * the host was down, and runs again if a rollback has undone its previous run.
   * @param watched the method's name and the hash of the current members, or undefined if the running class has no such method
   */
  syncMembersTimer(watched: { readonly method: string; readonly hash: string } | undefined): void {
    const members = watched && `${watched.method} ${watched.hash}`
    if (members === this.#members) return
    this.#members = members
    void this.#tryChange(layer => {
      const { now, peer = placeholderPeerId } = this.#init
      const nowMs = now()
      const call = {
        name: membersChangedTimerName,
        revision: runningRevisionPlaceholder,
        args: encodeValue([]),
        caller: toTimerCallerName(peer)
      }
      const times = { dueMs: nowMs, nextMs: nowMs, writtenMs: nowMs, everyMs: 0, isDate: false, attempts: 0 }
      this.put(layer, membersChangedTimerName, watched && { ...call, ...times, method: watched.method })
      this.table.putSummary(layer, { ...this.table.summary(layer), members })
    })
  }

  /**
   * Returns the calls that a timer's command may send. If a rollback restores a copy of the state, the timer runs again, but the calls of
   * its first run cannot be undone. So the result omits each call that the first run has already sent to another peer. Call this method
   * after `finish`.
   */
  withoutRepeatedCalls(layer: WriteLayer, timer: StoredTimer, queued: readonly OutboxCall[]): readonly OutboxCall[] {
    const sends = omitAlreadySentCalls(queued, timer.sent)
    // Record only the calls to other peers as sent. A rollback undoes the object's calls to itself, even delivered ones. So if the timer
    // runs again after a rollback, it must send those calls again.
    const toOthers = sends.filter(({ peer }) => peer !== this.#init.peer)
    if (toOthers.length > 0) this.table.markSent(layer, timer, toOthers.map(hashOutboxCall))
    return sends
  }

  async takeDue(revisions: readonly number[], running: readonly string[] = []): Promise<DueTimers> {
    return this.#change(async layer => {
      const nowMs = this.#init.now()
      if (this.table.summary().clockMs > nowMs + clockToleranceMs) {
        await this.#correctForClockJump(layer, nowMs)
        return { due: [], nextMs: nowMs }
      }
      const next = await this.#findEarliest(
        this.#revisions().filter(each => revisions.includes(each)),
        dueTimersPerPollMax,
        running
      )
      const due = next.filter(each => each.nextMs <= nowMs).map(each => scheduleTimerRetry(each, nowMs))
      for (const timer of due) this.table.put(layer, timer.name, timer)
      this.#nextMs = next[0]?.nextMs ?? Infinity
      return { due: due.map(toInfo), nextMs: this.#nextMs }
    })
  }

  async list(countMax: number): Promise<readonly TimerInfo[]> {
    return (await this.#findEarliest(this.#revisions(), countMax)).map(toInfo)
  }

  clear(selection: TimerSelection): Promise<number> {
    return this.#change(async layer => {
      let count = 0
      for await (const timer of 'name' in selection
        ? [this.table.get(selection.name)]
        : this.table.queue(selection.revision)) {
        if (timer === undefined) continue
        this.table.put(layer, timer.name, undefined)
        count++
      }
      return count
    })
  }

  /** Reschedules timers after the clock is set back. Otherwise a clock that was briefly a year ahead would stop recurring timers for a year. */
  async #correctForClockJump(layer: WriteLayer, nowMs: number): Promise<void> {
    for (const revision of this.#revisions())
      for await (const timer of this.table.queue(revision))
        if (timer.writtenMs > nowMs) this.table.put(layer, timer.name, correctTimerForClockJump(timer, nowMs))
    this.table.putSummary(layer, { ...this.table.summary(layer), clockMs: nowMs })
  }

  async #findEarliest(
    revisions: readonly number[],
    countMax: number,
    skipped: readonly string[] = []
  ): Promise<StoredTimer[]> {
    const found: StoredTimer[] = []
    for (const revision of revisions) {
      const enough = found.length + countMax
      for await (const timer of this.table.queue(revision))
        if (!skipped.includes(timer.name) && found.push(timer) === enough) break
    }
    return found.sort((a, b) => a.nextMs - b.nextMs).slice(0, countMax)
  }

  #revisions(): number[] {
    return Object.keys(this.table.summary().counts).map(Number)
  }

  /** Like `#change`, but ignores a failed write. The store reports the failure, and the next host process repeats the change. */
  #tryChange(work: (layer: WriteLayer) => void): Promise<void> {
    return this.#change(work).catch(() => undefined)
  }

  #change<T>(work: (layer: WriteLayer) => T | Promise<T>): Promise<T> {
    const { lane, store } = this.#init
    return lane.runExclusive(async () => {
      const layer = new WriteLayer()
      const result = await work(layer)
      await new Promise<void>((resolve, reject) => store.commit(layer, resolve, reject))
      // Wait until the writes are stored before reporting which versions have timers. The peer may stop serving an old version as soon as
      // that version is reported to have no timers.
      if (this.#revisions().join() !== this.#reported.join()) this.#report(this.#revisions())
      return result
    })
  }

  #report(revisions: readonly number[]): void {
    this.#reported = revisions
    this.#init.onTimers?.(revisions)
  }
}

export function createTimerGoneError(): CallError {
  return new CallError('Failed', { message: 'the timer was replaced or cleared before its command began' })
}

function toInfo({ name, revision, method, caller, nextMs, everyMs, attempts }: StoredTimer): TimerInfo {
  return { name, revision, method, caller, nextMs, everyMs, attempts }
}
