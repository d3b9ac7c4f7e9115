// A large roster takes seconds to load. No lifecycle rule runs during that time, because a gate could decide wrongly from an incomplete
// roster (§11). The peer can still start its service early, exactly as it ran before, because that needs no decision.

import { type HostPlan, isSwitchingPhase } from '@instar/formats'
import { buildHostPlan, computeHostGoal, listPlanBundles } from '../hosting/goal.js'
import { findHistoryConflict } from '../state/history.js'
import type { PeerState } from '../state/state.js'
import { findReasonToStopVersion } from '../state/stop.js'
import type { StepContext } from '../state/step-context.js'
import { reconcileHost } from './upgrade/switch-host.js'

/**
 * Returns the host plan with which the service can start while the list of known peers is still loading. Returns undefined if the start
 * must wait for a decision of the lifecycle rules.
 */
export function findEarlyStartPlan(state: Readonly<PeerState>): HostPlan | undefined {
  const { host, versions, running } = state
  if (!host.began || state.damage !== undefined || findHistoryConflict(state) !== undefined) return undefined
  if ([...versions.values()].some(({ phase }) => phase === 'trial' || isSwitchingPhase(phase))) return undefined
  const goal = computeHostGoal(state)
  if (goal === undefined) return undefined
  for (let version = running + 1; version <= goal.high; version++) {
    const phase = versions.get(version)?.phase
    // In these two cases, the lifecycle rules must decide before the host starts (P1). A version that is being loaded must pass the health
    // gate. And a version may have been halted while the peer was stopped.
    if (phase === 'introducing' || (phase !== 'superseded' && findReasonToStopVersion(state, version) !== undefined))
      return undefined
  }
  const plan = buildHostPlan(state, goal, host.lastPlan + 1)
  return listPlanBundles(plan).every(bundle => state.bundles.get(bundle)?.status === 'ready') ? plan : undefined
}

/** Starts the service with the plan of {@link findEarlyStartPlan}, if there is one. A failed start is retried when the rules run. */
export function maybeStartServiceEarly(context: StepContext): void {
  if (findEarlyStartPlan(context.state) !== undefined) reconcileHost(context)
}

/**
 * Marks the roster as loaded, which lets the lifecycle rules run. The peer connects to other peers only now, so the timeouts for waiting on
 * other peers also start now.
 */
export function markRosterLoaded({ state, now }: StepContext): void {
  state.isLoadingRoster = false
  state.startedMonoMs = now.monoMs
  if (state.host.lastPlan === 0) state.host.startingMonoMs = now.monoMs
}
