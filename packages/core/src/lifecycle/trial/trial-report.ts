import { findClassUpgrade, fullTextOf, omitUndefined } from '@instar/formats'
import {
  errorPercentOf,
  wasPreviousVersionInCrashLoop,
  type CallStats,
  type FailedOutgoingCall,
  type TrialMonitor
} from '../../health/evaluate-health.js'
import { servingMs } from '../../hosting/serving-clock.js'
import type { Now } from '../../now.js'
import { isCheckWaivedByOperator, type PeerState } from '../../state/state.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'

/** The state of a trial, as the status shows it to operators (R18). */
export interface TrialReport {
  /** The number of recent calls that the object has handled. `errors` counts the unexpected errors among them. */
  readonly calls: number
  readonly errors: number
  /** The number of successful calls. A commit waits until this number reaches `answeredMin`, or until `idleLeftMs` has passed. */
  readonly answered: number
  readonly answeredMin: number
  /** The results of calls before the upgrade. Absent until the first report on the trial's calls. */
  readonly before?: { readonly calls: number; readonly errorPercent: number }
  /** The recent calls that the version has made. Absent if there are none. */
  readonly outgoing?: CallStats & { readonly lastError?: FailedOutgoingCall }
  readonly crashes: number
  readonly probes?: { readonly method: string; readonly answered: number; readonly missedInARow: number }
  /**
   * The time until the version has been stable for long enough. `timeoutLeftMs` is the time until the trial times out. `idleLeftMs` is the
   * time until the version is committed even without calls. These times pass only while the peer can serve.
   */
  readonly stableLeftMs: number
  readonly timeoutLeftMs?: number
  readonly idleLeftMs?: number
  /** Sentences that explain which health signals the trial ignores, and why. They have no full stop. */
  readonly remarks: readonly string[]
  /** Why the trial failed. Present only while the peer keeps running the failed version. */
  readonly failure?: string
}

/** Returns the report on a version, or undefined if it is not on trial. */
export function buildTrialReport(state: Readonly<PeerState>, version: number, now: Now): TrialReport | undefined {
  const progress = state.versions.get(version)
  const trial = progress?.trial
  if (trial === undefined || state.lineage === undefined) return undefined
  const policy = resolveTrialHealthPolicy(state, version)
  const { figures, before, probes, crashes, failure } = trial
  const left = (ms: number): number => Math.max(0, ms - servingMs(state, now))
  const stableMs = findClassUpgrade(state.log, state.lineage, version)?.stableMs ?? 0
  const idleLeftMs = left(trial.begunMs + policy.idleCommitMs)
  return {
    calls: figures?.calls ?? 0,
    errors: figures?.errors ?? 0,
    answered: trial.answered,
    answeredMin: policy.minCalls,
    ...omitUndefined({ before: before && { calls: before.calls, errorPercent: errorPercentOf(before) } }),
    ...buildOutgoingField(trial),
    crashes,
    ...omitUndefined({
      probes: policy.probe && { method: policy.probe.method, answered: probes.answered, missedInARow: probes.missed }
    }),
    stableLeftMs: left((progress?.stableSinceMs ?? 0) + stableMs + policy.waitMs),
    ...omitUndefined({
      timeoutLeftMs: policy.timeoutMs === 0 ? undefined : left(trial.begunMs + policy.timeoutMs),
      idleLeftMs: trial.answered >= policy.minCalls || idleLeftMs === 0 ? undefined : idleLeftMs
    }),
    remarks: policy.off
      ? ['its authors have turned off the health checks']
      : listRemarks(trial, isCheckWaivedByOperator(progress, 'health')),
    ...omitUndefined({ failure: fullTextOf(failure) })
  }
}

function buildOutgoingField({ outgoing: { figures, lastError } }: TrialMonitor): Pick<TrialReport, 'outgoing'> {
  return figures === undefined || figures.calls === 0
    ? {}
    : { outgoing: { ...figures, ...omitUndefined({ lastError }) } }
}

function listRemarks(trial: TrialMonitor, isKept: boolean): readonly string[] {
  const { missedBefore, unreadable } = trial
  if (isKept) return ['an operator has approved it, so its health is not checked']
  return [
    ...(unreadable === undefined ? [] : [`it does not roll back by itself: ${fullTextOf(unreadable)}`]),
    ...(wasPreviousVersionInCrashLoop(trial)
      ? ['its crashes are ignored: the previous version kept crashing too']
      : []),
    ...(missedBefore ? ['its probes are ignored: the previous version missed them too'] : [])
  ]
}
