import type { ObjectPlan, StateMeta, UpgradeStep } from '@instar/core'
import { markUnique, unmarkUnique } from '../open/set-aside.js'

/**
 * Returns the `meta` record after a twin upgrade. Writing this record is the whole upgrade (§8). The new version's simulation object
 * becomes the object, and the old object continues to serve the old version. Both keep their states, so no answer changes (R10) and no data
 * is lost (R22).
 */
export function upgraded(meta: StateMeta, step: UpgradeStep): StateMeta | undefined {
  const { [String(step.toRevision)]: built, ...future } = meta.spaces.future
  if (built === undefined || meta.revision !== step.fromRevision) return undefined
  return {
    ...unmarkUnique(meta, built),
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
 * After a twin upgrade, the old version's past simulation object becomes the object again. Simulation objects between the two versions
 * become future simulation objects.
 */
export function rolledBack(meta: StateMeta, object: ObjectPlan): StateMeta | undefined {
  const { version: current, chainId, revision } = object
  if (revision === meta.revision) return { ...meta, current, chainId, generation: meta.generation + 1 }
  const { [String(revision)]: kept, ...others } = meta.spaces.past
  const isNewer = ([other]: [string, string]): boolean => Number(other) > revision
  const between = Object.fromEntries(Object.entries(others).filter(isNewer))
  const past = Object.fromEntries(Object.entries(others).filter(each => !isNewer(each)))
  if (kept === undefined || revision > meta.revision) return undefined
  const { [String(revision)]: _isTheObject, ...outgrown } = meta.outgrown ?? {}
  return {
    ...markUnique(meta, [meta.spaces.object, ...Object.values(between)], meta.current),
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
