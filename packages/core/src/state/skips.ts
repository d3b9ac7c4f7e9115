// A peer skips a release that is bad for it, if a later release can do without it (R4).
//
// A skipped version has the phase `superseded` and the mark `skippedFor`. Unlike a version that the authors have superseded, it stays on
// the upgrade path, so its callers get answers. The peer decides anew in each step, until the switch to the later version begins.

import { canBeSkipped, canFollowSkip } from '../descriptor/descriptor.js'
import { whyCaught } from './rehearsed-state.js'
import { isFailurePhase, isSwitching } from '../phase.js'
import type { Reason } from '../reason.js'
import { upgradeAt } from '../version-log/version-log.js'
import { isWaived, type PeerState, type VersionProgress } from './state.js'
import { haltOrForkOf, isLeftBehind, serviceLocalStopOf } from './stop.js'
import { stepPlanOf } from './step-record.js'
import { isOfOtherChannel, supersederHere } from './upgrade-path.js'

/**
 * Returns the versions ahead that this peer skips, each with the version that it installs instead.
 *
 * @param approved a version to count as approved, to see the effect of that approval
 */
export function planSkips(state: Readonly<PeerState>, approved = 0): ReadonlyMap<number, number> {
  const { log, lineage, running, versions } = state
  const skips = new Map<number, number>()
  const lastApproved = Math.max(
    approved,
    ...[...versions.values()].filter(each => isWaived(each, 'question')).map(each => each.version)
  )
  const passed: number[] = []
  for (const { version, descriptor } of log.slice(running)) {
    if (supersederHere(state, version) !== undefined || isOfOtherChannel(state, version)) continue
    const progress = versions.get(version)
    if (lineage === undefined || progress === undefined || descriptor.outlineOf !== undefined) break
    if (haltOrForkOf(state, version) !== undefined || isLeftBehind(state, version)) break
    const upgrade = upgradeAt(log, lineage, version)
    const isUnfit =
      isFailurePhase(progress.pastFailure?.phase ?? progress.phase) ||
      stepPlanOf(state, version, each => skips.has(each) || passed.includes(each))?.obstacle !== undefined
    const isAsked = awaitsOperator(state, progress, isUnfit)
    if (isAsked && isUnfit && version >= lastApproved) break
    // A version without code for this class stands for the code before it.
    if (isUnfit || (isAsked && version < lastApproved) || (upgrade === undefined && passed.length > 0)) {
      if (upgrade === undefined || canBeSkipped(upgrade)) {
        passed.push(version)
        continue
      }
      if (isUnfit) break
    }
    if (upgrade !== undefined && passed.length > 0 && !canFollowSkip(upgrade)) break
    for (const each of passed.splice(0)) skips.set(each, version)
  }
  return skips
}

/** Whether the skips must stay as they are. A switch relies on them, and the release of Instar before an update may not know skips. */
export function areSkipsFixed({ versions, running, update }: Readonly<PeerState>): boolean {
  const isUpgrading = [...versions.values()].some(each => each.version > running && isSwitching(each.phase))
  return isUpgrading || update.launch.trial !== undefined
}

/** Returns the reason of a version that this peer skips for `later`. */
export function skipReason(later: number): Reason {
  return { code: 'skipped', words: `this peer skips it for version ${later}` }
}

/** Whether the upgrade to this version skips an earlier one here. */
export function followsSkip({ versions }: Readonly<PeerState>, version: number): boolean {
  return [...versions.values()].some(each => each.skippedFor === version)
}

/** Whether only the operator may decide to skip a version. A version that cannot run here needs no answer, unless it is held. */
function awaitsOperator(
  state: Readonly<PeerState>,
  { version, rehearsal }: VersionProgress,
  isUnfit: boolean
): boolean {
  const scope = serviceLocalStopOf(state, version)?.scope
  const isInconclusive = (whyCaught(rehearsal.passed) ?? rehearsal.doubt) !== undefined
  return scope === 'version' || (!isUnfit && (scope === 'unapproved' || isInconclusive))
}
