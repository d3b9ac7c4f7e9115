import { findClassUpgrade, isFailurePhase } from '@instar/formats'
import { isSwitchBlockedLocally } from '../gates/schedule-gate.js'
import { findInconclusiveReason, shouldAnnounceRehearsalRegression } from '../hosting/monitored-version.js'
import { findUnrunnableVersion, listRequiredBundles } from '../hosting/programs.js'
import type { Now } from '../now.js'
import { isReadyToUpgrade } from '../problems/problems.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { findReasonNotToLoadCode } from '../state/stop.js'
import { isDownloadStalled } from './introduce/bundles.js'

/**
 * Whether a local cause, such as a full disk or a hold, keeps this peer from upgrading to a version. Other peers then do not wait for this
 * peer. The cause counts even while the version waits for something else first, such as its wave.
 */
export function isUpgradeBlockedLocally(state: PeerState, version: number, now: Now): boolean {
  if (version <= state.running || version > state.log.length) return false
  if ((findUnrunnableVersion(state)?.version ?? Infinity) <= version) return true
  return [...state.versions.values()].some(each => {
    if (each.version <= state.running || each.version > version || each.phase === 'superseded') return false
    if (isFailurePhase(each.phase)) return each.version < version || each.hasFailedEarly
    if (findReasonNotToLoadCode(state, each.version) !== undefined || each.isBuildSlow) return true
    if (hasMachineFailed(state, each, now)) return true
    // Do not report this peer as blocked if its rehearsal has found much worse responses or a loss of data in this version. Other peers do
    // not wait for a blocked peer, but here they should wait, as they do for an inconclusive trial.
    if (findInconclusiveReason(each) !== undefined)
      return !shouldAnnounceRehearsalRegression(state, each) || each.version < version
    // The operator's hold blocks only the switch, so the peer counts as blocked only once it is ready to switch. Before that, a peer on
    // hold still loads and serves the version, and other peers must wait for that.
    return each.version === version && isReadyToUpgrade(each) && isSwitchBlockedLocally(state, each, now)
  })
}

/** Whether the last check of the machine, a download or repeated rehearsals have failed for a version. */
function hasMachineFailed(state: PeerState, progress: VersionProgress, now: Now): boolean {
  const { version, phase, attempt, rehearsal, lack, neededConfig } = progress
  if (lack !== undefined || neededConfig !== undefined) return true
  if (phase === 'rehearsing' ? attempt > 1 : isReadyToUpgrade(progress) && rehearsal.cause && rehearsal.attempt > 1)
    return true
  const hasFailed = (bundle = ''): boolean => (state.bundles.get(bundle)?.attempt ?? 0) > 0
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  const bundles = upgrade === undefined ? [] : listRequiredBundles(state, upgrade)
  return (
    hasFailed(state.lostCode) ||
    bundles.some(id => (phase === 'fetching' ? hasFailed(id) : isDownloadStalled(state, id, now)))
  )
}
