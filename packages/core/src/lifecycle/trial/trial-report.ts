import { upgradeAt } from '../../version-log/version-log.js'
import { allowedShare, type CallerFigures } from './error-rate.js'
import type { TrialWatch } from './health.js'
import type { PeerState } from '../state.js'
import { trialPolicy } from './trial-policy.js'
import { defined } from '../../defined.js'

/** Describes a trial to people (R18). */
export interface TrialReport {
  /** The number of recent calls that the object answered. `errors` counts the unexpected errors among them. */
  readonly calls: number
  readonly errors: number
  readonly callers: number
  readonly failingCallers: number
  readonly worst: readonly CallerFigures[]
  /** The number of successful calls. A commit waits until this number reaches `answeredMin`, or until `idleLeftMs` has passed. */
  readonly answered: number
  readonly answeredMin: number
  /** The results of calls before the upgrade. Absent until the first report on the trial's calls. */
  readonly before?: { readonly calls: number; readonly callers: number; readonly errorPercent: number }
  /**
   * How often the object crashed its host. `byCallers` is the number of callers whose calls led to a crash. `otherwise` counts the crashes
   * without a known caller.
   */
  readonly crashes: { readonly byCallers: number; readonly otherwise: number }
  readonly probes?: { readonly method: string; readonly answered: number; readonly missedInARow: number }
  /**
   * The time until the version has been stable for long enough. `timeoutLeftMs` is the time until the trial times out. `idleLeftMs` is the
   * time until the version is committed even without calls.
   */
  readonly stableLeftMs: number
  readonly timeoutLeftMs?: number
  readonly idleLeftMs?: number
  /** Sentences without a full stop that explain what is not judged, and why. */
  readonly remarks: readonly string[]
  /** Why the trial failed. Present only while the peer keeps running the failed version. */
  readonly failure?: string
}

const worstMax = 3

/** Returns the report on a version, or undefined if it is not on trial. */
export function trialReport(state: Readonly<PeerState>, version: number, nowMonoMs: number): TrialReport | undefined {
  const progress = state.versions.get(version)
  const trial = progress?.trial
  if (trial === undefined || state.lineage === undefined) return undefined
  const policy = trialPolicy(state, version)
  const { figures, before, probes, crashes, failure } = trial
  const left = (ms: number): number => Math.max(0, ms - nowMonoMs)
  const stableMs = upgradeAt(state.log, state.lineage, version)?.stableMs ?? 0
  const failing = figures?.failing ?? []
  const idleLeftMs = left(trial.begunMonoMs + policy.idleCommitMs)
  return {
    calls: figures?.calls ?? 0,
    errors: figures?.errors ?? 0,
    callers: figures?.callers ?? 0,
    failingCallers: failing.length,
    worst: [...failing].sort((a, b) => b.errors - a.errors || (a.caller < b.caller ? -1 : 1)).slice(0, worstMax),
    answered: trial.answered,
    answeredMin: policy.minCalls,
    ...defined({
      before: before && {
        calls: before.calls,
        callers: before.callers,
        errorPercent: Math.round(before.share * 1000) / 10
      }
    }),
    crashes: { byCallers: crashes.callers.size, otherwise: crashes.own },
    ...defined({
      probes: policy.probe && { method: policy.probe.method, answered: probes.answered, missedInARow: probes.missed }
    }),
    stableLeftMs: left((progress?.watchedMonoMs ?? 0) + stableMs + policy.waitMs),
    ...defined({
      timeoutLeftMs: policy.timeoutMs === 0 ? undefined : left(trial.begunMonoMs + policy.timeoutMs),
      idleLeftMs: trial.answered >= policy.minCalls || idleLeftMs === 0 ? undefined : idleLeftMs
    }),
    remarks: remarksOf(trial, wasUnhealthyBefore(trial, state, version)),
    ...defined({ failure })
  }
}

function wasUnhealthyBefore({ before }: TrialWatch, state: Readonly<PeerState>, version: number): boolean {
  const policy = trialPolicy(state, version)
  // The rate of the trusted callers is still checked if only strangers had many errors.
  const groups = [before, before?.trusted].flatMap(each => (each !== undefined && each.calls > 0 ? [each] : []))
  return groups.length > 0 && groups.every(each => allowedShare(each, policy, policy.minCalls) >= 1)
}

function remarksOf(trial: TrialWatch, unhealthyBefore: boolean): readonly string[] {
  const { approved, crashedBefore, strangersCrashedBefore, missedBefore, unreadable } = trial
  if (approved) return ['an operator has approved it, so its health is not checked']
  return [
    ...(unreadable === undefined ? [] : [`it does not roll back by itself: ${unreadable}`]),
    ...(unhealthyBefore
      ? ['its error rate is not checked: about half of the calls or more failed before the switch']
      : []),
    ...(crashedBefore ? ['its crashes are ignored: the host process already kept crashing before the switch'] : []),
    ...(strangersCrashedBefore
      ? ['crashes that untrusted callers may have caused are ignored: the previous version had them too']
      : []),
    ...(missedBefore ? ['its probes are ignored: the previous version missed them too'] : [])
  ]
}
