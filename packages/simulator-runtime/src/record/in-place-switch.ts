import type { HostPlan, StateMeta, ObjectPlan, UpgradeStep } from '@instar/formats'
import { retainOldState } from './retained-states.js'
import { clearUniqueWritesMark, markStatesWithUniqueWrites } from '../state/set-aside.js'

/**
 * Returns the new `meta` record if a running host can switch to the plan, or `undefined` if a new process is needed. A running host can
 * switch only if the plan needs no new code and no new state. This is the case for a twin upgrade, for its rollback, and for the end of a
 * trial (§8, §10).
 *
 * @param building versions whose state is still being built. The switch does not stop these builds.
 */
export function planInPlaceSwitch(
  plan: HostPlan,
  meta: StateMeta,
  building: ReadonlySet<number>,
  nowMs: number
): StateMeta | undefined {
  const moved = moveMetaToPlannedVersion(plan, meta)
  if (moved === undefined) return undefined
  const { before, ...rest } = moved
  const future = plan.future.filter(each => !building.has(each.revision))
  const isSame = hasSameRevisions(moved.spaces.past, plan.past) && hasSameRevisions(moved.spaces.future, future)
  if (!isSame || moved.withdrawn !== undefined) return undefined
  // If the plan needs a copy of the old state for rollback, that copy must already exist. Only a new process can create it.
  if (plan.rollback?.by === 'copy') return before === undefined ? undefined : moved
  return before === undefined ? rest : retainOldState(rest, before, nowMs)
}

function moveMetaToPlannedVersion(
  { object, steps, rollBack, undoneExtensions }: HostPlan,
  meta: StateMeta
): StateMeta | undefined {
  if (object.version === meta.current) return meta
  // Most rollbacks need a new process, because only that unloads the faulty code. The exception is the rollback of a twin upgrade: both
  // classes keep running afterwards, so a new process would gain nothing.
  if (undoneExtensions !== undefined) return undefined
  if (rollBack !== undefined)
    return rollBack === 'exact' && object.revision !== meta.revision
      ? computeMetaAfterLosslessRollback(meta, object)
      : undefined
  let moved: StateMeta | undefined = meta
  for (const step of steps) {
    if (step.to <= meta.current) continue
    moved =
      moved.current === step.from && step.transform === 'mapping' ? computeMetaAfterTwinUpgrade(moved, step) : undefined
    if (moved === undefined) return undefined
  }
  return moved.current === object.version ? moved : undefined
}

function hasSameRevisions(spaces: Readonly<Record<string, string>>, plans: HostPlan['past']): boolean {
  return plans.length === Object.keys(spaces).length && plans.every(each => spaces[each.revision] !== undefined)
}

/**
 * Returns the `meta` record after a twin upgrade. Writing this record is the whole upgrade (§8). The simulation object of the new version
 * becomes the running object, and the previous object continues to serve the old version. Both keep their states, so no call's result
 * changes (R10) and no data is lost (R22).
 */
export function computeMetaAfterTwinUpgrade(meta: StateMeta, step: UpgradeStep): StateMeta | undefined {
  const { [String(step.toRevision)]: built, ...future } = meta.spaces.future
  if (built === undefined || meta.revision !== step.fromRevision) return undefined
  return {
    ...clearUniqueWritesMark(meta, built),
    current: step.to,
    chainId: step.chainId,
    revision: step.toRevision,
    generation: meta.generation + 1,
    spaces: { object: built, past: { ...meta.spaces.past, [String(step.fromRevision)]: meta.spaces.object }, future },
    outgrown: { ...meta.outgrown, [String(step.fromRevision)]: { current: meta.current, chainId: meta.chainId } }
  }
}

/**
 * Returns the `meta` record after a lossless rollback (R22). If the upgrade kept the contract, the old class reuses the current state.
 * After a twin upgrade, the old version's past simulation object becomes the object again. If the rollback skips versions, their past
 * simulation objects become future simulation objects.
 */
export function computeMetaAfterLosslessRollback(meta: StateMeta, object: ObjectPlan): StateMeta | undefined {
  const { version: current, chainId, revision } = object
  if (revision === meta.revision) return { ...meta, current, chainId, generation: meta.generation + 1 }
  const { [String(revision)]: kept, ...others } = meta.spaces.past
  const isNewer = ([other]: [string, string]): boolean => Number(other) > revision
  const between = Object.fromEntries(Object.entries(others).filter(isNewer))
  const past = Object.fromEntries(Object.entries(others).filter(each => !isNewer(each)))
  if (kept === undefined || revision > meta.revision) return undefined
  const { [String(revision)]: _isTheObject, ...outgrown } = meta.outgrown ?? {}
  return {
    ...markStatesWithUniqueWrites(meta, [meta.spaces.object, ...Object.values(between)], meta.current),
    outgrown,
    current,
    chainId,
    revision,
    generation: meta.generation + 1,
    spaces: {
      object: kept,
      past,
      future: { ...meta.spaces.future, ...between, [String(meta.revision)]: meta.spaces.object }
    }
  }
}

/** Returns the `meta` record after the rollback of extensions. The old class reuses the current state, so no data is lost. */
export function computeMetaAfterExtensionRollback(meta: StateMeta, object: ObjectPlan): StateMeta | undefined {
  const { revision } = object
  const past = Object.fromEntries(Object.entries(meta.spaces.past).filter(([each]) => Number(each) < revision))
  return computeMetaAfterLosslessRollback({ ...meta, revision, spaces: { ...meta.spaces, past } }, object)
}
