// Answers why a version does not advance (R18). Announcements, the status, `instar why` and the advice only format this answer.

import { embedReasonInSentence, fullTextOf, isFailurePhase, isSwitchingPhase, type ReasonOrText } from '@instar/formats'
import { computeHostGoal, nextUpgradeVersion } from '../hosting/goal.js'
import { areOldAndNewVersionsDown } from '../hosting/supervise.js'
import type { Now } from '../now.js'
import { explainBlockByEarlierVersion, findApprovalBlocker } from '../problems/command-blockers.js'
import { isReadyToUpgrade } from '../problems/problems.js'
import { createSkipReason } from '../state/skips.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { describeDivergence, findReasonToStopVersion } from '../state/stop.js'
import { createGateWait, describeWaitForVersion, type Wait } from '../state/wait.js'
import { findIntroductionWait, isIntroductionComplete } from './introduce/introduce.js'
import { describeExpectedPause } from './introduce/rehearse-state.js'
import { findLostCodeWait } from './lost-code.js'
import { findRevertWait } from './orders.js'
import { findRetirementWait } from './retire/retire.js'
import { findTrialWait } from './trial/trial.js'
import { findUpdateWait } from './update/update.js'
import { createPartOfSwitchWait, findMultiVersionWait } from './upgrade/catch-up.js'
import { findTransferWait } from './upgrade/switch-host.js'
import { findUpgradeWait } from './upgrade/upgrade.js'

/**
 * Returns the wait that holds a version or an update of Instar back. It asks the lifecycle rules in the order in which `step` runs them.
 * Returns undefined if the peer is taking the version's next step, or if the version has none.
 */
export function findWait(state: Readonly<PeerState>, progress: VersionProgress, now: Now): Wait | undefined {
  const { version, phase } = progress
  if (progress.isUpdate) return findUpdateWait(state, progress, now)
  if (phase === 'trial') return findTrialWait(state, progress, now)
  if (isSwitchingPhase(phase)) return findTransferWait(state, version)
  if (phase === 'committed') return findRetirementWait(state, version, now)
  // A version can be missing from the log, because the journal may contain an operator's command for it.
  if (version > state.log.length || isFailurePhase(phase) || ['superseded', 'diverged', 'retired'].includes(phase))
    return undefined
  if (version <= state.running) return createPartOfSwitchWait(state.running)
  return (
    findRevertWait(state, version, now) ??
    findStopWait(state, progress) ??
    findLostCodeWait(state, now) ??
    findMultiVersionWait(state, progress, now) ??
    findEarlierVersionWait(state, progress) ??
    (isReadyToUpgrade(progress) ? findUpgradeWait(state, progress, now) : findIntroductionWait(state, progress, now))
  )
}

/** Returns why a version is in its phase: the cause of its failure, or else the reason of its wait. */
export function explainPhase(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  wait: Wait | undefined
): ReasonOrText | undefined {
  const { version, phase, cause, skippedFor, isUpdate } = progress
  if (skippedFor !== undefined) {
    const skip = createSkipReason(skippedFor)
    return progress.pastFailure && cause
      ? { ...skip, withOutput: `${skip.words}, because it has failed here: ${fullTextOf(cause)}` }
      : skip
  }
  if (isFailurePhase(phase) || phase === 'rollingBack' || phase === 'retired') return progress.rollbackFailure ?? cause
  if (cause !== undefined && areOldAndNewVersionsDown(state, version)) return cause
  if (wait !== undefined || isUpdate || phase === 'committed') return wait?.reason
  if (phase === 'superseded') return findReasonToStopVersion(state, version)?.reason
  if (phase === 'diverged') return describeDivergence(state, version)
  const pause = phase === 'preparing' ? describeExpectedPause(state, progress) : undefined
  return pause ?? (cause && embedReasonInSentence(cause, clause => `an attempt failed: ${clause}`))
}

function findStopWait(state: PeerState, progress: VersionProgress): Wait | undefined {
  const stop = findReasonToStopVersion(state, progress.version)
  if (stop?.code === 'approval') {
    // The peer may refuse the approval, for example until an earlier version is resumed. The version then waits for that first.
    const words = findApprovalBlocker(state, progress.version) ?? stop.reason
    return { code: 'approval', reason: { code: 'approval', words } }
  }
  const wait: Wait | undefined = stop && { code: 'stopped', reason: stop.reason }
  // A version that is already loaded keeps its phase during a halt, and waits at the trust gate.
  return wait && isReadyToUpgrade(progress) ? createGateWait('trust', wait) : wait
}

/** A peer introduces versions in order, and upgrades to them in order (R4). */
function findEarlierVersionWait(state: PeerState, progress: VersionProgress): Wait | undefined {
  const { version, phase } = progress
  // The host cannot load a version while it leaves out an earlier one, such as a version that has failed.
  const needsAll =
    isReadyToUpgrade(progress) || (phase === 'introducing' && (computeHostGoal(state)?.high ?? 0) < version)
  for (let earlier = nextUpgradeVersion(state) ?? version; earlier < version; earlier++) {
    const other = state.versions.get(earlier)
    if (other?.phase === 'superseded' || (!needsAll && other && isIntroductionComplete(other))) continue
    return {
      code: 'earlier',
      reason: explainBlockByEarlierVersion(state, version) ?? describeWaitForVersion(earlier)
    }
  }
  return undefined
}
