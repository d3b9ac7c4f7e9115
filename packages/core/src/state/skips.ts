// A peer skips a release that fails or cannot run at this peer, if a later release can be installed without it (R4).
//
// A skipped version has the phase `superseded` and the field `skippedFor`. But unlike a version that the authors have superseded, a skipped
// version stays on the upgrade path. So the peer still serves callers that use the skipped version. The peer recomputes the skips in each
// step, until the switch to the later version begins.

import {
  canApplyAfterSkippedVersions,
  canSkipBadUpgrade,
  findClassUpgrade,
  isFailurePhase,
  isSwitchingPhase,
  type Reason
} from '@instar/formats'
import { explainBlockingFindings } from './rehearsal-summary.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from './state.js'
import { findHaltOrFork, findOperatorRestrictionOnService, lacksUpgradePathToRepairVersion } from './stop.js'
import { planMigrationStepsForPeer } from './applied-migration-steps.js'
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
      planMigrationStepsForPeer(state, version, each => skips.has(each) || passed.includes(each))?.obstacle !==
        undefined
    const isAsked = needsOperatorToSkip(state, progress, isUnfit)
    if (isAsked && isUnfit && version >= lastApproved) break
    // A version without new code for this class keeps the code of the previous version. So if the previous version is skipped, skip this version too.
    if (isUnfit || (isAsked && version < lastApproved) || (upgrade === undefined && passed.length > 0)) {
      if (upgrade === undefined || canSkipBadUpgrade(upgrade)) {
        passed.push(version)
        continue
      }
      if (isUnfit) break
    }
    if (upgrade !== undefined && passed.length > 0 && !canApplyAfterSkippedVersions(upgrade)) break
    for (const each of passed.splice(0)) skips.set(each, version)
  }
  return skips
}

/**
 * Whether the peer must not change which versions it skips. This is true in two cases:
 * - A switch to a later version is in progress, and relies on the current skips.
 * - An update of Instar is on trial, so the peer may return to a release of Instar that does not support skips.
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
 * Whether the peer may skip this version only if its operator decides so. This is always true for a version on hold. It is also true for an
 * unapproved or inconclusive version, unless that version cannot run here anyway (`isUnfit`).
 */
function needsOperatorToSkip(
  state: Readonly<PeerState>,
  { version, rehearsal }: VersionProgress,
  isUnfit: boolean
): boolean {
  const scope = findOperatorRestrictionOnService(state, version)?.scope
  const isInconclusive = (explainBlockingFindings(rehearsal.passed) ?? rehearsal.doubt) !== undefined
  return scope === 'version' || (!isUnfit && (scope === 'unapproved' || isInconclusive))
}
