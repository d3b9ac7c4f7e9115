import {
  type FailedCall,
  isIntroducedPhase,
  isIntroducingOrAwaitingUpgrade,
  isSwitchingPhase,
  type Reason
} from '@instar/formats'
import { crashesToFailTrial, evaluateHealth } from '../health/evaluate-health.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { resolveTrialHealthPolicy } from '../state/policy.js'
import { setPhase, type StepContext } from '../state/step-context.js'
import { servingMs } from './serving-clock.js'

// Monitors the simulation object of a new version, from its loading until the upgrade. The health rules are the same as in the trial. If
// the version fails, the host unloads it.

/** Evaluates the health of each version whose simulation object is loaded, and marks the unhealthy ones as failed. */
export function evaluateLoadedSimulations(context: StepContext): void {
  for (const progress of context.state.versions.values())
    if (isIntroducingOrAwaitingUpgrade(progress.phase)) evaluateSimulation(context, progress)
}

function evaluateSimulation(context: StepContext, { version, probation }: VersionProgress): void {
  const cause = evaluateHealth(probation, resolveTrialHealthPolicy(context.state, version))
  if (cause !== undefined) failIntroduction(context, version, cause)
}

export function failIntroduction(context: StepContext, version: number, cause: Reason): void {
  setPhase(context, version, 'introduceFailed', { cause })
}

/**
 * Counts a crash against a new version that is served by a simulation object, and restarts the version's probation period.
 *
 * @param isDropped whether the host must unload the simulation object for now, because it would otherwise make calls to the running version
 *   fail (P2)
 */
export function handleSimulationCrash(
  context: StepContext,
  version: number,
  { cause, by }: { readonly cause: Reason; readonly by?: FailedCall },
  isDropped: boolean
): void {
  const progress = context.state.versions.get(version)
  // A host can report the same failure more than once.
  if (progress === undefined || isSimulationUnloaded(progress)) return
  if (progress.phase !== 'introducing' && !isIntroducedPhase(progress.phase)) return
  const switching = isSwitchingPhase(progress.phase) ? context.state.host.switching : undefined
  if (switching?.hasCountedSimulation === true) return
  if (switching !== undefined) switching.hasCountedSimulation = true
  const { probation } = progress
  probation.crashes++
  probation.lastCrash = { cause, call: by }
  // The version's own switch goes on. Its trial inherits the crash, and so does its probation if the switch fails.
  if (isSwitchingPhase(progress.phase)) return
  progress.stableSinceMs = servingMs(context.state, context.now)
  evaluateSimulation(context, progress)
  if (!isIntroducingOrAwaitingUpgrade(progress.phase)) return
  // The version has not failed despite these crashes, for example because of `--health off`. Unload the simulation object anyway, so that
  // it stops disturbing the running version.
  if (probation.crashes >= crashesToFailTrial) progress.leftOut = 'untilUpgrade'
  else if (isDropped) progress.leftOut = 'briefly'
}

/**
 * Reloads a simulation object that was unloaded after its first failure. The host rebuilds the simulation object's state, because that
 * state has missed the calls in between.
 */
export function maybeReloadSimulation(context: StepContext, progress: VersionProgress): void {
  const { version, phase } = progress
  if (isSwitchingPhase(phase)) return
  if (!isIntroducingOrAwaitingUpgrade(phase)) progress.leftOut = undefined
  // Wait until the host has run without the simulation object. Only then does the host drop the simulation object's stale state.
  const { goal, switching } = context.state.host
  if (progress.leftOut !== 'briefly' || switching !== undefined || (goal?.high ?? 0) >= version) return
  progress.leftOut = undefined
  setPhase(context, version, 'introducing')
}

/** Whether the host must run without the simulation object of this version. */
export function isSimulationUnloaded({ leftOut }: VersionProgress): boolean {
  return leftOut !== undefined
}

/** Whether a simulation object that this version needs has failed too often. The peer then serves the version only after the upgrade. */
export function isSimulationDisabled({ running, versions }: Readonly<PeerState>, version: number): boolean {
  const below = [...versions.values()].filter(each => each.version > running && each.version <= version)
  return below.some(({ leftOut }) => leftOut === 'untilUpgrade')
}
