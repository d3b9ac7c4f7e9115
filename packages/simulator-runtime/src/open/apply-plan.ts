import { invariant, type ConversionLayout, type StateMeta, type UpgradeStep } from '@instar/formats'
import {
  createRollbackStateMapping,
  createTwinStateMapping,
  createUpgradeStateMapping
} from '../build/state-mapping.js'
import type { UpgradeStepCode } from '../code/load-code.js'
import { buildInitialState } from '../build/initial-state.js'
import { WriteLayer, type ByteKey } from '../state/write-layer.js'
import type { StoredMetaRecord } from '../state/meta.js'
import {
  collectReferencedKeySpaces,
  deleteUnusedKeySpaces,
  toConversionRecordsPrefix,
  toLossyEntriesKeySpace,
  toKeySpacePrefix
} from '../state/key-spaces.js'
import {
  type InPlaceChange,
  type NewKeySpaces,
  planStateVersionChanges,
  type StateVersionChange
} from '../record/changes.js'
import { convertStoredCallsForChange } from './stored-calls.js'
import {
  addInitialStatesToLayer,
  createInitialMetaRecord,
  prepareMetaRecordForServing,
  readValidatedMetaRecord,
  writeMetaRecord,
  type StateOwner
} from '../record/meta-record.js'
import {
  createEntryByEntryTransform,
  createKeySpaceView,
  loadForwardTransform,
  runTransform,
  type StateTransformTask
} from './transform.js'
import { createdCollectionsOf, mountCollections } from '../collections/catalog.js'
import { createCollectionViews } from '../collections/collection-view.js'
import { mountSourceCollections, prepareCollectionsForChange, reconcileCollections } from './reconcile-collections.js'
import { createInPlaceMapping, type InPlaceMapping } from '../build/in-place-mapping.js'
import type { StateDatabase } from '../state/database.js'
import { mountConversions, rewindConversion, undoInPlace, type ConversionsInit } from './conversions.js'
import type { FacadeCode } from '../code/facade.js'
import { addFailedVersionToError } from '../code/upgrade-errors.js'

export interface ApplyHostPlanInit extends ConversionsInit {
  /** Set in a replay, which follows the rehearsal. A conversion in place then does not check the entries again. */
  readonly isRehearsed?: boolean
  /** Called after each change of the state's version, so that a rehearsal can check the result. `oldDb` shows the state `from`. The next change waits for this callback. */
  readonly onChanged?: (change: StateVersionChange, oldDb: StateDatabase) => Promise<void>
  /**
   * Called after each transform of an upgrade, while its input and output states still exist, so that a rehearsal can count their entries.
   * It is not called for a twin that has already built its state.
   */
  readonly onTransformed?: ((transformed: CompletedTransform) => Promise<void>) | undefined
}

/** The key spaces of one finished transform: `old` held its input, and `made` holds its output. */
export interface CompletedTransform {
  readonly old: string
  readonly made: NewKeySpaces
  /** The collections of the two states, as the transform's code declares them. */
  readonly collections: UpgradeStepCode['collections']
  /** The names of the collections that the old state has by its catalog. The transform's code need not know them. */
  readonly otherCollections: readonly string[]
  /** Those among them that the rollback of a patch has left behind. */
  readonly leftOver: readonly string[]
  readonly changes: NonNullable<UpgradeStepCode['changes']>
  readonly derived: UpgradeStepCode['derived']
  /** Lists the entries that an entry-by-entry transform has dropped. Undefined if the transform is a single function over the whole state. */
  readonly run:
    | {
        readonly listDropped: TransformScan<ByteKey>
        /** Yields the entries that the transform writes. Present only if the new state has changed since. */
        readonly listOutput?: TransformScan<ReadonlyArray<readonly [ByteKey, Buffer]>>
        /** Whether those scans have left out entries for which a twin's `map` has thrown. */
        readonly isIncomplete?: () => boolean
      }
    | undefined
  /** Present after a conversion in place. Both states then have the same key space, and only `oldDb` shows the old one. */
  readonly inPlace?: Pick<InPlaceMapping, 'checked'> & {
    readonly layout: ConversionLayout
    readonly oldDb: StateDatabase
  }
}

/** A pass over the old entries with the key prefix `source`. It ends if `onProgress` throws. */
type TransformScan<T> = (db: StateDatabase, source: ByteKey, onProgress: () => void) => AsyncIterable<T>

/** Returns the parts of a {@link CompletedTransform} that come from its code, and from the catalog of the old state. */
export function describeTransformInput(
  { collections, derived, changes = [] }: UpgradeStepCode,
  from: StateMeta
): Pick<CompletedTransform, 'collections' | 'otherCollections' | 'leftOver' | 'changes' | 'derived'> {
  const served = Object.keys(from.collections?.[from.spaces.object]?.types ?? {})
  const leftOver = createdCollectionsOf(from).filter(name => !served.includes(name))
  return { collections, otherCollections: [...served, ...leftOver], leftOver, changes, derived }
}

/**
 * Upgrades or rolls back the state of a class until it matches the host plan, and returns its `meta` record. If the process is killed, the
 * next call continues the work (R13).
 */
export async function applyHostPlanToState(init: ApplyHostPlanInit): Promise<StateMeta> {
  let stored = (await readValidatedMetaRecord(init)) ?? (await createFirstState(init))
  await mountConversions(init, stored.meta)
  stored = await rewindConversion(init, stored)
  for (const change of planStateVersionChanges(init, stored, init.code)) {
    const [to, oldDb] = [change.to.current, init.db.fork()]
    try {
      if (change.inPlace !== undefined) await changeStateInPlace(init, change, change.inPlace)
      else if (change.made !== undefined) await buildChangedState(init, change, change.made, stored.meta)
      await convertStoredCallsForChange(init, init.code, change)
      const catalogs = await prepareCollectionsForChange(init, change)
      stored = await change.record(catalogs)
      const { step } = change
      if (step !== undefined && !('transform' in step && step.transform === 'none'))
        init.onProgress({ stage: 'transformed', to })
      await init.onChanged?.({ ...change, to: { ...change.to, ...catalogs } }, oldDb)
    } catch (error) {
      throw init.plan.rollBack === undefined ? addFailedVersionToError(to, error) : error
    }
  }
  // A rollback may have returned to a retained state.
  await mountConversions(init, stored.meta)
  const [past, future] = [toStateOwners(init, init.code.past), toStateOwners(init, init.code.future)]
  return reconcileCollections(init, await prepareMetaRecordForServing(init, { past, future }))
}

function toStateOwners({ db }: ApplyHostPlanInit, codes: readonly FacadeCode[]): StateOwner[] {
  return codes.map(code => ({ ...code, buildInitialState: prefix => buildInitialState(db, code, prefix) }))
}

async function createFirstState(init: ApplyHostPlanInit): Promise<StoredMetaRecord> {
  const first = createInitialMetaRecord(init)
  const layer = new WriteLayer()
  const spaces = { [first.meta.revision]: first.meta.spaces.object }
  await addInitialStatesToLayer(toStateOwners(init, [init.code.object]), spaces, layer)
  return writeMetaRecord(init, first, layer)
}

/** Builds the new state for one upgrade or reverse transform. Calls are paused meanwhile. */
async function buildChangedState(
  init: ApplyHostPlanInit,
  change: StateVersionChange,
  made: NewKeySpaces,
  recorded: StateMeta
): Promise<void> {
  const { db, signal } = init
  const { from, to, step } = change
  // Delete unused states first. Otherwise each step and each failed attempt would leave a state behind, and the disk could fill up.
  const named = collectReferencedKeySpaces(recorded)
  await deleteUnusedKeySpaces(db, space => named.has(space), { signal, pause: () => Promise.resolve() })
  const name = describeChange(init, change)
  if (step !== undefined && 'transform' in step) await runUpgradeTransforms(init, step, name, from, made)
  else await runTransform(init, to.current, name, await createReverseWork(init, change, made))
}

/** Begins or undoes a conversion in place. If the previous host has not run the pass of an upgrade, calls wait for it now. */
async function changeStateInPlace(
  init: ApplyHostPlanInit,
  change: StateVersionChange,
  inPlace: InPlaceChange
): Promise<void> {
  const [{ db }, { from, step, made }, { code, conversion, newIndexes }] = [init, change, inPlace]
  const name = describeChange(init, change)
  if (step === undefined || !('transform' in step)) return undoInPlace(init, change, inPlace, name)
  const { entries, ...stepCode } = init.code.steps.get(step.to) as UpgradeStepCode
  if (made === undefined || entries === undefined) {
    await db.mount(conversion, code)
    return
  }
  const { state } = conversion
  const old = await mountSourceCollections(init, code.types.old, from, state)
  const created = createdCollectionsOf(from)
  const whole = await createUpgradeStateMapping(db, { ...stepCode, entries }, step, from.spaces, made, {
    oldCollections: old,
    created
  })
  const unchecked = init.isRehearsed === true ? new Set<string>() : undefined
  const mapping = createInPlaceMapping(whole, code, { state, built: made.object, newIndexes, created, unchecked })
  const run = await runTransform(init, step.to, name, createEntryByEntryTransform(mapping))
  const facts = { layout: code.layout, checked: mapping.checked, oldDb: db.fork() }
  await db.mount(conversion, code)
  await init.onTransformed?.({
    ...describeTransformInput(stepCode, from),
    old: state,
    made: { ...made, object: state },
    run,
    inPlace: facts
  })
}

/** Names the target of a change, for a message such as "The transform to … threw". */
function describeChange({ plan }: ApplyHostPlanInit, { from, to, step }: StateVersionChange): string {
  const name = `version ${to.current} of ${plan.className}`
  return step !== undefined && 'transform' in step ? name : `${name}, back from version ${from.current},`
}

/**
 * Runs the transforms of one upgrade step in order. The states between two transforms are never listed in the `meta` record, so they are
 * later deleted as unused.
 */
async function runUpgradeTransforms(
  init: ApplyHostPlanInit,
  step: UpgradeStep,
  name: string,
  from: StateMeta,
  made: NewKeySpaces
): Promise<void> {
  const last = init.code.steps.get(step.to)
  invariant(last !== undefined, 'a host has loaded the code of each transform')
  let { object } = from.spaces
  for (const [i, code] of [...(last.earlier ?? []), last].entries()) {
    const next = code === last ? made : { object: `${made.object}-${i}`, past: `${made.past}-${i}` }
    const run = await runTransform(
      init,
      step.to,
      name,
      await createUpgradeWork(
        init,
        step,
        code,
        { ...from, spaces: { ...from.spaces, object } },
        next,
        createdCollectionsOf(from)
      )
    )
    await init.onTransformed?.({ ...describeTransformInput(code, from), old: object, made: next, run })
    object = next.object
  }
}

async function createUpgradeWork(
  init: ApplyHostPlanInit,
  step: UpgradeStep,
  stepCode: UpgradeStepCode,
  from: StateMeta,
  made: NewKeySpaces,
  created: readonly string[]
): Promise<StateTransformTask> {
  const [{ db }, { spaces }, { map, entries, transform, initialize }] = [init, from, stepCode]
  const collections = {
    old: await mountSourceCollections(init, stepCode.collections.old, from, spaces.object),
    new: mountCollections(stepCode.collections.new, toKeySpacePrefix(made.object))
  }
  if (map !== undefined) {
    const prefixes = {
      old: toKeySpacePrefix(spaces.object),
      new: toKeySpacePrefix(made.object),
      notes: toConversionRecordsPrefix(made.object)
    }
    const initial = await buildInitialState(db, { initialize, collections: stepCode.collections.new }, prefixes.new)
    return createEntryByEntryTransform(createTwinStateMapping(map, prefixes, collections, initial))
  }
  if (entries !== undefined)
    return createEntryByEntryTransform(
      await createUpgradeStateMapping(db, { ...stepCode, entries }, step, spaces, made, {
        oldCollections: collections.old,
        created
      })
    )
  return async ({ old, built, signal }) =>
    transform?.({
      oldState: createKeySpaceView(old, spaces.object),
      futureState: createKeySpaceView(old, spaces.future[step.toRevision] ?? `${made.object}.none`),
      newState: createKeySpaceView(built, made.object),
      pastState: createKeySpaceView(built, made.past),
      oldCollections: createCollectionViews(old, collections.old),
      newCollections: createCollectionViews(built, collections.new),
      signal
    })
}

async function createReverseWork(
  init: ApplyHostPlanInit,
  { from, to, step }: StateVersionChange,
  made: NewKeySpaces
): Promise<StateTransformTask> {
  const reverse = init.code.reverse.get(from.current)
  invariant(reverse !== undefined, 'a host has loaded the code of each reverse transform')
  const past = (from.revision === to.revision ? undefined : from.spaces.past[to.revision]) ?? made.past
  const collections = {
    old: mountCollections(reverse.collections.old, toKeySpacePrefix(made.object)),
    new: await mountSourceCollections(init, reverse.collections.new, from, from.spaces.object)
  }
  const fits = init.refusesMisfits !== true && collections.old.length > 0
  const { entries, initialize } = reverse
  if (entries === undefined)
    return async ({ old, built, signal }) =>
      reverse.transform?.({
        newState: createKeySpaceView(old, from.spaces.object),
        pastState: createKeySpaceView(old, past),
        oldState: createKeySpaceView(built, made.object),
        newCollections: createCollectionViews(old, collections.new),
        // The whole new state is set aside after such a rollback, so an entry that does not fit needs no copy of its own.
        oldCollections: createCollectionViews(built, collections.old, fits ? () => undefined : undefined),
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
  const initial = await buildInitialState(init.db, { initialize, collections: reverse.collections.old }, old)
  return states =>
    createEntryByEntryTransform(
      createRollbackStateMapping(entries, prefixes, collections, {
        initial,
        reader: states.old,
        fits,
        loadForward: () => loadForwardTransform(init, step)
      })
    )(states)
}
