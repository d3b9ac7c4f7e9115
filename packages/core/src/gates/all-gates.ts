import type { Now } from '../now.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { type ClosedGate, type GateName, type GateState } from '../state/gate.js'
import { healthGate } from './health-gate.js'
import { limitGate, updateLimitGate } from './limit-gate.js'
import { scheduleGate } from './schedule-gate.js'
import { trustGate } from './trust-gate.js'

/** A gate and its state. */
export interface NamedGate {
  readonly name: GateName
  readonly state: GateState
}

/** Returns the gates that must be open before this peer loads the code of a version into its host (P1). */
export function loadingGates(state: PeerState, version: number, now: Now): readonly NamedGate[] {
  return [
    { name: 'trust', state: trustGate(state, version, now) },
    { name: 'health', state: healthGate(state, version, now) }
  ]
}

/** Returns the state of the four checks (gates) that must pass before this peer upgrades to a version (§1). `instar why` shows them. */
export function gatesOf(state: PeerState, progress: VersionProgress, now: Now): readonly NamedGate[] {
  return [
    { name: 'trust', state: trustGate(state, progress.version, now) },
    { name: 'health', state: healthGate(state, progress.version, now, progress) },
    { name: 'limit', state: progress.isUpdate ? updateLimitGate(state, now) : limitGate(state, progress.version, now) },
    { name: 'schedule', state: scheduleGate(state, progress, now) }
  ]
}

/**
 * Returns the first closed gate, if there is one. The limit gate comes last, because a peer requests permission to go down (a slot) only
 * when all other gates are open.
 */
export function firstClosed(state: PeerState, progress: VersionProgress, now: Now): ClosedGate | undefined {
  const closed = gatesOf(state, progress, now).flatMap(gate => (gate.state.open ? [] : gate.state))
  return closed.find(({ gate }) => gate !== 'limit') ?? closed[0]
}
