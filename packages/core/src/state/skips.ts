// A peer skips a release that fails or cannot run there, if a later release can be installed without it (R4).
//
// A skipped version has the phase `superseded` and the field `skippedFor`. Unlike a version that the authors have superseded, it stays on
// the upgrade path, so the peer still serves its callers. The peer recomputes the skips in each step, until the switch to the later version
// begins.

import { canFollowSkippedVersions, isSkippableWhenBad } from '../descriptor/descriptor.js'
import { explainReplayOrCountFailure } from './rehearsal-summary.js'
import { isFailurePhase, isSwitchingPhase } from '../phase.js'
import type { Reason } from '../reason.js'
import { findClassUpgrade } from '../version-log/version-log.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from './state.js'
import { findHaltOrFork, findOperatorStopForServiceVersion, lacksUpgradePathToRepairVersion } from './stop.js'
import { planPeerMigrationSteps } from './applied-migration-steps.js'
import { findSupersedingVersionInOwnChannel, isVersionOfOtherChannel } from './upgrade-path.js'

/**
 * Returns the future versions that this peer skips, each mapped to the later version that it installs instead.
 * @param approved a version to treat as approved, to preview the effect of that approval
 */
export function planVersionSkips(state: Readonly<PeerState>, approved = 0): ReadonlyMap<number, number> {
  const { log, lineage, running, versions } = state
  const skips = new Map<number, number>()
  const lastApproved = Math.max(
    approved,
    ...[...versions.values()].filter(each => isCheckWaivedByOperator(each, 'question')).map(each => each.version)
  )
  const passed: number[] = []
  for (const { version, descriptor } of log.slice(running)) {
    if (findSupersedingVersionInOwnChannel(state, version) !== undefined || isVersionOfOtherChannel(state, version))
      continue
    const progress = versions.get(version)
    if (lineage === undefined || progress === undefined || descriptor.outlineOf !== undefined) break
    if (findHaltOrFork(state, version) !== undefined || lacksUpgradePathToRepairVersion(state, version)) break
    const upgrade = findClassUpgrade(log, lineage, version)
    const isUnfit =
      isFailurePhase(progress.pastFailure?.phase ?? progress.phase) ||
      planPeerMigrationSteps(state, version, each => skips.has(each) || passed.includes(each))?.obstacle !== undefined
    const isAsked = needsOperatorToSkip(state, progress, isUnfit)
    if (isAsked && isUnfit && version >= lastApproved) break
    // A version without new code for this class keeps the code of the previous version. So if the previous version is skipped, skip this version too.
    if (isUnfit || (isAsked && version < lastApproved) || (upgrade === undefined && passed.length > 0)) {
      if (upgrade === undefined || isSkippableWhenBad(upgrade)) {
        passed.push(version)
        continue
      }
      if (isUnfit) break
    }
    if (upgrade !== undefined && passed.length > 0 && !canFollowSkippedVersions(upgrade)) break
    for (const each of passed.splice(0)) skips.set(each, version)
  }
  return skips
}

/**
 * Whether the set of skipped versions must not change now. It must not change during a switch, which depends on that set. It must not
 * change during the trial of an update either, because the peer may return to a release of Instar that does not support skips.
 */
export function areVersionSkipsFrozen({ versions, running, update }: Readonly<PeerState>): boolean {
  const isUpgrading = [...versions.values()].some(each => each.version > running && isSwitchingPhase(each.phase))
  return isUpgrading || update.launch.trial !== undefined
}

/** Returns the reason to show for a version that this peer skips in order to install version `later`. */
export function createSkipReason(later: number): Reason {
  return { code: 'skipped', words: `this peer skips it for version ${later}` }
}

/** Whether this peer skips an earlier version when it upgrades to this one. */
export function skipsEarlierVersion({ versions }: Readonly<PeerState>, version: number): boolean {
  return [...versions.values()].some(each => each.skippedFor === version)
}

/**
 * Whether skipping this version needs the operator's decision. A version on hold always does. A version that is unapproved or inconclusive
 * does too, except that the peer skips it automatically if it cannot run here (`isUnfit`).
 */
function needsOperatorToSkip(
  state: Readonly<PeerState>,
  { version, rehearsal }: VersionProgress,
  isUnfit: boolean
): boolean {
  const scope = findOperatorStopForServiceVersion(state, version)?.scope
  const isInconclusive = (explainReplayOrCountFailure(rehearsal.passed) ?? rehearsal.doubt) !== undefined
  return scope === 'version' || (!isUnfit && (scope === 'unapproved' || isInconclusive))
}
