import type { Now } from '../now.js'
import type { PeerState } from '../state/state.js'
import { findHaltOrFork } from '../state/stop.js'
import { createClosedGate, type GateState, openGateState } from '../state/gate.js'

/**
 * Allows a version if the trust metadata have not expired, the version is not halted, and no conflicting version with the same number
 * exists (a fork, §1). A closed gate keeps the peer from loading or installing the version, but does not stop code that is already running
 * (P1).
 */
export function evaluateTrustGate(state: PeerState, version: number, now: Now): GateState {
  const block = findHaltOrFork(state, version)
  if (block !== undefined) return createClosedGate('trust', block.rule, block.reason)
  if (now.wallMs >= state.freshUntilMs) {
    const since =
      state.freshUntilMs === 0
        ? 'no timestamp covers all current documents, or a page of revocations is missing'
        : `the newest timestamp expired at ${new Date(state.freshUntilMs).toISOString()}`
    return createClosedGate(
      'trust',
      'R19',
      `the trust metadata are stale: ${since}; instar status says who has to sign`
    )
  }
  return openGateState
}
