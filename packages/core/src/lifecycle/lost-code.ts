// A stored bundle can be damaged or deleted at any time. The peer then fetches the bundle again. Without the code of the running version,
// the peer can neither rehearse an upgrade nor roll one back. So all later versions wait until that code is back.

import { listVersionBundles } from '../descriptor/descriptor.js'
import { buildHostPlan, computeHostGoal, listPlanBundles } from '../hosting/goal.js'
import { currentAndPendingUpgrades, listRequiredBundles, needsUnrunnableVersion } from '../hosting/programs.js'
import { isInRestartLoop } from '../hosting/supervise.js'
import type { Now } from '../now.js'
import type { BundleDownloadState, PeerState } from '../state/state.js'
import { initialRetryState, type StepContext } from '../state/step-context.js'
import { ensureBundle, isDownloadStalled } from './introduce/bundles.js'
import { isStuckRollingBack } from './trial/rollback.js'
import type { Wait } from '../state/wait.js'

/** Records that a stored bundle is damaged or missing. */
export function recordLostBundle({ state }: StepContext, bundle: string): void {
  state.bundles.set(bundle, { status: 'wanted', ...initialRetryState, cause: undefined, wasLost: true })
}

/** Fetches the lost bundles of the running and the pending versions. Sets `state.lostCode` while the pending versions must wait. */
export function recoverLostCode(context: StepContext): void {
  const { state } = context
  state.lostCode = undefined
  const missing = [...state.bundles].flatMap(([bundle, download]) => (isLost(download) ? bundle : []))
  if (missing.length === 0) return
  const upgrades = [...currentAndPendingUpgrades(state)].filter(each => each.version > state.running)
  const served = listServedBundles(state)
  const needed = [...served, ...upgrades.flatMap(each => listRequiredBundles(state, each.upgrade))]
  for (const bundle of missing) if (needed.includes(bundle)) ensureBundle(context, bundle)
  const bundle = missing.find(each => served.includes(each))
  // Do not make later versions wait after a crash loop or a failed rollback. Only an upgrade can help then, and the upgrade may not need
  // the lost code.
  if (!isInRestartLoop(context) && !isStuckRollingBack(state)) state.lostCode = bundle
}

/** Returns the wait of all later versions for the lost code of the running version. */
export function findLostCodeWait(state: PeerState, now: Now): Wait | undefined {
  const { lostCode: bundle, log, running } = state
  if (bundle === undefined) return undefined
  const { version = running } = log.find(each => listVersionBundles(each.descriptor).includes(bundle)) ?? {}
  const reason = `the code of version ${version} is damaged or missing, and the peer tries to fetch it`
  return { code: isDownloadStalled(state, bundle, now) ? 'lostCode' : 'fetching', reason }
}

/**
 * Whether a bundle is known to be damaged or missing, or a fetch of it has failed. A first fetch that is still running does not count,
 * because a peer makes one at every start and when it joins.
 */
function isLost({ status, attempt, wasLost }: BundleDownloadState): boolean {
  return status !== 'ready' && (wasLost === true || attempt > 0)
}

/** Lists the bundles that the running version or its pending rollback needs. Lists none during an upgrade. */
function listServedBundles(state: PeerState): readonly string[] {
  const goal = computeHostGoal(state)
  if (goal === undefined || goal.object > state.running) return []
  const plan = buildHostPlan(state, { ...goal, high: goal.object }, 0)
  return needsUnrunnableVersion(state, plan) ? [] : listPlanBundles(plan)
}
