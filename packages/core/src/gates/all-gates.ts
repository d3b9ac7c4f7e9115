import type { Now } from '../now.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { type ClosedGate, type GateName, type GateState } from '../state/gate.js'
import { evaluateHealthGate } from './health-gate.js'
import { evaluateGroupLimitGate, evaluateGroupLimitGateForInstarUpdate } from './limit-gate.js'
import { evaluateScheduleGate } from './schedule-gate.js'
import { evaluateTrustGate } from './trust-gate.js'

/** A gate and its state. */
export interface NamedGate {
  readonly name: GateName
  readonly state: GateState
}

/** Returns the gates that must be open before this peer loads the code of a version into its host (P1). */
export function evaluateGatesForLoadingCode(state: PeerState, version: number, now: Now): readonly NamedGate[] {
  return [
    { name: 'trust', state: evaluateTrustGate(state, version, now) },
    { name: 'health', state: evaluateHealthGate(state, version, now) }
  ]
}

/** Returns the state of the four checks (gates) that must pass before this peer upgrades to a version (§1). `instar why` shows them. */
export function evaluateUpgradeGates(state: PeerState, progress: VersionProgress, now: Now): readonly NamedGate[] {
  return [
    { name: 'trust', state: evaluateTrustGate(state, progress.version, now) },
    { name: 'health', state: evaluateHealthGate(state, progress.version, now, progress) },
    {
      name: 'limit',
      state: progress.isUpdate
        ? evaluateGroupLimitGateForInstarUpdate(state, now)
        : evaluateGroupLimitGate(state, progress.version, now)
    },
    { name: 'schedule', state: evaluateScheduleGate(state, progress, now) }
  ]
}

/**
 * Returns the first closed gate, if there is one. The limit gate comes last, because a peer asks its group for permission to go down only
 * when all other gates are open.
 */
export function findFirstClosedGate(state: PeerState, progress: VersionProgress, now: Now): ClosedGate | undefined {
  const closed = evaluateUpgradeGates(state, progress, now).flatMap(gate => (gate.state.open ? [] : gate.state))
  return closed.find(({ gate }) => gate !== 'limit') ?? closed[0]
}
