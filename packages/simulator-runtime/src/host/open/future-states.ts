import { defined, type HostPlan, type StateMeta } from '@instar/core'

/** Returns the value of `StateMeta.futureBundles` for a plan. */
export function futureBundlesOf({ future }: HostPlan): StateMeta['futureBundles'] {
  return future.length === 0 ? undefined : Object.fromEntries(future.map(({ revision, bundle }) => [revision, bundle]))
}

/**
 * Drops the state of a future simulation object if the plan has another module for its contract. Otherwise a twin could take an empty state
 * for its finished one. The states of later contracts are dropped too, because they were built on the dropped state.
 */
export function withoutStatesOfOtherCode(meta: StateMeta, { future, steps }: HostPlan): StateMeta {
  const upgrades = steps.filter(step => step.from >= meta.current && step.toRevision !== step.fromRevision)
  const planned = [...upgrades.map(({ toRevision, bundle }) => ({ revision: toRevision, bundle })), ...future]
  const changed = planned.find(({ revision, bundle }) => (meta.futureBundles?.[revision] ?? bundle) !== bundle)
  if (changed === undefined) return meta
  const below = (byRevision: Readonly<Record<string, string>>) =>
    Object.fromEntries(Object.entries(byRevision).filter(([revision]) => Number(revision) < changed.revision))
  const { spaces, withdrawn } = meta
  return {
    ...meta,
    spaces: { ...spaces, future: below(spaces.future) },
    futureBundles: below(meta.futureBundles ?? {}),
    ...defined({ withdrawn: withdrawn && { ...withdrawn, future: below(withdrawn.future) } })
  }
}
