import { type Finding, isBlockingFinding, toVersionState } from '@instar/formats'
import { findDowntimeWait, lacksScheduleApproval } from '../gates/schedule-gate.js'
import { findOperatorCommandBlocker } from '../problems/command-blockers.js'
import { findRollOutSettings, isNotYetInstalled } from '../state/roll-out-settings.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { findHaltOrFork, findOperatorRestriction, findSnapshotRevert, needsOperatorConsent } from '../state/stop.js'

/**
 * Whether a version needs the operator's approval, and the peer would accept it now. The version may still wait for something else first,
 * such as its download, so that the operator can approve ahead.
 */
export function waitsForApproval(state: Readonly<PeerState>, progress: VersionProgress): boolean {
  const { version, phase, isUpdate } = progress
  const isPending = toVersionState(phase) === 'waiting' || (phase === 'halted' && !isUpdate)
  if (!isPending || !isNotYetInstalled(state, progress) || findHaltOrFork(state, version, state.halted.get(version)))
    return false
  if ((findOperatorRestriction(state, version)?.scope ?? 'unapproved') !== 'unapproved') return false
  if (findOperatorCommandBlocker(state, 'approve', version) !== undefined) return false
  const revert = findSnapshotRevert(state, version)
  if (revert !== undefined) return !revert.isApproved && revert.hasSnapshot !== false
  const schedule = findRollOutSettings(state, progress)?.schedule
  return (
    needsOperatorConsent(state, version) ||
    listOpenLosses(progress).length > 0 ||
    (schedule !== undefined && lacksScheduleApproval(state, progress, schedule)) ||
    findDowntimeWait(state, progress) !== undefined
  )
}

/** Lists the losses of data that a version's rehearsal has counted, and that still need an approval. */
export function listOpenLosses(progress: VersionProgress | undefined): Finding[] {
  return progress?.rehearsal.passed?.count?.findings.filter(isBlockingFinding) ?? []
}
