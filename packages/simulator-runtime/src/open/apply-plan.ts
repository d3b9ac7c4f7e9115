import { invariant, type StateMeta, type UpgradeStep } from '@instar/core'
import type { EntryConverter } from '../build/entry-converter.js'
import {
  createRollbackStateMapping,
  createTwinStateMapping,
  createUpgradeStateMapping
} from '../build/state-mapping.js'
import { addFailedVersionToError, type LoadedCode, type UpgradeStepCode } from '../code/load-code.js'
import type { HostRuntimeInit } from '../host-types.js'
import { buildInitialState } from '../state/initial-state.js'
import { WriteLayer } from '../state/write-layer.js'
import type { StoredMetaRecord } from '../state/meta.js'
import {
  collectReferencedKeySpaces,
  deleteUnusedKeySpaces,
  toConversionRecordsPrefix,
  toLossyEntriesKeySpace,
  toKeySpacePrefix
} from '../state/key-spaces.js'
import { type NewKeySpaces, planStateVersionChanges, type StateVersionChange } from './changes.js'
import { convertPendingCallsAfterRollback } from './pending-calls.js'
import {
  addInitialStatesToLayer,
  createInitialMetaRecord,
  prepareMetaRecordForServing,
  readValidatedMetaRecord,
  writeMetaRecord,
  type HostDatabaseContext
} from './meta-record.js'
import { createEntryByEntryTransform, createKeySpaceView, runTransform, type StateTransformTask } from './transform.js'

export interface ApplyHostPlanInit extends HostDatabaseContext, Pick<HostRuntimeInit, 'onProgress'> {
  readonly code: LoadedCode
  /** Called after each change of the state's version, so that a rehearsal can check the result. The next change waits for this callback. */
  readonly onChanged?: (change: StateVersionChange) => Promise<void>
  /**
   * Called after each transform of an upgrade, while its input and output states still exist, so that a rehearsal can count their entries.
   * It is not called for the `map` function of a twin upgrade.
   */
  readonly onTransformed?: ((transformed: CompletedTransform) => Promise<void>) | undefined
}

/** The key spaces of one finished transform: `old` held its input, and `made` holds its output. */
export interface CompletedTransform {
  readonly old: string
  readonly made: NewKeySpaces
  /** The converter of an entry-by-entry transform. Undefined if the transform is a single function over the whole state. */
  readonly run: EntryConverter | undefined
}

/**
 * Upgrades or rolls back the state of a class until it matches the host plan, and returns its `meta` record. If the process is killed, the
 * next call continues the work (R13).
 */
export async function applyHostPlanToState(init: ApplyHostPlanInit): Promise<StateMeta> {
  let stored = (await readValidatedMetaRecord(init)) ?? (await createFirstState(init))
  for (const change of planStateVersionChanges(init, stored, init.code.reverse)) {
    const to = change.to.current
    try {
      if (change.made !== undefined) await buildChangedState(init, change, change.made, stored.meta)
      await convertPendingCallsAfterRollback(init, init.code, change)
      stored = await change.record()
      const { step } = change
      if (step !== undefined && !('transform' in step && step.transform === 'none'))
        init.onProgress({ stage: 'transformed', to })
      await init.onChanged?.(change)
    } catch (error) {
      throw init.plan.rollBack === undefined ? addFailedVersionToError(to, error) : error
    }
  }
  return (await prepareMetaRecordForServing(init, init.code)).meta
}

async function createFirstState(init: ApplyHostPlanInit): Promise<StoredMetaRecord> {
  const first = createInitialMetaRecord(init)
  const layer = new WriteLayer()
  await addInitialStatesToLayer(init, [init.code.object], { [first.meta.revision]: first.meta.spaces.object }, layer)
  return writeMetaRecord(init, first, layer)
}

/** Builds the new state for one upgrade or reverse transform. Calls are paused meanwhile. */
async function buildChangedState(
  init: ApplyHostPlanInit,
  change: StateVersionChange,
  made: NewKeySpaces,
  recorded: StateMeta
): Promise<void> {
  const { db, plan, signal } = init
  const { from, to, step } = change
  // Delete unused states first. Otherwise each step and each failed attempt would leave a state behind, and the disk could fill up.
  const named = collectReferencedKeySpaces(recorded)
  await deleteUnusedKeySpaces(db, space => named.has(space), { signal, pause: () => Promise.resolve() })
  const name = `version ${to.current} of ${plan.className}`
  if (step !== undefined && 'transform' in step) await runUpgradeTransforms(init, step, name, from, made)
  else
    await runTransform(
      init,
      to.current,
      `${name}, back from version ${from.current},`,
      await createReverseWork(init, change, made)
    )
}

/**
 * Runs the transforms of one upgrade step in order. The states between two transforms are never listed in the `meta` record, so they are
 * later deleted as unused.
 */
async function runUpgradeTransforms(
  init: ApplyHostPlanInit,
  step: UpgradeStep,
  name: string,
  { spaces }: StateMeta,
  made: NewKeySpaces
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
      await createUpgradeWork(init, step, code, { ...spaces, object }, next)
    )
    if (code.map === undefined) await init.onTransformed?.({ old: object, made: next, run })
    object = next.object
  }
}

async function createUpgradeWork(
  { db }: ApplyHostPlanInit,
  step: UpgradeStep,
  stepCode: UpgradeStepCode,
  spaces: StateMeta['spaces'],
  made: NewKeySpaces
): Promise<StateTransformTask> {
  const { map, entries, transform } = stepCode
  if (map !== undefined) {
    const prefixes = {
      old: toKeySpacePrefix(spaces.object),
      new: toKeySpacePrefix(made.object),
      notes: toConversionRecordsPrefix(made.object)
    }
    return createEntryByEntryTransform(
      createTwinStateMapping(map, prefixes, await buildInitialState(db, stepCode.initialize, prefixes.new))
    )
  }
  if (entries !== undefined)
    return createEntryByEntryTransform(
      await createUpgradeStateMapping(db, { ...stepCode, entries }, step, spaces, made)
    )
  return async ({ old, built, signal }) =>
    transform?.({
      oldState: createKeySpaceView(old, spaces.object),
      futureState: createKeySpaceView(old, spaces.future[step.toRevision] ?? `${made.object}.none`),
      newState: createKeySpaceView(built, made.object),
      pastState: createKeySpaceView(built, made.past),
      signal
    })
}

async function createReverseWork(
  { db, code }: ApplyHostPlanInit,
  { from, to }: StateVersionChange,
  made: NewKeySpaces
): Promise<StateTransformTask> {
  const reverse = code.reverse.get(from.current)
  invariant(reverse !== undefined, 'a host has loaded the code of each reverse transform')
  const past = (from.revision === to.revision ? undefined : from.spaces.past[to.revision]) ?? made.past
  if (reverse.entries === undefined)
    return async ({ old, built, signal }) =>
      reverse.transform?.({
        newState: createKeySpaceView(old, from.spaces.object),
        pastState: createKeySpaceView(old, past),
        oldState: createKeySpaceView(built, made.object),
        signal
      })
  const old = toKeySpacePrefix(made.object)
  const prefixes = {
    new: toKeySpacePrefix(from.spaces.object),
    past: toKeySpacePrefix(past),
    old,
    aside: toKeySpacePrefix(toLossyEntriesKeySpace(made.object)),
    notes: toConversionRecordsPrefix(made.object)
  }
  return createEntryByEntryTransform(
    createRollbackStateMapping(reverse.entries, prefixes, await buildInitialState(db, reverse.initialize, old))
  )
}
