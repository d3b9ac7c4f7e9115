import type { StateMeta, UpgradeStep } from '@instar/core'
import type { StoredMeta } from './meta.js'
import type { ApplyPlanInit } from './apply-plan-init.js'

/**
 * Returns the `meta` record to store between the steps of a multi-version upgrade (§14). The record notes the last finished step, but still
 * names the old state as the one in use. So the peer can continue with the old version if the upgrade is abandoned.
 */
export function underWay(start: StoredMeta, taken: StoredMeta): StoredMeta {
  return { ...start, meta: { ...withoutWalked(start.meta), walked: { className: taken.className, meta: taken.meta } } }
}

/**
 * Returns the progress that an earlier process made on a multi-version upgrade. Returns `undefined` if the plan's steps or its rollback
 * state have changed since then.
 */
export function savedStepProgress(
  { plan }: ApplyPlanInit,
  { meta: { current, walked } }: StoredMeta
): StoredMeta | undefined {
  if (walked === undefined || !leadsThrough(plan.steps, current, walked.meta)) return undefined
  const kept = walked.meta.before?.current
  const isSameRollback = plan.rollback?.by === 'copy' ? kept === plan.rollback.to : kept === undefined
  return isSameRollback ? walked : undefined
}

export function withoutWalked({ walked: _dropped, ...meta }: StateMeta): StateMeta {
  return meta
}

function leadsThrough(steps: readonly UpgradeStep[], from: number, { current, chainId }: StateMeta): boolean {
  const isBegun = steps.some(step => step.from === from)
  const isOnTheWay = steps.slice(0, -1).some(step => step.to === current && step.chainId === chainId)
  return isBegun && isOnTheWay
}
