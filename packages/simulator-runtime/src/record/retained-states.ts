import {
  type HostPlan,
  omitUndefined,
  type RestorableState,
  type StateKeyPrefixes,
  type StateMeta
} from '@instar/formats'
import { createCheckpoint } from '../state/checkpoints.js'
import type { DatabaseWithDirectory } from '../state/database.js'
import { listKeySpaces } from '../state/key-spaces.js'
import { estimateStateSizeBytes } from '../state/state-sizes.js'

type ReplacedState = Omit<RestorableState, 'generation' | 'sinceMs' | 'checkpoint'>

/** Returns the fields of the `meta` record that describe one version's state. They are saved with a backup of that state, and restored with it. */
export function pickStateVersionFields({
  current,
  chainId,
  revision,
  spaces,
  steps,
  isNew
}: ReplacedState): ReplacedState {
  return { current, chainId, revision, spaces, ...omitUndefined({ steps, isNew }) }
}

/** A hard limit on retained old states, whatever the operator configures. The list must stay short, because every `meta` update rewrites it. */
const retainedStatesMax = 64

/** Adds an old state to the list of states that the operator can restore. The state stays listed until the retention policy releases it. */
export function retainOldState(meta: StateMeta, oldState: ReplacedState, sinceMs: number): StateMeta {
  const generation = Math.max(meta.generation, (meta.kept?.at(-1)?.generation ?? 0) + 1)
  const state: RestorableState = { generation, ...pickStateVersionFields(oldState), sinceMs }
  return { ...meta, kept: [...(meta.kept ?? []), state].slice(-retainedStatesMax) }
}

/**
 * Makes the newest retained state of a version the target of a rollback (`meta.before`). This is needed when the authors revert a release
 * that the peer has already committed. By then, the commit has moved the old state from `meta.before` to the list of retained states.
 */
export function selectRetainedStateAsRollbackTarget(meta: StateMeta, { chainId }: HostPlan['object']): StateMeta {
  const { kept = [] } = meta
  const found = kept.findLast(each => each.chainId === chainId && each.checkpoint === undefined)
  if (meta.before !== undefined || found === undefined) return meta
  // The retained state may lack the states of past simulation objects, because those are saved only in the rollback mode `copy`. Replace
  // each missing one with the simulation object's current state.
  const spaces = { ...found.spaces, past: { ...meta.spaces.past, ...found.spaces.past } }
  const before = { ...pickStateVersionFields(found), spaces }
  return { ...meta, before, kept: kept.filter(each => each !== found) }
}

/** Retains an object's old state after an upgrade, unless that state is still used to serve a version. */
export function retainOldStateIfUnused(meta: StateMeta, oldState: ReplacedState, sinceMs: number): StateMeta {
  return listKeySpaces(meta.spaces).includes(oldState.spaces.object)
    ? meta
    : retainOldState(meta, { ...oldState, spaces: { object: oldState.spaces.object, past: {}, future: {} } }, sinceMs)
}

/** Retains the state from before a conversion in place, as a checkpoint. Call it before that conversion is recorded. */
export async function retainCheckpoint(
  { db, directory, nowMs }: DatabaseWithDirectory & { readonly nowMs: number },
  meta: StateMeta,
  before: StateMeta
): Promise<StateMeta> {
  const spaces = { object: before.spaces.object, past: {}, future: {} }
  const { kept = [] } = retainOldState(meta, { ...before, spaces }, nowMs)
  const state = kept.at(-1) as RestorableState
  await createCheckpoint(directory, state.generation)
  const bundles = (before.conversions ?? []).flatMap(each => (each.state === spaces.object ? each.bundle : []))
  const checkpoint = { bytes: await estimateStateSizeBytes(db, spaces), bundles }
  return { ...meta, kept: kept.with(-1, { ...state, checkpoint }) }
}

/**
 * After a twin upgrade, the old version has a complete state of its own. When the host stops serving that version, this function adds its
 * state to the retained states, so that the operator can restore it.
 *
 * @param served the states that are still in use for old versions, by contract version
 */
export function retainStatesOfRetiredTwins(
  meta: StateMeta,
  served: Readonly<Record<string, string>>,
  sinceMs: number
): StateMeta {
  let kept = meta
  const still: Record<string, { readonly current: number; readonly chainId: string }> = {}
  for (const [revision, was] of Object.entries(meta.outgrown ?? {})) {
    const object = meta.spaces.past[revision]
    if (served[revision] !== undefined) still[revision] = was
    else if (object !== undefined)
      kept = retainOldState(
        kept,
        { ...was, revision: Number(revision), spaces: { object, past: {}, future: {} } },
        sinceMs
      )
  }
  const { outgrown: _replaced, ...rest } = kept
  return Object.keys(still).length === 0 ? rest : { ...rest, outgrown: still }
}

/**
 * Returns the code bundle of each future simulation object in the plan, keyed by contract version. The result is stored as
 * `StateMeta.futureBundles`.
 */
export function indexFutureBundlesByRevision({ future }: HostPlan): StateMeta['futureBundles'] {
  return future.length === 0 ? undefined : Object.fromEntries(future.map(({ revision, bundle }) => [revision, bundle]))
}

/**
 * Drops the state of a future simulation object if that object's code has changed since the state was written. Otherwise, if the new code
 * is a twin upgrade, its class could treat the old code's empty state as completely built. The states of all later contracts are dropped
 * too, because they were built from the dropped state.
 */
export function dropStaleFutureSimulationStates(meta: StateMeta, { future, steps }: HostPlan): StateMeta {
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
    ...omitUndefined({ withdrawn: withdrawn && { ...withdrawn, future: below(withdrawn.future) } })
  }
}

/**
 * Returns the states of past simulation objects that must be kept for a rollback, although this plan does not use them. This happens during
 * the trial of a version that serves no older versions, but can be rolled back with a reverse transform.
 */
export function findSimulationStatesNeededAfterRollback(
  { spaces }: StateMeta,
  { past, steps, rollback }: HostPlan
): StateKeyPrefixes['past'] {
  if (rollback?.by !== 'transform' || past.length > 0) return {}
  // Omit the past simulation object of the version that a rollback returns to. That version then runs as the object again, so it needs no
  // simulation object.
  const { [String(steps.at(-1)?.fromRevision)]: _target, ...older } = spaces.past
  return older
}
