// All durations of a trial are measured on the serving clock (§15): its minimum duration, its wait for calls, and its timeout.

import { wasPreviousVersionInCrashLoop } from '../../health/evaluate-health.js'
import { findOutageWait } from '../../hosting/outage-wait.js'
import { servingMs, wakeAtServingTime } from '../../hosting/serving-clock.js'
import type { Now } from '../../now.js'
import { findRollOutSettings, resolveHealthPolicyForVersionOrUpdate } from '../../state/roll-out-settings.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { wakeAtMonotonicTime, type StepContext } from '../../state/step-context.js'
import type { Wait } from '../../state/wait.js'

/** Reads the clock of a version's trial. */
export function trialClockMs(state: Readonly<PeerState>, progress: VersionProgress, now: Now): number {
  return needsNoService(progress) ? now.monoMs : servingMs(state, now)
}

/** Requests that the rules run again when the trial's clock reaches this time. Does nothing if the time has passed. */
export function wakeAtTrialTime(context: StepContext, progress: VersionProgress, atMs: number): void {
  if (!needsNoService(progress)) wakeAtServingTime(context, atMs)
  else if (atMs > context.now.monoMs) wakeAtMonotonicTime(context, atMs)
}

/** Returns why the trial's clock stands still, or undefined while it runs. */
export function findTrialOutageWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  return needsNoService(progress) ? undefined : findOutageWait(state, now, 'trial')
}

/** Returns how long a version must serve without a fault before its commit. */
export function computeStablePeriodMs(state: PeerState, progress: VersionProgress): number {
  return (
    (findRollOutSettings(state, progress)?.stableMs ?? 0) +
    resolveHealthPolicyForVersionOrUpdate(state, progress).waitMs
  )
}

/** An update of Instar does not wait for a service that did not run before the update either. */
function needsNoService({ isUpdate, trial }: VersionProgress): boolean {
  return isUpdate === true && trial !== undefined && wasPreviousVersionInCrashLoop(trial)
}
