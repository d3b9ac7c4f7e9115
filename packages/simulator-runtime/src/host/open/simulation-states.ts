import { defined, type HostPlan, type StateMeta, type StateSpaces } from '@instar/core'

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

/**
 * Returns the states of past simulation objects that the plan does not serve, but that a rollback serves again. This happens during the
 * trial of a version that has a reverse transform and no past simulation object.
 */
export function dormantStates({ spaces }: StateMeta, { past, steps, rollback }: HostPlan): StateSpaces['past'] {
  if (rollback?.by !== 'transform' || past.length > 0) return {}
  // The version directly before needs no such state, because the rollback makes it the object.
  const { [String(steps.at(-1)?.fromRevision)]: _target, ...older } = spaces.past
  return older
}
