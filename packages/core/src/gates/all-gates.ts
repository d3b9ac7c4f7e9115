import type { Now } from '../now.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import type { Wait } from '../state/wait.js'
import { findHealthWait } from './health-gate.js'
import { findScheduleWait } from './schedule-gate.js'
import { findTrustWait } from './trust-gate.js'

/** Returns the first closed gate that keeps this peer from running any code of a version (P1). */
export function findCodeGateWait(state: PeerState, version: number, now: Now): Wait | undefined {
  return findTrustWait(state, version, now) ?? findHealthWait(state, version, now)
}

/**
 * Returns the first closed gate that keeps this peer from upgrading to a version (§1). The limit gate is left out, because a peer asks its
 * group for permission to go down only when all other conditions hold.
 */
export function findUpgradeGateWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const { version } = progress
  return (
    findTrustWait(state, version, now) ??
    findHealthWait(state, version, now, progress) ??
    findScheduleWait(state, progress, now)
  )
}
