import type { PeerState } from '../state/state.js'
import { open, type GateState } from '../state/gate.js'

/**
 * Always open for now. Once implemented, this gate will limit how many members of a group are down at the same time (R17). Until then, the
 * `rolling` schedule spreads out upgrades, but without a guarantee.
 *
 * Rollbacks bypass this gate, because a peer must always be able to leave a failing version (P1). They cannot exceed the limit, because a
 * peer on trial is already counted as down (§3).
 */
export function limitGate(_state: PeerState, _version: number): GateState {
  return open
}
