import { crashesMax, judgeHealth, type FailedCall } from '../health/judge.js'
import { isInHost, isSwitching } from '../phase.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { trialPolicy } from '../state/policy.js'
import { setPhase, type Turn } from '../state/turn.js'
import type { Reason } from '../reason.js'

// Monitors the simulation object of a new version, from its loading until the upgrade. The health rules are the same as in the trial. If
// the version fails, the host unloads it.

/** Evaluates the health of each version whose simulation object is loaded, and marks the unhealthy ones as failed. */
export function judgeSimulations(turn: Turn): void {
  for (const progress of turn.state.versions.values()) if (isInHost(progress.phase)) judgeSimulation(turn, progress)
}

function judgeSimulation(turn: Turn, { version, probation }: VersionProgress): void {
  const cause = judgeHealth(probation, trialPolicy(turn.state, version))
  if (cause !== undefined) failIntroduction(turn, version, cause)
}

export function failIntroduction(turn: Turn, version: number, cause: Reason): void {
  setPhase(turn, version, 'introduceFailed', { cause, reason: cause })
}

/**
 * Counts a crash against a version that a simulation object serves, and starts its probation period again.
 *
 * @param isDropped whether the host must continue without the simulation object, so that a call to the running version gets its response
 *   (P2)
 */
export function simulationCrashed(
  turn: Turn,
  version: number,
  { cause, by }: { readonly cause: Reason; readonly by?: FailedCall },
  isDropped: boolean
): void {
  const progress = turn.state.versions.get(version)
  // A host can report the same failure more than once.
  if (progress === undefined || !isInHost(progress.phase) || isLeftOut(progress)) return
  const { probation } = progress
  probation.crashes++
  probation.lastCrash = { cause, call: by }
  progress.watchedMonoMs = turn.now.monoMs
  judgeSimulation(turn, progress)
  if (!isInHost(progress.phase)) return
  // The health evaluation has ignored these crashes, for example because of `--health off`. Unload the simulation object anyway, so that it
  // stops disturbing the running version.
  if (probation.crashes >= crashesMax) progress.leftOut = 'untilUpgrade'
  else if (isDropped) progress.leftOut = 'briefly'
}

/** Loads a simulation object again after its first failure. Its state is rebuilt, because it has missed calls. */
export function maybeServeAgain(turn: Turn, progress: VersionProgress): void {
  const { version, phase } = progress
  if (isSwitching(phase)) return
  if (!isInHost(phase)) progress.leftOut = undefined
  // The host must first run without the simulation object, so that it drops the stale state.
  const { goal, switching } = turn.state.host
  if (progress.leftOut !== 'briefly' || switching !== undefined || (goal?.high ?? 0) >= version) return
  progress.leftOut = undefined
  setPhase(turn, version, 'introducing')
}

/** Whether the host must run without the simulation object of this version. */
export function isLeftOut({ leftOut }: VersionProgress): boolean {
  return leftOut !== undefined
}

/** Whether a simulation object that this version needs has failed too often. The peer then serves the version only after the upgrade. */
export function isLeftOutPermanently({ running, versions }: Readonly<PeerState>, version: number): boolean {
  const below = [...versions.values()].filter(each => each.version > running && each.version <= version)
  return below.some(({ leftOut }) => leftOut === 'untilUpgrade')
}
