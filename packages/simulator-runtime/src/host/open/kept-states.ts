import type { KeptState, StateMeta } from '@instar/core'
import { listSpaces } from './spaces.js'

type ReplacedState = Pick<KeptState, 'current' | 'chainId' | 'revision' | 'spaces'>

/** A hard limit on retained old states, whatever the operator configures. The list must stay short, because every `meta` update rewrites it. */
const keptMax = 64

/** Adds an old state to the list of states that the operator can restore. The state stays listed until the retention policy releases it. */
export function keep(
  meta: StateMeta,
  { current, chainId, revision, spaces }: ReplacedState,
  sinceMs: number
): StateMeta {
  const generation = Math.max(meta.generation, (meta.kept?.at(-1)?.generation ?? 0) + 1)
  const state: KeptState = { generation, current, chainId, revision, spaces, sinceMs }
  return { ...meta, kept: [...(meta.kept ?? []), state].slice(-keptMax) }
}

/** Retains an object's old state after an upgrade, unless that state is still used to serve a version. */
export function keepObject(meta: StateMeta, left: ReplacedState, sinceMs: number): StateMeta {
  return listSpaces(meta.spaces).includes(left.spaces.object)
    ? meta
    : keep(meta, { ...left, spaces: { object: left.spaces.object, past: {}, future: {} } }, sinceMs)
}

/**
 * Updates the list of retained states after this host stops serving some old versions. After a twin upgrade, an old version has a complete
 * state of its own. That state is retained, so that the operator can restore it.
 *
 * @param served the states that are still in use for old versions, by contract version
 */
export function retainTwinStates(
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
      kept = keep(kept, { ...was, revision: Number(revision), spaces: { object, past: {}, future: {} } }, sinceMs)
  }
  const { outgrown: _replaced, ...rest } = kept
  return Object.keys(still).length === 0 ? rest : { ...rest, outgrown: still }
}
