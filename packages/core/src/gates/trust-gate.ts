import type { Now } from '../now.js'
import type { PeerState } from '../state/state.js'
import { findHaltOrFork } from '../state/stop.js'
import { createGateWait, type Wait } from '../state/wait.js'

/**
 * Allows a version if the trust metadata have not expired (R19), the version is not halted, and the version is not forked (§1). A closed
 * gate keeps the peer from loading or installing the version, but does not stop code that is already running (P1).
 */
export function findTrustWait(state: PeerState, version: number, now: Now): Wait | undefined {
  const block = findHaltOrFork(state, version)
  if (block !== undefined) return createGateWait('trust', { code: 'stopped', reason: block.reason })
  if (now.wallMs < state.freshUntilMs) return undefined
  const since =
    state.freshUntilMs === 0
      ? 'no timestamp covers all current documents, or a page of revocations is missing'
      : `the newest timestamp expired at ${new Date(state.freshUntilMs).toISOString()}`
  const reason = `the trust metadata are stale: ${since}; instar status says who has to sign`
  return createGateWait('trust', { code: 'trust', reason })
}
