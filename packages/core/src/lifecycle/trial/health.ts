import { originalCaller } from '../../call/timer-caller.js'
import { durationWords } from '../../descriptor/duration-words.js'
import type { HealthPolicy } from '../../descriptor/health.js'
import { errorCause, isSuspect, oftenFailing, ofTrusted, type Before, type CallFigures } from './error-rate.js'

// Decides whether a version on trial is healthy (§15), from the numbers of calls, errors, crashes and probes.
//
// A single caller must never be able to make a peer roll back. So the check ignores one caller when it counts host crashes, and when it
// computes the error rate (`error-rate.ts`).

/** Everything that a peer knows about the current trial. */
export interface TrialWatch {
  /** When the trial began, on the monotonic clock. After a restart, this is the restart time minus the trial's duration so far. */
  begunMonoMs: number
  /** The wall clock time at which the trial began, for display. */
  readonly beganAtMs: number
  /** The monotonic time at which the trial's duration was last written to the journal. */
  writtenMonoMs: number
  /** The call statistics from before the upgrade. The error rate is judged only after this baseline has arrived. */
  before: Before | undefined
  /**
   * Whether the host crashed repeatedly even before the upgrade. If so, the trial ignores crashes. Likewise, the trial ignores missed
   * probes if `missedBefore` is set.
   */
  readonly crashedBefore: boolean
  readonly missedBefore: boolean
  /** Whether strangers may have crashed the host repeatedly before the upgrade. If so, the trial ignores crashes of that kind. */
  readonly strangersCrashedBefore: boolean
  figures: CallFigures | undefined
  /** Whether too many calls have failed at some time of this round. Unlike `figures`, this survives a restart. */
  wasSuspect: boolean
  /** The number of successful calls of all callers since the trial began. */
  answered: number
  /**
   * Counts how often the object crashed its host or failed to serve an older version.
   * - `callers` lists the callers that triggered a failure.
   * - `own` counts the failures without a known caller.
   * - `isOutsideCalls` is true if any failure happened while no call was running.
   * `witnesses` lists those of the callers whose own call certainly caused a failure.
   */
  readonly crashes: {
    own: number
    isOutsideCalls: boolean
    readonly callers: Set<string>
    readonly witnesses: Set<string>
    cause: string | undefined
  }
  /**
   * The number of probes missed in a row, the number of all answered probes, and the last error. `isUncertain` is true if other callers may
   * have caused one of these misses. `areMissesNew` is true if the previous version answered the probe, or lacked its method. It is false
   * after a restart.
   */
  readonly probes: {
    missed: number
    answered: number
    cause: string | undefined
    isUncertain: boolean
    areMissesNew: boolean
  }
  /** Why the trial failed. Used if the peer keeps running the failed version instead of rolling back. */
  failure: string | undefined
  /** Whether there is evidence that the version has caused `failure`. Without evidence, the peer announces the failure as local. */
  isBlamed: boolean
  /** Describes a state entry that the previous version cannot read. While this is set, the peer does not roll back automatically (§8). */
  unreadable: string | undefined
  /** Whether an operator has approved the version, which turns off the trial's health checks. */
  approved: boolean
  /** Increases each time an operator restarts the trial's health check. Results from earlier rounds are ignored. */
  round: number
}

export type Judgement =
  | { readonly is: 'healthy' }
  /** `byOne` is set if the trial is undecided only because of errors that a single caller can have caused. Such a trial does not time out. */
  | { readonly is: 'undecided'; readonly missing: string; readonly byOne?: true }
  | { readonly is: 'unhealthy'; readonly cause: string }

export function createTrialWatch(
  { wallMs, monoMs }: { readonly wallMs: number; readonly monoMs: number },
  before: { readonly crashed?: boolean; readonly missed?: boolean; readonly strangersCrashed?: boolean } = {}
): TrialWatch {
  return {
    begunMonoMs: monoMs,
    beganAtMs: wallMs,
    writtenMonoMs: monoMs,
    before: undefined,
    crashedBefore: before.crashed === true,
    missedBefore: before.missed === true,
    strangersCrashedBefore: before.strangersCrashed === true,
    figures: undefined,
    wasSuspect: false,
    answered: 0,
    crashes: { own: 0, isOutsideCalls: false, callers: new Set(), witnesses: new Set(), cause: undefined },
    probes: { missed: 0, answered: 0, cause: undefined, isUncertain: false, areMissesNew: false },
    failure: undefined,
    isBlamed: false,
    unreadable: undefined,
    approved: false,
    round: 0
  }
}

/** The maximum number of crash-causing callers that a trial records. More would not change its verdict. */
const crashCallersMax = 8

/**
 * Counts a crash. Several crashes by the same caller count as one.
 *
 * @param isUncertain whether the input may come from another caller. The crash then cannot blame the version.
 */
export function countCrash(
  { crashes }: TrialWatch,
  cause: string,
  caller: string | undefined,
  isUncertain = false
): void {
  crashes.cause = cause
  if (caller === undefined) crashes.own++
  else if (crashes.callers.size < crashCallersMax) {
    crashes.callers.add(originalCaller(caller))
    if (!isUncertain) crashes.witnesses.add(originalCaller(caller))
  }
}

export function crashesOf(
  crashes: ReadonlyArray<{ readonly caller: string | undefined }>
): Pick<TrialWatch['crashes'], 'own' | 'callers'> {
  const callers = crashes.flatMap(({ caller }) => (caller === undefined ? [] : [originalCaller(caller)]))
  return { own: crashes.length - callers.length, callers: new Set(callers) }
}

/** Returns the crash count with one caller excluded, so that no single caller can make a version fail. */
export function crashesExceptOneCaller({ own, callers }: Pick<TrialWatch['crashes'], 'own' | 'callers'>): number {
  return own + Math.max(0, callers.size - 1)
}

/** A version is unhealthy after this many crashes. A single crash might be unrelated to the version. */
export const crashesMax = 2

/** Judges the health of a version on trial from the results so far. The calling code checks the trial's minimum duration. */
export function judgeTrial(watch: TrialWatch, policy: HealthPolicy, elapsedMs: number): Judgement {
  if (watch.approved) return { is: 'healthy' }
  const cause = crashCause(watch) ?? probeCause(watch, policy) ?? errorCause(watch, policy)
  if (cause !== undefined) return { is: 'unhealthy', cause }
  const missing = missingProbe(watch, policy) ?? missingCalls(watch, policy, elapsedMs)
  if (missing !== undefined) return { is: 'undecided', missing }
  const alone = unvouched(watch, policy) ?? missingTrustedCalls(watch, policy, elapsedMs)
  return alone === undefined ? { is: 'healthy' } : { is: 'undecided', missing: alone, byOne: true }
}

function crashCause({ crashes, crashedBefore }: TrialWatch): string | undefined {
  const times = crashesExceptOneCaller(crashes)
  return crashedBefore || times < crashesMax
    ? undefined
    : `it crashed its host or broke an older version ${times} times; the last time: ${crashes.cause ?? 'no cause is known'}`
}

function probeCause({ probes, missedBefore }: TrialWatch, { probe }: HealthPolicy): string | undefined {
  if (probe === undefined || missedBefore || probes.missed < probe.missesMax) return undefined
  return `it missed ${probes.missed} probes of ${probe.method} in a row: ${probes.cause ?? 'no cause is known'}`
}

/**
 * Returns a reason to wait if one caller gets many errors and the other callers have made too few calls. The fault could lie with the
 * version or with that caller, so the trial stays undecided.
 */
function unvouched(watch: TrialWatch, policy: HealthPolicy): string | undefined {
  for (const caller of oftenFailing(watch, policy)) {
    const others = (watch.figures?.calls ?? 0) - caller.calls
    if (others < policy.minCalls)
      return `one caller (…${caller.caller.slice(-8)}) has many errors, but other callers made fewer than ${policy.minCalls} calls to compare with: waiting for more, or for \`instar upgrade approve\``
  }
  return undefined
}

function missingProbe({ probes, missedBefore }: TrialWatch, { probe }: HealthPolicy): string | undefined {
  if (probe === undefined || missedBefore) return undefined
  if (probes.missed > 0) return `its last probe of ${probe.method} was missed: ${probes.cause ?? 'no cause is known'}`
  return probes.answered === 0 ? `its first probe of ${probe.method} has not been answered` : undefined
}

function missingCalls(watch: TrialWatch, policy: HealthPolicy, elapsedMs: number): string | undefined {
  // The text omits live call counts, because each change would trigger a new announcement.
  if (isSuspect(watch, policy) || (watch.wasSuspect && (watch.figures?.calls ?? 0) < policy.minCalls))
    return `fewer than ${policy.minCalls} calls so far, and too many of them failed: waiting for more calls or \`instar upgrade approve\``
  if (watch.answered >= policy.minCalls || elapsedMs >= policy.idleCommitMs) return undefined
  return `fewer than ${policy.minCalls} calls have succeeded; it can be committed anyway ${durationWords(policy.idleCommitMs)} after the switch`
}

/**
 * Returns a reason to wait if trusted callers have errors, but too few calls for a verdict. Such callers may call rarely, and one stranger
 * can make them forward a failing call. So the wait ends after `idleCommitMs`.
 */
function missingTrustedCalls(watch: TrialWatch, policy: HealthPolicy, elapsedMs: number): string | undefined {
  if (elapsedMs >= policy.idleCommitMs || !isSuspect(ofTrusted(watch), policy)) return undefined
  return `trusted callers have made too few calls, and too many of them failed; it can be committed anyway ${durationWords(policy.idleCommitMs)} after the switch`
}
