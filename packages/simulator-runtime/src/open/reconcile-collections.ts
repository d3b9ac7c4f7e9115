// Makes the stored collections match the code that is about to serve them; see `../collections/catalog.ts`.
//
// - An upgrade builds its missing indexes before it is recorded. So a violated unique index fails the upgrade, and the old version stays.
// - A rollback is never refused (R22). Its record only marks the state. The entries are then fitted to the old types and the old unique
//   indexes, in place. Each change is one atomic write together with the original, which is set aside. After a kill, the mark is still
//   there, and the next host continues. A revert or a repair that restores earlier collections does the same.

import {
  InstarError,
  isSameJson,
  messageOf,
  omitUndefined,
  type CollectionCatalog,
  type StateMeta
} from '@instar/formats'
import { formatStateKey } from '../build/entry-converter.js'
import { createDuplicateError } from '../build/index-mapping.js'
import { NewStateAccessForTransform, OldStateAccessForTransform } from '../state/transform-access.js'
import { mapKeySpacesToCode, type LoadedCode } from '../code/load-code.js'
import {
  addIndexesToCatalog,
  indexSpacesOf,
  listIndexDefinitions,
  mountCollections,
  mountIndexes,
  nameMissingIndexes,
  updateCatalog,
  type IndexSpaces,
  type MountedCollection
} from '../collections/catalog.js'
import { computeFingerprints, type CollectionTypes } from '../collections/collection-type.js'
import { encodeFittingPart } from '../collections/collection-view.js'
import { computeIndexId, isUniqueIndexId, listRows, type MountedIndex } from '../collections/indexes.js'
import { decodeStoredValue } from '../collections/stored-value.js'
import { planEntryWrites } from '../collections/write-entry.js'
import { displacesRivals, type Claim } from '../conversion/unique-owners.js'
import type { HostRuntimeInit } from '../host-types.js'
import { listKeySpaces, stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { iterateEntryChunks } from '../state/merged-entries.js'
import type { StoredMetaRecord } from '../state/meta.js'
import { markStatesWithUniqueWrites } from '../state/set-aside.js'
import { toPrefixKeyRange } from '../state/view.js'
import { byteKeyToBuffer, type ByteKey } from '../state/write-layer.js'
import { deleteSubscriptionHistoryIds } from '../watch/history-ids.js'
import type { InPlaceChange, StateVersionChange } from '../record/changes.js'
import { writeMetaRecord, type HostDatabaseContext } from '../record/meta-record.js'
import { listCreatedCollections } from './created-collections.js'
import { runTransform } from './transform.js'

export interface CollectionsInit extends HostDatabaseContext, Pick<HostRuntimeInit, 'onProgress'> {
  readonly code: LoadedCode
  /** Set in a rehearsal. It must report an entry that a real rollback would set aside, because nothing new has been written yet. */
  readonly refusesMisfits?: boolean
}

interface Accesses {
  readonly old: OldStateAccessForTransform
  readonly built: NewStateAccessForTransform
}

/** Two entries that have the same row in a unique index. `owner` has come first. */
interface Duplicate {
  readonly collection: MountedCollection
  readonly index: MountedIndex
  readonly row: ByteKey
  readonly owner: ByteKey
  readonly key: ByteKey
}

/** The duplicates of one entry. */
type Duplicates = readonly [Duplicate, ...Duplicate[]]

/**
 * Prepares the collections of the version that the plan serves. Returns the catalogs that the change must record.
 * @throws InstarError TransformFailed, which names two entries that violate a unique index
 */
export async function prepareCollectionsForChange(
  init: CollectionsInit,
  change: StateVersionChange
): Promise<Pick<StateMeta, 'collections'>> {
  const { from, to, made } = change
  const [space, meta] = [to.spaces.object, { ...to, ...(await prepareIndexes(init, change)) }]
  // A kept copy, and the state of a twin, have their own catalog.
  if (init.plan.rollBack !== undefined && made === undefined && space !== from.spaces.object) return pickCatalogs(meta)
  const types = to.current === init.plan.object.version ? init.code.object.collections : new Map()
  const created = await listCreatedCollections(init, change, types)
  const isSame = isSameJson(created, meta.collections?.[space]?.created ?? [])
  return pickCatalogs(isSame ? meta : updateCatalog(meta, space, { created }))
}

/** Builds the missing indexes, or marks the state of a rollback. An earlier step of the same switch only passes the former indexes on. */
async function prepareIndexes(
  init: CollectionsInit,
  change: StateVersionChange
): Promise<Pick<StateMeta, 'collections'>> {
  const { from, to, made, step, inPlace } = change
  const [types, space] = [init.code.object.collections, to.spaces.object]
  const before = from.collections?.[from.spaces.object]
  if (to.current !== init.plan.object.version) {
    const former = init.plan.rollBack === undefined ? listFormerIndexes(change, []) : (before?.former ?? {})
    const isPassed = Object.keys(former).length > 0 && (init.plan.rollBack === undefined || inPlace === undefined)
    return isPassed ? pickCatalogs(updateCatalog(to, space, { former })) : {}
  }
  if (init.plan.rollBack !== undefined && inPlace !== undefined)
    return pickCatalogs(
      updateCatalog(to, space, { rolledBackFrom: from.current, fitting: listFitting(types, change, inPlace) })
    )
  if (init.plan.rollBack !== undefined || (step !== undefined && 'restoresCollections' in step)) {
    // A kept copy, and the state of a twin, have only been written by the old class.
    if (types.size === 0 || (made === undefined && space !== from.spaces.object)) return {}
    return pickCatalogs(
      updateCatalog(to, space, { rolledBackFrom: from.current, ...omitUndefined({ former: before?.former }) })
    )
  }
  if (types.size === 0 && before === undefined) return {}
  const added = await buildMissingIndexes(
    init,
    types,
    to,
    space,
    ([
      {
        collection: { prefix },
        index,
        owner,
        key
      }
    ]) => {
      const { message } = createDuplicateError(index, prefix + owner, prefix + key)
      const what = `Version ${to.current} of ${init.plan.className} cannot be installed, because ${message}. Correct one of them first.`
      throw new InstarError('TransformFailed', what)
    }
  )
  const maintained = listIndexDefinitions(types).flatMap(each => indexSpacesOf(to, space)[computeIndexId(each)] ?? [])
  const former = listFormerIndexes(change, maintained)
  return pickCatalogs(updateCatalog(addIndexesToCatalog(to, space, added), space, { former }))
}

/** Lists the unique indexes from before a switch, except those in the key spaces that the new version maintains. */
function listFormerIndexes({ from }: StateVersionChange, maintained: readonly string[]): IndexSpaces {
  const { indexes = {}, former, types } = from.collections?.[from.spaces.object] ?? {}
  const unique = Object.entries(indexes).filter(([id, each]) => isUniqueIndexId(id) && !maintained.includes(each))
  // Only a state that has been served has `types`. Any other one lies between two steps of this switch.
  return { ...(types === undefined && former), ...Object.fromEntries(unique) }
}

/** Lists the collections that need no validation after a conversion is undone, because the old types have accepted each write. */
function listFitting(
  types: CollectionTypes,
  { made }: StateVersionChange,
  { code, conversion }: InPlaceChange
): string[] {
  const [expected, validated] = [computeFingerprints(types), computeFingerprints(code.types.old)]
  const reversed = made === undefined ? [] : conversion.layout.rebuilt
  return [...types.keys()].filter(name => expected[name] === validated[name] && !reversed.includes(name))
}

/**
 * Places the collections of a state that a transform reads. A state between two upgrades has no indexes, so they are built first. They are
 * deleted later as unused.
 */
export async function mountSourceCollections(
  init: CollectionsInit,
  types: CollectionTypes,
  meta: StateMeta,
  space: string
): Promise<readonly MountedCollection[]> {
  const added = await buildMissingIndexes(init, types, meta, space, () => false)
  return mountCollections(types, toKeySpacePrefix(space), { ...indexSpacesOf(meta, space), ...added })
}

/** Finishes a rollback, builds the missing indexes of all served states, and forgets all other indexes. Call it before the first call. */
export async function reconcileCollections(init: CollectionsInit, stored: StoredMetaRecord): Promise<StateMeta> {
  const { collections: known = {} } = stored.meta
  const served = mapKeySpacesToCode(stored.meta.spaces, init.code)
  // The copy that a rollback restores does not change, so its indexes stay right.
  const copied = stored.meta.before === undefined ? [] : listKeySpaces(stored.meta.before.spaces)
  const collections = Object.fromEntries(
    Object.entries(known).filter(([space]) => copied.includes(space) && !served.has(space))
  )
  let current = stored
  for (const [space, { collections: types }] of served) {
    if (types.size === 0) {
      const { former = {}, created = [] } = known[space] ?? {}
      if (Object.keys(former).length + created.length > 0)
        collections[space] = { indexes: {}, former, ...pickCreated(created) }
      continue
    }
    const repair = new StateRepair(init, current, space)
    collections[space] = await repair.run(types)
    current = repair.stored
  }
  if (isSameJson(collections, known)) return current.meta
  const { collections: _replaced, ...rest } = current.meta
  const meta = Object.keys(collections).length === 0 ? rest : { ...rest, collections }
  return (await writeMetaRecord(init, { ...current, meta })).meta
}

/** Whether each served state already has exactly the indexes of its code, so that a running host can switch to that code. */
export function maintainsListedIndexes(meta: StateMeta, code: LoadedCode): boolean {
  return [...mapKeySpacesToCode(meta.spaces, code)].every(([space, { collections }]) => {
    const ids = new Set(listIndexDefinitions(collections).map(computeIndexId))
    return isSameJson([...ids].sort(), Object.keys(indexSpacesOf(meta, space)).sort())
  })
}

/** Makes one state fit the collections of its class. */
class StateRepair {
  /** The `meta` record on the disk. It changes when the first entry is set aside. */
  stored: StoredMetaRecord
  readonly #init: CollectionsInit
  readonly #space: string
  readonly #catalog: CollectionCatalog
  readonly #accesses: Accesses
  #aside: ByteKey | undefined

  constructor(init: CollectionsInit, stored: StoredMetaRecord, space: string) {
    const assertOpen = (): void => init.signal.throwIfAborted()
    this.stored = stored
    this.#init = init
    this.#space = space
    this.#catalog = stored.meta.collections?.[space] ?? { indexes: {} }
    this.#accesses = {
      old: new OldStateAccessForTransform(init.db, () => undefined, assertOpen),
      built: new NewStateAccessForTransform(init.db, assertOpen)
    }
  }

  /** Returns the state's new catalog. */
  async run(types: CollectionTypes): Promise<CollectionCatalog> {
    const { indexes: existing, types: written, former, created = [], rolledBackFrom, fitting = [] } = this.#catalog
    const [definitions, prefix] = [listIndexDefinitions(types), toKeySpacePrefix(this.#space)]
    const fingerprints = computeFingerprints(types)
    for (const collection of rolledBackFrom === undefined ? [] : mountCollections(types, prefix, existing)) {
      const { name, hasHiddenRules } = collection.type
      if (fitting.includes(name)) continue
      if (hasHiddenRules || written?.[name] !== fingerprints[name]) await this.#fitEntries(collection)
    }
    const added = nameMissingIndexes(definitions, this.#space, existing, this.#init.random)
    const all = { ...existing, ...added }
    for (const collection of mountCollections(types, prefix, all))
      await buildIndexes(this.#accesses, collection, added, duplicates => this.#resolve(duplicates))
    const indexes = Object.fromEntries(definitions.map(computeIndexId).map(id => [id, all[id] as string]))
    const keepsFormer = rolledBackFrom === undefined && Object.keys(former ?? {}).length > 0
    return { indexes, types: fingerprints, ...(keepsFormer && omitUndefined({ former })), ...pickCreated(created) }
  }

  async #fitEntries(collection: MountedCollection): Promise<void> {
    const { type } = collection
    await forEachEntry(this.#accesses, collection, (key, bytes) => {
      const problem = type.findProblem(key, bytes)
      return problem === undefined ? undefined : this.#fitEntry(collection, key, bytes, problem)
    })
  }

  async #fitEntry(collection: MountedCollection, key: ByteKey, bytes: Buffer, problem: string): Promise<void> {
    await this.#setAside(collection, key, problem)
    try {
      const decoded = collection.type.decodeKey(key)
      const isKeyValid = collection.type.encodeKey(decoded) === key
      const fitted = isKeyValid ? encodeFittingPart(collection, decoded, decodeStoredValue(bytes)) : undefined
      this.#replace(collection, key, fitted ?? null)
    } catch {
      // The value is not JSON, or the rest of it would violate a unique index. Its original is set aside.
      this.#replace(collection, key, null)
    }
  }

  /** Removes either an entry or all its rivals. The entry that had a row before the upgrade stays. */
  async #resolve(duplicates: Duplicates): Promise<boolean> {
    const isWinner = displacesRivals(duplicates.map(each => this.#findClaim(each)))
    for (const { collection, index, owner, key } of isWinner ? duplicates : [duplicates[0]]) {
      const duplicate = createDuplicateError(index, collection.prefix + owner, collection.prefix + key)
      await this.#setAside(collection, isWinner ? owner : key, messageOf(duplicate))
      this.#replace(collection, isWinner ? owner : key, null)
    }
    return isWinner
  }

  #findClaim({ index, row, owner, key }: Duplicate): Claim {
    const [former] = mountIndexes([index], this.#catalog.former ?? {})
    const first = former && this.#accesses.old.read(former.prefix + row.slice(index.prefix.length))?.toString('latin1')
    return first === key ? 'entry' : first === owner ? 'rival' : undefined
  }

  /** Buffers a copy of an entry for the operator. If the entry has been fitted already, its original stays. */
  async #setAside({ prefix }: MountedCollection, key: ByteKey, problem: string): Promise<void> {
    const { built } = this.#accesses
    if (this.#init.refusesMisfits === true) {
      const what = `The rollback writes the entry ${formatStateKey(prefix + key)}, which ${this.#init.plan.className} cannot keep: ${problem}.`
      throw new InstarError('TransformFailed', what)
    }
    this.#aside ??= await this.#createAsideSpace()
    const copy = this.#aside + stripKeySpacePrefix(prefix + key)
    if (built.read(copy) === undefined) built.bufferWrite(copy, built.read(prefix + key) ?? null)
  }

  /** Records a key space for the originals before it has an entry. Otherwise a cleanup after a kill would delete them. */
  async #createAsideSpace(): Promise<ByteKey> {
    const space = `${this.#space}.${Math.floor(this.#init.random() * 0x1_0000_0000).toString(36)}.lossy`
    const writer = this.#catalog.rolledBackFrom ?? this.stored.meta.current
    const meta = markStatesWithUniqueWrites(this.stored.meta, [space], writer)
    this.stored = await writeMetaRecord(this.#init, { ...this.stored, meta }, deleteSubscriptionHistoryIds())
    return toKeySpacePrefix(space)
  }

  #replace(collection: MountedCollection, key: ByteKey, bytes: Buffer | null): void {
    const { built } = this.#accesses
    for (const write of planEntryWrites({ read: each => built.read(each) }, collection, key, bytes))
      built.bufferWrite(...write)
  }
}

/** Builds the indexes that the catalog of a state lacks, within the time limit of a transform. Returns their key spaces. */
async function buildMissingIndexes(
  init: CollectionsInit,
  types: CollectionTypes,
  meta: StateMeta,
  space: string,
  resolve: (duplicates: Duplicates) => boolean
): Promise<IndexSpaces> {
  const added = nameMissingIndexes(listIndexDefinitions(types), space, indexSpacesOf(meta, space), init.random)
  if (Object.keys(added).length === 0) return added
  const to = init.plan.object.version
  await runTransform(init, to, `version ${to} of ${init.plan.className}`, async accesses => {
    for (const collection of mountCollections(types, toKeySpacePrefix(space), added))
      await buildIndexes(accesses, collection, added, resolve)
  })
  init.onProgress({ stage: 'transformed', to })
  return added
}

/**
 * Writes the rows of those indexes of a collection that have a key space in `spaces`.
 * @param resolve returns whether the later entry gets its rows
 */
async function buildIndexes(
  accesses: Accesses,
  collection: MountedCollection,
  spaces: IndexSpaces,
  resolve: (duplicates: Duplicates) => boolean | Promise<boolean>
): Promise<void> {
  const [{ built }, indexes] = [accesses, mountIndexes(collection.type.indexes, spaces)]
  if (indexes.length === 0) return
  await forEachEntry(accesses, collection, async (key, bytes) => {
    const [rows, duplicates] = [listRows(indexes, key, bytes), new Array<Duplicate>()]
    for (const { index, row } of rows) {
      const owner = (index.isUnique ? built.read(row)?.toString('latin1') : undefined) ?? key
      if (owner !== key) duplicates.push({ collection, index, row, owner, key })
    }
    const [first, ...others] = duplicates
    if (first !== undefined && !(await resolve([first, ...others]))) return
    for (const { row } of rows) built.bufferWrite(row, byteKeyToBuffer(key))
  })
}

/** Visits the entries of a collection, and stores the buffered writes. It flushes only between two entries, so each visit is atomic. */
async function forEachEntry(
  { old, built }: Accesses,
  { prefix }: MountedCollection,
  visit: (key: ByteKey, bytes: Buffer) => Promise<void> | undefined
): Promise<void> {
  for await (const part of iterateEntryChunks(old.all(toPrefixKeyRange(prefix)))) {
    for (const [key, bytes] of part) await visit(key.slice(prefix.length), bytes)
    if (built.isFull) await built.flush()
  }
  await built.flush()
}

function pickCreated(created: readonly string[]): Pick<CollectionCatalog, 'created'> {
  return created.length === 0 ? {} : { created }
}

function pickCatalogs({ collections }: StateMeta): Pick<StateMeta, 'collections'> {
  return omitUndefined({ collections })
}
