import { computeBackoffMs } from '@instar/formats'
import { decodeRecordFields, encodeValue } from '../codec/codec.js'
import { decodeEarlierCalls, encodeEarlierCalls, type EarlierCall } from '../codec/earlier-calls.js'

/** A scheduled call to one of the object's own commands or flows. All timestamps are in milliseconds since 1970. */
export interface StoredTimer {
  readonly name: string
  /** The contract version to call, or {@link runningRevisionPlaceholder}. */
  readonly revision: number
  readonly method: string
  readonly args: Uint8Array
  /** The caller name with which the timer's command runs. It is `timer of X` if the caller X has set the timer; see `toTimerCallerName`. */
  readonly caller: string
  readonly dueMs: number
  /** The period of a recurring timer, or 0. */
  readonly everyMs: number
  /** True if the author gave `dueMs` as a date and not as a delay. */
  readonly isDate: boolean
  /** The number of attempts to run the command since it became due. */
  readonly attempts: number
  /** The moment of the next attempt. */
  readonly nextMs: number
  /** The system time when this record was written. Used to correct the timer if the clock is set back. */
  readonly writtenMs: number
  /**
   * The hashes of the calls that this timer has queued in an earlier run. If a rollback undoes that run, the timer runs again and skips
   * these calls.
   */
  readonly sent?: readonly string[]
  /** The forms that the call had before its conversions. */
  readonly earlier?: readonly EarlierCall[]
}

/** A special value for a timer's `revision`: the timer calls whichever version the peer is running. */
export const runningRevisionPlaceholder = 0

/** The name of the timer that runs the class's method `onMembersChanged`. Authors cannot set or clear it. */
export const membersChangedTimerName = 'onMembersChanged'

/** Limits for the methods that timers run. */
export const timerLimits = {
  /** The timeout for a timer's command, and for each call and step of a timer's flow. */
  callMsMax: 10_000,
  /** The timeout for one run of a timer's flow. */
  flowMsMax: 600_000,
  /** The maximum number of flows that timers run at the same time. Further timers wait. */
  timerFlowsMax: 100
} as const

const retryBackoff = { retryMinMs: 1000, retryMaxMs: 600_000 }

/**
 * Whether at least five attempts in a row have failed. With backoff, five attempts take about half a minute. The comparison is `> 5`,
 * because `attempts` includes the latest attempt, which may still be running.
 */
export function isTimerFailingRepeatedly(timer: StoredTimer | undefined): timer is StoredTimer {
  return timer !== undefined && timer.attempts > 5
}

/**
 * Returns the timer with its next retry scheduled. The caller stores the result before each attempt, so that the timer is retried even
 * after a crash.
 */
export function scheduleTimerRetry(timer: StoredTimer, nowMs: number): StoredTimer {
  const attempts = timer.attempts + 1
  return { ...timer, attempts, nextMs: nowMs + computeBackoffMs(retryBackoff, attempts), writtenMs: nowMs }
}

/**
 * Returns a timer that makes a converted call. It has no attempts, so a run that the peer has already begun with the old method is refused,
 * and does not get the new arguments.
 */
export function withConvertedCall(
  timer: StoredTimer,
  { method, args }: Pick<StoredTimer, 'method' | 'args'>,
  revision: number,
  earlier: readonly EarlierCall[]
): StoredTimer {
  return { ...timer, method, args, revision, earlier, attempts: 0, nextMs: timer.dueMs }
}

/** Returns the timer after its command has run, or undefined if it does not recur. Missed runs are skipped. */
export function scheduleNextTimerRun(timer: StoredTimer, nowMs: number): StoredTimer | undefined {
  const { everyMs } = timer
  if (everyMs === 0) return undefined
  // Do not schedule the same run again if the clock was set back during the run.
  const writtenMs = Math.max(nowMs, timer.writtenMs)
  const dueMs = timer.dueMs + (Math.floor((writtenMs - timer.dueMs) / everyMs) + 1) * everyMs
  return { ...timer, dueMs, nextMs: dueMs, isDate: false, attempts: 0, writtenMs, sent: [] }
}

/**
 * Corrects a timer after the system clock has been set back. A timer that was set with a delay starts that delay again from now. A
 * recurring timer's due time moves back by a whole number of intervals.
 */
export function correctTimerForClockJump(timer: StoredTimer, nowMs: number): StoredTimer {
  const { everyMs, isDate, attempts } = timer
  const aheadMs = isDate ? 0 : timer.writtenMs - nowMs
  const dueMs = timer.dueMs - (everyMs === 0 ? aheadMs : aheadMs - (aheadMs % everyMs))
  return { ...timer, dueMs, nextMs: attempts > 0 && !isDate ? nowMs : dueMs, writtenMs: nowMs }
}

const format = 1

export function encodeTimer(timer: StoredTimer): Buffer {
  const { name, revision, method, args, dueMs, everyMs, isDate, attempts, nextMs, writtenMs, caller } = timer
  const fields = [format, name, revision, method, args, dueMs, everyMs, isDate, attempts, nextMs, writtenMs, caller]
  const { sent = [], earlier = [] } = timer
  // Instar 0.5.0 ignores the last field.
  if (earlier.length > 0) return Buffer.from(encodeValue([...fields, sent, encodeEarlierCalls(earlier)]))
  return Buffer.from(encodeValue(sent.length === 0 ? fields : [...fields, sent]))
}

/** Decodes a stored timer. Returns `undefined` if this release of Instar cannot read the record. */
export function decodeTimer(bytes: Uint8Array): StoredTimer | undefined {
  const record = decodeRecordFields(bytes)
  if (record[0] !== format) return undefined
  const [, name, revision, method, args, dueMs, everyMs, isDate, attempts, nextMs, writtenMs, caller, sent] = record
  const isValid =
    [name, method, caller].every(each => typeof each === 'string') &&
    [revision, dueMs, everyMs, attempts, nextMs, writtenMs].every(each => typeof each === 'number') &&
    typeof isDate === 'boolean' &&
    args instanceof Uint8Array
  if (!isValid) return undefined
  const timer = {
    name,
    revision,
    method,
    args,
    dueMs,
    everyMs,
    isDate,
    attempts,
    nextMs,
    writtenMs,
    caller,
    ...(Array.isArray(record[13]) && { earlier: decodeEarlierCalls(record[13]) })
  } as StoredTimer
  return Array.isArray(sent) ? { ...timer, sent: sent.map(String) } : timer
}
