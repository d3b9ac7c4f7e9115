// Lists the changes that bring a state to the version of a host plan: upgrades, reverse transforms, or a return to an older state. The
// caller builds each new state beside the old one, and then records the change in one synced batch. If the process is killed before that
// batch, the next start repeats the change. If it is killed afterwards, the next start continues with the following change (R13).

import {
  type HostPlan,
  InstarError,
  omitUndefined,
  type ReverseTransformStep,
  type StateKeyPrefixes,
  type StateMeta,
  type UnfinishedConversion,
  type UpgradeStep
} from '@instar/formats'
import type { StateDatabase } from '../state/database.js'
import type { LoadedCode, UpgradeStepCode } from '../code/load-code.js'
import { markResponsesAsRolledBack } from '../sessions/session-records.js'
import type { StoredMetaRecord } from '../state/meta.js'
import { clearUniqueWritesMark, markStatesWithUniqueWrites } from '../state/set-aside.js'
import {
  createKeySpaceNameGenerator,
  listKeySpaces,
  toLossyEntriesKeySpace,
  toKeySpacePrefix,
  toUndoKeySpace
} from '../state/key-spaces.js'
import {
  dropStaleFutureSimulationStates,
  pickStateVersionFields,
  retainCheckpoint,
  retainOldStateIfUnused,
  selectRetainedStateAsRollbackTarget
} from './retained-states.js'
import { writeMetaRecord, type HostDatabaseContext } from './meta-record.js'
import {
  computeMetaAfterExtensionRollback,
  computeMetaAfterLosslessRollback,
  computeMetaAfterTwinUpgrade
} from './in-place-switch.js'
import { WriteLayer } from '../state/write-layer.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { toPrefixKeyRange } from '../state/view.js'
import { deleteSubscriptionHistoryIds } from '../watch/history-ids.js'
import { NewStateAccessForTransform } from '../state/transform-access.js'
import { indexSpacesOf, type IndexSpaces } from '../collections/catalog.js'
import type { InPlaceCode } from '../conversion/layout.js'
import { beginConversion, findConversionToUndo, nameNewIndexes, undoConversion } from './conversion-records.js'

/** The names of the key spaces that an upgrade fills: one for the new object, and one for the simulation object of the old version. */
export interface NewKeySpaces {
  readonly object: string
  readonly past: string
}

/** One step that moves the stored state to another version: an upgrade or a rollback. */
export interface StateVersionChange {
  readonly from: StateMeta
  readonly to: StateMeta
  /** The upgrade or reverse transform to run. Absent for a rollback to a state that already exists. */
  readonly step?: UpgradeStep | ReverseTransformStep
  /** The key spaces that the caller must fill. Absent if the state of the target version already exists. */
  readonly made?: NewKeySpaces | undefined
  /** Present if the change begins or undoes a conversion in place. The object's state then keeps its key space. */
  readonly inPlace?: InPlaceChange
  /** Stores the new `meta` record, and returns it. Call this method before you take the next change from the generator. */
  record(more?: Pick<StateMeta, 'traces' | 'collections'>): Promise<StoredMetaRecord>
}

/** The conversion that a change begins or undoes. */
export interface InPlaceChange {
  readonly code: InPlaceCode
  readonly conversion: UnfinishedConversion
  /** The indexes that an upgrade must build. */
  readonly newIndexes: IndexSpaces
}

/** The code of a class. A program has none. */
type ChangeCode = Pick<LoadedCode, 'steps' | 'reverse'> | undefined

/**
 * Yields the upgrades or rollbacks that bring the stored state to the plan's version. Yields nothing if the state already has that version.
 * @throws InstarError HostFailed if the plan has no path from the state's version
 */
export function* planStateVersionChanges(
  init: HostDatabaseContext,
  stored: StoredMetaRecord,
  code?: ChangeCode
): Generator<StateVersionChange> {
  const { plan } = init
  const meta = dropStaleFutureSimulationStates(stored.meta, plan)
  if (meta.current === plan.object.version) return
  if (plan.rollBack === undefined) yield* planUpgrades(init, { ...stored, meta }, code)
  else if (plan.rollBack === 'transform') yield* planReverseTransforms(init, meta, code?.reverse)
  else yield planRollbackToExistingState(init, meta)
}

/**
 * Yields one change for each upgrade step. Only the last step changes the current version, so the peer never serves an intermediate
 * version. Earlier steps only store a checkpoint, so the old version can keep running if the upgrade is abandoned (§14).
 */
function* planUpgrades(
  init: HostDatabaseContext,
  { className, meta: { walked, ...start } }: StoredMetaRecord,
  code: ChangeCode
): Generator<StateVersionChange> {
  const { plan, nowMs } = init
  let now = walked !== undefined && canResumeUpgrade(plan, start.current, walked.meta) ? walked.meta : start
  const steps = plan.steps.filter(step => step.from >= now.current)
  const reached = steps.reduce((version, step) => (step.from === version ? step.to : version), now.current)
  if (reached !== plan.object.version) throw createMissingUpgradeError(now.current, plan)
  for (const step of steps) {
    const from = now
    const planned = planUpgradeStep(init, step, from, findInPlaceCode(plan, step, code?.steps.get(step.to)))
    const record: StateVersionChange['record'] = async more => {
      now = await addRollbackCopy(init, from, { ...planned.to, ...more })
      if (step !== steps.at(-1))
        return writeMetaRecord(init, {
          className,
          meta: { ...start, walked: { className: plan.className, meta: now } }
        })
      // Add the old state to the retained states, so that the operator can restore it. In the rollback mode `copy`, this happens only at
      // the commit, because a rollback needs the old state until then.
      let meta = plan.rollback?.by === 'copy' ? now : retainOldStateIfUnused(now, start, nowMs)
      const hasFiles = init.isCopy !== true && init.db.location !== undefined
      if (hasFiles && planned.inPlace?.conversion.state === start.spaces.object)
        meta = await retainCheckpoint(init, meta, start)
      return writeMetaRecord(init, { className: plan.className, meta })
    }
    yield { from, step, record, ...planned }
  }
}

/**
 * Whether an interrupted multi-version upgrade can resume from its checkpoint, the result of its last finished step. The checkpoint must
 * still match the steps and the rollback mode of the host plan.
 */
function canResumeUpgrade(
  { steps, rollback }: HostPlan,
  from: number,
  { current, chainId, before }: StateMeta
): boolean {
  const isOnTheWay = steps.slice(0, -1).some(step => step.to === current && step.chainId === chainId)
  const isSameRollback = before?.current === (rollback?.by === 'copy' ? rollback.to : undefined)
  return steps.some(step => step.from === from) && isOnTheWay && isSameRollback
}

function planUpgradeStep(
  init: HostDatabaseContext,
  step: UpgradeStep,
  from: StateMeta,
  inPlace: InPlaceCode | undefined
): Pick<StateVersionChange, 'to' | 'made' | 'inPlace'> {
  const { prepared, isNew: _wasNew, ...meta } = from
  const { transform, program, fromRevision, toRevision } = step
  // In a twin upgrade, the new state usually exists already. It was built when the peer began to serve the new version (§8).
  const twin = transform === 'mapping' ? computeMetaAfterTwinUpgrade(meta, step) : undefined
  if (twin !== undefined) return { to: twin }
  const generation = meta.generation + 1
  const name = createKeySpaceNameGenerator(generation, init.random)
  // `prepared` is a new state that the previous host has built in advance. It can be used as it is, because no call has changed the old state since.
  const isPrepared = transform === 'entries' && prepared?.chainId === step.chainId
  if (isPrepared && prepared.failure !== undefined) {
    const what = `The transform to version ${step.to} of ${init.plan.className} failed: ${prepared.failure}.`
    throw new InstarError('TransformFailed', what, { detail: { step: step.to } })
  }
  const made = isPrepared ? prepared : { object: name('object', toRevision), past: name('past', fromRevision) }
  // Give a program's new version a separate state even without a migration, because that version may change the files and then fail. The
  // exception is a program that replicates its data in its own cluster: all its versions share one state.
  const isNew = program === undefined ? transform !== 'none' : program.replicated !== true
  const isSameContract = fromRevision === toRevision
  const { [String(toRevision)]: used, ...future } = meta.spaces.future
  // A twin upgrade builds no state for the past simulation object. The old object's state continues to serve the old version.
  const past = transform === 'mapping' ? meta.spaces.object : made.past
  const spaces = {
    object: isNew && inPlace === undefined ? made.object : meta.spaces.object,
    past: isSameContract || !isNew ? meta.spaces.past : { ...meta.spaces.past, [String(fromRevision)]: past },
    future: isSameContract ? meta.spaces.future : future
  }
  const version = {
    current: step.to,
    chainId: step.chainId,
    revision: toRevision,
    ...omitUndefined({ steps: step.record })
  }
  const to = { ...clearUniqueWritesMark(meta, used), ...version, generation, spaces }
  const unbuilt = isNew && !isPrepared ? made : undefined
  if (inPlace === undefined) return { to, made: unbuilt }
  const newIndexes = isPrepared
    ? indexSpacesOf(meta, made.object)
    : nameNewIndexes(meta, inPlace, made.object, init.random)
  const begun = beginConversion(to, { ...step, version: step.to, code: inPlace }, made.object, newIndexes)
  const conversion = begun.conversions?.at(-1) as UnfinishedConversion
  return { to: begun, made: unbuilt, inPlace: { code: inPlace, conversion, newIndexes } }
}

/**
 * If the rollback mode is `copy`, notes in the `meta` record which state a rollback restores. That is the state from before the upgrade, or
 * from before the first step of a multi-version upgrade.
 */
async function addRollbackCopy(
  init: HostDatabaseContext,
  from: StateMeta,
  { before: _old, ...to }: StateMeta
): Promise<StateMeta> {
  const { rollback } = init.plan
  if (rollback?.by !== 'copy') return to
  const before = from.before?.current === rollback.to ? from.before : pickStateVersionFields(from)
  return { ...(await copyStatesForRollback(init, to, before.spaces)), before }
}

/** Yields one change for each reverse transform of a rollback. Each builds the state of the previous version (§8). */
function* planReverseTransforms(
  init: HostDatabaseContext,
  start: StateMeta,
  code: LoadedCode['reverse'] | undefined
): Generator<StateVersionChange> {
  const { plan } = init
  let now = start
  for (const step of plan.reverse ?? []) {
    if (step.from !== now.current) continue
    const { before: _before, prepared: _prepared, ...from } = now
    const generation = from.generation + 1
    const object = createKeySpaceNameGenerator(generation, init.random)('object', step.toRevision)
    const { [String(step.toRevision)]: _isTheObject, ...past } = from.spaces.past
    const { entries, inPlace } = code?.get(step.from) ?? {}
    const conversion = findConversionToUndo(from, step.from)
    const spaces = {
      ...from.spaces,
      object: inPlace && conversion ? from.spaces.object : object,
      past: step.fromRevision === step.toRevision ? from.spaces.past : past
    }
    const left = listKeySpaces(from.spaces).filter(space => !listKeySpaces(spaces).includes(space))
    const back = { ...from, current: step.to, chainId: step.chainId, revision: step.toRevision, generation, spaces }
    const setsAside = entries?.setsAside === true
    const lost = left.map(space => (setsAside && space === from.spaces.object ? toLossyEntriesKeySpace(object) : space))
    const whole = { to: markStatesWithUniqueWrites(back, lost, step.from), made: { object, past: `${object}.none` } }
    const planned = inPlace && conversion ? planUndoInPlace(whole, inPlace, conversion) : whole
    const record: StateVersionChange['record'] = more => {
      now = { ...planned.to, ...more }
      return writeMetaRecord(init, { className: plan.className, meta: now }, deleteSubscriptionHistoryIds())
    }
    yield { from, step, record, ...planned }
  }
  if (now.current !== plan.object.version) throw createMissingUpgradeError(now.current, plan)
}

/**
 * Plans the rollback of a conversion whose cursor is at the start. It sets the extra key space aside. Only rebuilt data needs the reverse
 * transform, which keeps its notes in the key spaces of `made`. Without one, the collections that the upgrade has added are set aside too.
 */
function planUndoInPlace(
  { to, made }: Pick<StateVersionChange, 'to' | 'made'>,
  code: InPlaceCode,
  conversion: UnfinishedConversion
): Pick<StateVersionChange, 'to' | 'made' | 'inPlace'> {
  const { space, layout, version } = conversion
  const isReversed = layout.rebuildsUntyped || layout.rebuilt.some(each => code.reversible.includes(each))
  const lost = [toLossyEntriesKeySpace(space), ...(isReversed ? [] : [space])]
  return {
    to: markStatesWithUniqueWrites(undoConversion(to, conversion, code, isReversed), lost, version),
    made: isReversed ? made : undefined,
    inPlace: { code, conversion, newIndexes: {} }
  }
}

/**
 * Plans a rollback that runs no transform. The old version either reuses the current state, or returns to the copy of the state from before
 * the upgrade.
 */
function planRollbackToExistingState(init: HostDatabaseContext, from: StateMeta): StateVersionChange {
  const { className, object, rollBack, undoneExtensions } = init.plan
  const { before, ...meta } = rollBack === 'copy' ? selectRetainedStateAsRollbackTarget(from, object) : from
  const undo = undoneExtensions === undefined ? computeMetaAfterLosslessRollback : computeMetaAfterExtensionRollback
  const exact = rollBack === 'exact' ? undo(meta, object) : undefined
  if (exact !== undefined)
    return { from, to: exact, record: more => writeMetaRecord(init, { className, meta: { ...exact, ...more } }) }
  if (before?.current !== object.version)
    throw new InstarError(
      'HostFailed',
      `The state of version ${object.version} was not kept, so the peer cannot roll back to it.`,
      { detail: { current: meta.current } }
    )
  const { steps: _undone, ...shared } = meta
  const to = markStatesWithUniqueWrites(
    { ...shared, ...before, generation: meta.generation + 1 },
    listKeySpaces(meta.spaces),
    meta.current
  )
  const record = async (): Promise<StoredMetaRecord> => {
    const undone = await markResponsesAsRolledBack(init.db, before.current)
    undone.merge(await buildPendingWorkUndo(init.db, meta))
    return writeMetaRecord(init, { className, meta: to }, deleteSubscriptionHistoryIds(undone))
  }
  return { from, to, record }
}

function createMissingUpgradeError(current: number, { object }: HostPlan): InstarError {
  return new InstarError(
    'HostFailed',
    `The state here has version ${current}, and the plan has no upgrade from it to version ${object.version}.`,
    { detail: { current, wanted: object.version } }
  )
}

/**
 * Returns the writes with which a rollback resets the object's timers, and the calls that the object has queued for itself. Both must
 * return to their values from before the upgrade, so that they match the restored copy of the state.
 */
async function buildPendingWorkUndo(db: StateDatabase, meta: StateMeta): Promise<WriteLayer> {
  const prefix = toKeySpacePrefix(toUndoKeySpace(meta))
  const layer = new WriteLayer()
  for await (const part of iterateEntryChunks(iterateStoredEntries(db, toPrefixKeyRange(prefix))))
    for (const [key, value] of part) layer.entries.set(key.slice(prefix.length), value.length === 0 ? null : value)
  return layer
}

/**
 * Copies every state that the new version would modify in place, so that a rollback can restore the original data (§8). These are the
 * states of simulation objects, and any state that the upgrade reuses without converting it.
 */
async function copyStatesForRollback(
  init: HostDatabaseContext,
  meta: StateMeta,
  before: StateKeyPrefixes
): Promise<StateMeta> {
  const kept = new Set(listKeySpaces(before))
  const name = createKeySpaceNameGenerator(meta.generation, init.random)
  let marked = meta
  const copied = async (space: string, role: 'object' | 'past' | 'future', revision: number): Promise<string> => {
    if (!kept.has(space)) return space
    const copy = name(role, revision)
    await copyKeySpace(init, space, copy)
    const writer = meta.unique?.[space]
    if (writer !== undefined) marked = markStatesWithUniqueWrites(clearUniqueWritesMark(marked, space), [copy], writer)
    return copy
  }
  const side = async (role: 'past' | 'future'): Promise<Record<string, string>> => {
    const spaces: Record<string, string> = {}
    for (const [revision, space] of Object.entries(meta.spaces[role]))
      spaces[revision] = await copied(space, role, Number(revision))
    return spaces
  }
  const object = await copied(meta.spaces.object, 'object', meta.revision)
  const spaces = { object, past: await side('past'), future: await side('future') }
  return { ...marked, spaces }
}

/** Copies the entries of a key space into another one. @param source the database to read, if it is another one */
export async function copyKeySpace(
  { db, signal }: Pick<HostDatabaseContext, 'db' | 'signal'>,
  from: string,
  to: string,
  source = db
): Promise<void> {
  const prefix = toKeySpacePrefix(from)
  const built = new NewStateAccessForTransform(db, () => signal.throwIfAborted())
  for await (const part of iterateEntryChunks(iterateStoredEntries(source, toPrefixKeyRange(prefix))))
    for (const [key, value] of part) await built.write(toKeySpacePrefix(to) + key.slice(prefix.length), value)

  await built.flush()
}

/**
 * Returns the code with which a step converts the state in place. Returns `undefined` if the step builds a whole new state. It does so if
 * a rollback returns to the old state as it was, and if a further step follows in the same switch.
 */
export function findInPlaceCode(
  { steps, rollback }: HostPlan,
  step: UpgradeStep,
  code: UpgradeStepCode | undefined
): InPlaceCode | undefined {
  return step.to === steps.at(-1)?.to && rollback?.by !== 'copy' ? code?.inPlace : undefined
}
