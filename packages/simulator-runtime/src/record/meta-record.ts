// The `meta` record in the database says which version a state has, and which key spaces hold its data (§10). Classes and programs use the
// same record.

import { InstarError, invariant, omitUndefined, type StateKeyPrefixes, type StateMeta } from '@instar/formats'
import type { FacadeCode } from '../code/facade.js'
import type { HostRuntimeInit } from '../host-types.js'
import type { DatabaseWithDirectory } from '../state/database.js'
import { WriteLayer, type ByteKey } from '../state/write-layer.js'
import { putMetaRecord, readMetaRecord, type StoredMetaRecord, writeStateMarkerFile } from '../state/meta.js'
import { createKeySpaceNameGenerator, toKeySpacePrefix } from '../state/key-spaces.js'
import { writeBatchSynced } from '../state/store.js'
import {
  dropStaleFutureSimulationStates,
  findSimulationStatesNeededAfterRollback,
  indexFutureBundlesByRevision,
  retainOldState,
  retainStatesOfRetiredTwins
} from './retained-states.js'

/** An open state database, and the host plan that says which versions it must serve. */
export interface HostDatabaseContext
  extends DatabaseWithDirectory, Pick<HostRuntimeInit, 'network' | 'plan' | 'random' | 'isCopy'> {
  readonly signal: AbortSignal
  readonly nowMs: number
}

/** An object or a simulation object that may need a new state. */
export interface StateOwner extends Pick<FacadeCode, 'revision' | 'role' | 'model'> {
  /** Runs the author's `initialize` function, and returns its writes without storing them. */
  buildInitialState(prefix: ByteKey): Promise<WriteLayer>
}

type SimulationObjectsCode = Record<'past' | 'future', readonly StateOwner[]>

/**
 * Reads the `meta` record, checks that it belongs to this network, and creates the directory's marker file. Returns `undefined` if there
 * has never been a state.
 * @throws InstarError StateDamaged, WrongNetwork
 */
export async function readValidatedMetaRecord({
  db,
  directory,
  network
}: HostDatabaseContext): Promise<StoredMetaRecord | undefined> {
  const stored = await readMetaRecord(db, directory)
  if (stored === undefined) return undefined
  if (stored.meta.network !== network)
    throw new InstarError(
      'WrongNetwork',
      `The state in ${directory} belongs to network ${stored.meta.network.slice(0, 12)}, not to ${network.slice(0, 12)}.`,
      { detail: { directory } }
    )
  await writeStateMarkerFile(directory)
  return stored
}

/** Stores the `meta` record together with the writes in `layer`, in one synced batch. */
export async function writeMetaRecord(
  init: HostDatabaseContext,
  stored: StoredMetaRecord,
  layer = new WriteLayer()
): Promise<StoredMetaRecord> {
  init.signal.throwIfAborted()
  putMetaRecord(layer, stored)
  await writeBatchSynced(init.db, layer)
  return stored
}

/**
 * Returns the first `meta` record of a new peer.
 * @param space the key space of the object's state, if that state already exists
 */
export function createInitialMetaRecord(
  { plan, network, random }: HostDatabaseContext,
  space?: string
): StoredMetaRecord {
  const { version: current, chainId, revision, record: steps, program } = plan.object
  const isNew = (space === undefined && program?.onUpgrade !== undefined) || undefined
  const spaces = { object: space ?? createKeySpaceNameGenerator(1, random)('object', revision), past: {}, future: {} }
  return {
    className: plan.className,
    meta: { format: 1, network, current, chainId, revision, generation: 1, spaces, ...omitUndefined({ steps, isNew }) }
  }
}

/** Returns the `meta` record for a copy of the current state. It omits all other states, such as backups and partly built states. */
export function pickMetaOfCurrentState(meta: StateMeta): StateMeta {
  const { before: _before, prepared: _prepared, kept: _kept, walked: _walked, unique: _unique, ...current } = meta
  return current
}

/**
 * Prepares the `meta` record before the host serves calls. The state must already have the plan's version. If `simulations` is given, also
 * creates the missing states of these simulation objects.
 * @throws InstarError StateDamaged or HostFailed if the record does not match the plan
 */
export async function prepareMetaRecordForServing(
  init: HostDatabaseContext,
  simulations: SimulationObjectsCode | undefined
): Promise<StoredMetaRecord> {
  const found = await readValidatedMetaRecord(init)
  invariant(found !== undefined, 'only a record that exists is settled')
  // Drop the partial results of an unfinished upgrade, because they become stale as soon as the host serves a call.
  const { prepared, walked, ...meta } = dropStaleFutureSimulationStates(found.meta, init.plan)
  const stored = { ...found, meta }
  assertRecordMatchesPlan(init, stored)
  if ((prepared ?? walked) !== undefined) await writeMetaRecord(init, stored)
  return simulations === undefined ? stored : reconcileSimulationStates(init, simulations, stored)
}

/**
 * Adds and removes simulation objects to match the plan, and creates or drops their states. If the plan no longer allows a rollback to the
 * copy of the old state, that copy stops being the rollback's target.
 *
 * A failed simulation object stays out of service. Its failure is forgotten only when a plan no longer lists it (§7).
 */
async function reconcileSimulationStates(
  init: HostDatabaseContext,
  code: SimulationObjectsCode,
  stored: StoredMetaRecord
): Promise<StoredMetaRecord> {
  const { plan } = init
  const { before, withdrawn, futureBundles, ...meta } = stored.meta
  const stillWithdrawn = {
    past: pickFailureCauses(code.past, withdrawn?.past),
    future: pickFailureCauses(code.future, withdrawn?.future)
  }
  const past = code.past.filter(each => stillWithdrawn.past[each.revision] === undefined)
  const future = code.future
    .filter(each => stillWithdrawn.future[each.revision] === undefined)
    // Skip a twin whose state is not built yet. That state is built later, while the object serves calls, and `meta` lists it only once it
    // is complete (§8).
    .filter(each => each.model !== 'twin' || meta.spaces.future[each.revision] !== undefined)
  const isNew = (spaces: Readonly<Record<string, string>>) => (each: StateOwner) => spaces[each.revision] === undefined
  const newPast = past.filter(isNew(meta.spaces.past))
  const newFuture = future.filter(isNew(meta.spaces.future))
  const dormant = findSimulationStatesNeededAfterRollback(stored.meta, plan)
  const statesBefore = Object.keys(meta.spaces.past).length + Object.keys(meta.spaces.future).length
  const statesAfter = past.length + future.length + Object.keys(dormant).length
  const gone = statesBefore + newPast.length + newFuture.length - statesAfter
  const forgiven = countWithdrawn(withdrawn) - countWithdrawn(stillWithdrawn)
  const dropBefore = before !== undefined && plan.rollback?.by !== 'copy'
  const areBundlesRecorded = plan.future.every(({ revision, bundle }) => futureBundles?.[revision] === bundle)
  if (newPast.length + newFuture.length + gone + forgiven === 0 && !dropBefore && areBundlesRecorded) return stored

  const generation = meta.generation + 1
  const name = createKeySpaceNameGenerator(generation, init.random)
  const pick = (codes: readonly StateOwner[], old: Readonly<Record<string, string>>): Record<string, string> =>
    Object.fromEntries(codes.map(each => [each.revision, old[each.revision] ?? name(each.role, each.revision)]))
  const spaces: StateKeyPrefixes = {
    object: meta.spaces.object,
    past: { ...dormant, ...pick(past, meta.spaces.past) },
    future: pick(future, meta.spaces.future)
  }
  const layer = new WriteLayer()
  await addInitialStatesToLayer(newPast, spaces.past, layer)
  await addInitialStatesToLayer(newFuture, spaces.future, layer)
  const left = retainStatesOfRetiredTwins({ ...meta, generation }, spaces.past, init.nowMs)
  const conformed: StateMeta = {
    ...(dropBefore ? retainOldState(left, before, init.nowMs) : left),
    spaces,
    ...omitUndefined({
      futureBundles: indexFutureBundlesByRevision(plan),
      withdrawn: countWithdrawn(stillWithdrawn) === 0 ? undefined : stillWithdrawn,
      before: before === undefined || dropBefore ? undefined : before
    })
  }
  return writeMetaRecord(init, { className: stored.className, meta: conformed }, layer)
}

function pickFailureCauses(
  codes: readonly StateOwner[],
  causes: Readonly<Record<string, string>> = {}
): Record<string, string> {
  return Object.fromEntries(
    codes.flatMap(({ revision }) => (causes[revision] === undefined ? [] : [[revision, causes[revision]]]))
  )
}

function countWithdrawn(withdrawn: StateMeta['withdrawn']): number {
  return withdrawn === undefined ? 0 : Object.keys(withdrawn.past).length + Object.keys(withdrawn.future).length
}

/** Runs the `initialize` function of each given object or simulation object, and adds its writes to `layer`. */
export async function addInitialStatesToLayer(
  codes: readonly StateOwner[],
  spaces: Readonly<Record<string, string>>,
  layer: WriteLayer
): Promise<void> {
  for (const code of codes) layer.merge(await code.buildInitialState(toKeySpacePrefix(spaces[code.revision] ?? '')))
}

function assertRecordMatchesPlan(
  { plan, directory }: HostDatabaseContext,
  { className, meta }: StoredMetaRecord
): void {
  if (className !== plan.className) {
    throw new InstarError(
      'StateDamaged',
      `The state in ${directory} has class ${className}, but this peer runs ${plan.className}. It belongs to another peer.`,
      {
        detail: { directory }
      }
    )
  }
  if (meta.revision !== plan.object.revision) {
    throw new InstarError(
      'HostFailed',
      `Version ${meta.current} has contract revision ${plan.object.revision} in the plan, but ${meta.revision} in the state.`
    )
  }
}
