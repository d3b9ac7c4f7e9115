import type { Now } from '../lifecycle/input.js'
import type { PeerState, VersionProgress } from '../lifecycle/state.js'
import { type GateName, type GateState } from './gate.js'
import { healthGate } from './health-gate.js'
import { limitGate } from './limit-gate.js'
import { scheduleGate } from './schedule-gate.js'
import { trustGate } from './trust-gate.js'

/** Returns the state of the four checks (gates) that must pass before this peer upgrades to a version (§1). `instar why` shows them. */
export function gatesOf(
  state: PeerState,
  progress: VersionProgress,
  now: Now
): ReadonlyArray<{ readonly name: GateName; readonly state: GateState }> {
  return [
    { name: 'trust', state: trustGate(state, progress.version, now) },
    { name: 'health', state: healthGate(state, progress.version, now) },
    { name: 'limit', state: limitGate(state, progress.version) },
    { name: 'schedule', state: scheduleGate(state, progress, now) }
  ]
}

/** Returns the first closed gate, or undefined if the upgrade can begin. */
export function firstClosed(
  state: PeerState,
  progress: VersionProgress,
  now: Now
): Extract<GateState, { open: false }> | undefined {
  for (const gate of gatesOf(state, progress, now)) if (!gate.state.open) return gate.state
  return undefined
}
