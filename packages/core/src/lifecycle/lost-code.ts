// A stored bundle can be damaged or deleted at any time. The peer then fetches the bundle again. Without the code of the running version,
// the peer can neither rehearse an upgrade nor roll one back. So all later versions wait until that code is back.
//
// If no peer has the code, the peer gives it up and upgrades directly, as it does in a crash loop. That has a risk for a service that still
// runs, because the old version cannot start again. So a serving peer does it only for a repair, or after its operator's approval.

import { createFailureReason, listVersionBundles } from '@instar/formats'
import { lacksScheduleApproval, scheduleOf } from '../gates/schedule-gate.js'
import { buildHostPlan, buildUpgradePlan, computeHostGoal, listPlanBundles } from '../hosting/goal.js'
import {
  currentAndPendingUpgrades,
  isBundleGone,
  listRequiredBundles,
  needsUnrunnableVersion
} from '../hosting/programs.js'
import { isInRestartLoop } from '../hosting/supervise.js'
import type { Now } from '../now.js'
import { lowestRunnableVersion } from '../state/history.js'
import { isCheckWaivedByOperator, type BundleDownloadState, type PeerState } from '../state/state.js'
import { initialRetryState, type StepContext } from '../state/step-context.js'
import { listVersionsSupersededBy } from '../state/upgrade-path.js'
import type { Wait } from '../state/wait.js'
import { ensureBundle, isDownloadStalled } from './introduce/bundles.js'
import { retireVersionsBelow } from './retire/retire.js'
import { handleRollbackFailure, isStuckRollingBack } from './trial/rollback.js'

/** Records that a stored bundle is damaged or missing. */
export function recordLostBundle({ state }: StepContext, bundle: string): void {
  state.bundles.set(bundle, { status: 'wanted', ...initialRetryState, cause: undefined, wasLost: true })
}

/** Fetches the lost bundles of the running and the pending versions. Sets `state.lostCode` while the pending versions must wait. */
export function recoverLostCode(context: StepContext): void {
  const { state } = context
  state.lostCode = state.givesUpLostCode = undefined
  const missing = [...state.bundles].flatMap(([bundle, download]) => (isLost(download) ? bundle : []))
  if (missing.length === 0) return
  const upgrades = [...currentAndPendingUpgrades(state)].filter(each => each.version > state.running)
  const served = listServedBundles(state)
  const needed = [...served, ...upgrades.flatMap(each => listRequiredBundles(state, each.upgrade))]
  for (const bundle of missing) if (needed.includes(bundle)) ensureBundle(context, bundle)
  // After an approval, the failed downloads of an offline peer count too, because its operator has decided not to wait for a connection.
  if (upgrades.some(each => isApprovedWithoutCode(state, each.version)))
    for (const [id, download] of state.bundles) if (served.includes(id)) download.misses = download.attempt
  const bundle = missing.find(each => served.includes(each))
  // Do not make later versions wait after a crash loop or a failed rollback. Only an upgrade can help then, and the upgrade may not need
  // the lost code.
  if (bundle === undefined || isInRestartLoop(context) || isStuckRollingBack(state)) return
  if (isBundleGone(state, bundle) && state.versions.get(state.running)?.phase === 'rollingBack') {
    const remedy = 'give it to the peer with `instar peer add-bundle <path>`, or release a repair'
    const cause = createFailureReason('notFetched', `${describeLostCode(state, bundle)}: ${remedy}`)
    return handleRollbackFailure(context, cause, false)
  }
  const next = findUpgradeWithoutCode(state, bundle)
  if (next !== undefined) retireVersionsWithGoneCode(context, next)
  if (next === undefined || listPlanBundles(buildUpgradePlan(state, next)).includes(bundle)) state.lostCode = bundle
  else state.givesUpLostCode = true
}

/** Returns the wait of all later versions for the lost code of the running version. */
export function findLostCodeWait(state: PeerState, now: Now): Wait | undefined {
  const { lostCode: bundle } = state
  if (bundle === undefined) return undefined
  const next = findUpgradeWithoutCode(state, bundle)
  const outlook =
    next === undefined
      ? 'the peer tries to fetch it'
      : `version ${next} uses it; if it exists nowhere, supersede version ${next} with a release that does not`
  const reason = `${describeLostCode(state, bundle)}, and ${outlook}`
  return isDownloadStalled(state, bundle, now)
    ? { code: 'lostCode', reason, cause: reason }
    : { code: 'fetching', reason }
}

function describeLostCode({ log, running }: PeerState, bundle: string): string {
  const { version = running } = log.find(each => listVersionBundles(each.descriptor).includes(bundle)) ?? {}
  return `the code of version ${version} is damaged or missing`
}

/** Returns the next version, if no peer has the lost bundle and this peer may upgrade without it. */
function findUpgradeWithoutCode(state: PeerState, bundle: string): number | undefined {
  if (!isBundleGone(state, bundle)) return undefined
  const pending = [...currentAndPendingUpgrades(state)].filter(each => each.version > state.running)
  return pending.some(each => mayUpgradeWithoutCode(state, each.version)) ? pending[0]?.version : undefined
}

function mayUpgradeWithoutCode(state: PeerState, version: number): boolean {
  if (isApprovedWithoutCode(state, version)) return true
  const [progress, schedule] = [state.versions.get(version), scheduleOf(state, version)]
  // Giving up the code can retire old versions for good. If the version needs an approval anyway, its operator decides that too.
  if (progress && schedule && lacksScheduleApproval(state, progress, schedule)) return false
  return state.host.status === 'down' || listVersionsSupersededBy(state, version).includes(state.running)
}

function isApprovedWithoutCode(state: PeerState, version: number): boolean {
  return isCheckWaivedByOperator(state.versions.get(version), 'rehearsal')
}

/** Retires the old versions whose simulation objects were in the lost code, because the host of the next version could not load them. */
function retireVersionsWithGoneCode(context: StepContext, next: number): void {
  const { state } = context
  const low = lowestRunnableVersion(state)
  if (buildUpgradePlan(state, next).past.some(each => each.revision < low && isBundleGone(state, each.bundle)))
    retireVersionsBelow(context, low, createFailureReason('notFetched', 'the code of its simulation object is lost'))
}

/**
 * Whether a bundle is known to be damaged or missing, or a fetch of it has failed. A first fetch that is still running does not count,
 * because a peer makes one at every start and when it joins.
 */
function isLost({ status, attempt, wasLost }: BundleDownloadState): boolean {
  return status !== 'ready' && (wasLost === true || attempt > 0)
}

/**
 * Lists the bundles that the running version or its pending rollback needs. The host of a rollback still serves the running version, and so
 * needs its simulation object. Lists none during an upgrade.
 */
function listServedBundles(state: PeerState): readonly string[] {
  const goal = computeHostGoal(state)
  if (goal === undefined || goal.object > state.running) return []
  const plan = buildHostPlan(state, { ...goal, high: state.running }, 0)
  return needsUnrunnableVersion(state, plan) ? [] : listPlanBundles(plan)
}
