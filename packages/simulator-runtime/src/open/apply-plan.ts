import { invariant, type StateMeta, type UpgradeStep } from '@instar/core'
import type { MappingRun } from '../build/mapping-run.js'
import { reverseMapping, stepMapping, twinMapping } from '../build/state-mapping.js'
import { failedAt, type LoadedCode, type StepCode } from '../code/load-code.js'
import type { HostRuntimeInit } from '../host-types.js'
import { initialState } from '../state/initial-state.js'
import { Layer } from '../state/layer.js'
import type { StoredMeta } from '../state/meta.js'
import { asideSpaceOf, deleteOtherSpaces, notesPrefixOf, prefixOf, spacesOf } from '../state/spaces.js'
import { changesOf, type Made, type StateChange } from './changes.js'
import { maybeHandBackPendingCalls } from './pending-calls.js'
import { firstRecord, initialize, readRecord, settleRecord, writeRecord, type RecordInit } from './record.js'
import { entryByEntry, runTransform, viewOf, type TransformWork } from './transform.js'

export interface ApplyPlanInit extends RecordInit, Pick<HostRuntimeInit, 'onProgress'> {
  readonly code: LoadedCode
  /** Called after each change of the state's version, so that a rehearsal can check the result. The next change waits for this callback. */
  readonly onChanged?: (change: StateChange) => Promise<void>
  /**
   * Called after each transform of an upgrade, while its input and output states still exist, so that a rehearsal can count their entries.
   * It is not called for a twin's mapping.
   */
  readonly onTransformed?: ((transformed: Transformed) => Promise<void>) | undefined
}

/** The key spaces of one finished transform: `old` held its input, and `made` holds its output. */
export interface Transformed {
  readonly old: string
  readonly made: Made
  /** The converter of an entry-by-entry transform. Undefined if the transform is a single function over the whole state. */
  readonly run: MappingRun | undefined
}

/**
 * Upgrades or rolls back the state of a class until it matches the host plan, and returns its `meta` record. If the process is killed, the
 * next call continues the work (R13).
 */
export async function applyPlanToState(init: ApplyPlanInit): Promise<StateMeta> {
  let stored = (await readRecord(init)) ?? (await beginState(init))
  for (const change of changesOf(init, stored, init.code.reverse)) {
    const to = change.to.current
    try {
      if (change.made !== undefined) await transform(init, change, change.made, stored.meta)
      await maybeHandBackPendingCalls(init, init.code, change)
      stored = await change.record()
      const { step } = change
      if (step !== undefined && !('transform' in step && step.transform === 'none'))
        init.onProgress({ stage: 'transformed', to })
      await init.onChanged?.(change)
    } catch (error) {
      throw init.plan.rollBack === undefined ? failedAt(to, error) : error
    }
  }
  return (await settleRecord(init, init.code)).meta
}

async function beginState(init: ApplyPlanInit): Promise<StoredMeta> {
  const first = firstRecord(init)
  const layer = new Layer()
  await initialize(init, [init.code.object], { [first.meta.revision]: first.meta.spaces.object }, layer)
  return writeRecord(init, first, layer)
}

/** Builds the new state for one upgrade or reverse transform. Calls are paused meanwhile. */
async function transform(init: ApplyPlanInit, change: StateChange, made: Made, recorded: StateMeta): Promise<void> {
  const { db, plan, signal } = init
  const { from, to, step } = change
  // Delete unused states first. Otherwise each step and each failed attempt would leave a state behind, and the disk could fill up.
  const named = spacesOf(recorded)
  await deleteOtherSpaces(db, space => named.has(space), { signal, pause: () => Promise.resolve() })
  const name = `version ${to.current} of ${plan.className}`
  if (step !== undefined && 'transform' in step) await upgrade(init, step, name, from, made)
  else
    await runTransform(
      init,
      to.current,
      `${name}, back from version ${from.current},`,
      await reverseWork(init, change, made)
    )
}

/** Runs the transforms of one upgrade step in order. The `meta` record never lists their intermediate states, so the cleanup later deletes them. */
async function upgrade(
  init: ApplyPlanInit,
  step: UpgradeStep,
  name: string,
  { spaces }: StateMeta,
  made: Made
): Promise<void> {
  const last = init.code.steps.get(step.to)
  invariant(last !== undefined, 'a host has loaded the code of each transform')
  let { object } = spaces
  for (const [i, code] of [...(last.earlier ?? []), last].entries()) {
    const next = code === last ? made : { object: `${made.object}-${i}`, past: `${made.past}-${i}` }
    const run = await runTransform(
      init,
      step.to,
      name,
      await upgradeWork(init, step, code, { ...spaces, object }, next)
    )
    if (code.map === undefined) await init.onTransformed?.({ old: object, made: next, run })
    object = next.object
  }
}

async function upgradeWork(
  { db }: ApplyPlanInit,
  step: UpgradeStep,
  stepCode: StepCode,
  spaces: StateMeta['spaces'],
  made: Made
): Promise<TransformWork> {
  const { map, entries, transform } = stepCode
  if (map !== undefined) {
    const prefixes = { old: prefixOf(spaces.object), new: prefixOf(made.object), notes: notesPrefixOf(made.object) }
    return entryByEntry(twinMapping(map, prefixes, await initialState(db, stepCode.initialize, prefixes.new)))
  }
  if (entries !== undefined) return entryByEntry(await stepMapping(db, { ...stepCode, entries }, step, spaces, made))
  return async ({ old, built, signal }) =>
    transform?.({
      oldState: viewOf(old, spaces.object),
      futureState: viewOf(old, spaces.future[step.toRevision] ?? `${made.object}.none`),
      newState: viewOf(built, made.object),
      pastState: viewOf(built, made.past),
      signal
    })
}

async function reverseWork({ db, code }: ApplyPlanInit, { from, to }: StateChange, made: Made): Promise<TransformWork> {
  const reverse = code.reverse.get(from.current)
  invariant(reverse !== undefined, 'a host has loaded the code of each reverse transform')
  const past = (from.revision === to.revision ? undefined : from.spaces.past[to.revision]) ?? made.past
  if (reverse.entries === undefined)
    return async ({ old, built, signal }) =>
      reverse.transform?.({
        newState: viewOf(old, from.spaces.object),
        pastState: viewOf(old, past),
        oldState: viewOf(built, made.object),
        signal
      })
  const old = prefixOf(made.object)
  const prefixes = {
    new: prefixOf(from.spaces.object),
    past: prefixOf(past),
    old,
    aside: prefixOf(asideSpaceOf(made.object)),
    notes: notesPrefixOf(made.object)
  }
  return entryByEntry(reverseMapping(reverse.entries, prefixes, await initialState(db, reverse.initialize, old)))
}
