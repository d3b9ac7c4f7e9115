// The catalog of a state says which of its indexes are complete, and where their rows are. It is part of the `meta` record.
//
// One rule keeps indexes right through upgrades, rollbacks and crashes: before a host serves a call, the catalog lists exactly the indexes
// that this host maintains. The host builds a missing index, and forgets any other; see `../open/reconcile-collections.ts`.

import type { CollectionCatalog, StateMeta, UnfinishedConversion } from '@instar/formats'
import { toKeySpacePrefix } from '../state/key-spaces.js'
import type { ByteKey } from '../state/write-layer.js'
import type { CollectionType, CollectionTypes } from './collection-type.js'
import { computeIndexId, toCollectionPrefix, type IndexDefinition, type MountedIndex } from './indexes.js'

/** The key space of each index, by the index's id. */
export type IndexSpaces = CollectionCatalog['indexes']

/** A collection at its place in the database. */
export interface MountedCollection {
  readonly type: CollectionType
  readonly prefix: ByteKey
  /** The indexes that exist there. A state that is still being built has none. */
  readonly indexes: readonly MountedIndex[]
}

/** Returns the key spaces of the indexes that have been built for the state in `space`. */
export function indexSpacesOf(meta: StateMeta, space: string): IndexSpaces {
  return meta.collections?.[space]?.indexes ?? {}
}

/** Lists the collections that a patch has created in the object's state; see `../open/created-collections.ts`. */
export function createdCollectionsOf({ collections, spaces }: StateMeta): readonly string[] {
  return collections?.[spaces.object]?.created ?? []
}

/** Returns the key space with the first owners of a conversion's old unique values. It outlives the sweep, so a revert can take it over. */
export function toOwnersKeySpace({ space, owners }: UnfinishedConversion): string {
  return owners ?? `${space}.cursor`
}

/** Places collections in the state with this key prefix. */
export function mountCollections(
  types: CollectionTypes,
  statePrefix: ByteKey,
  spaces: IndexSpaces = {}
): readonly MountedCollection[] {
  return [...types.values()].map(type => ({
    type,
    prefix: toCollectionPrefix(statePrefix, type.name),
    indexes: mountIndexes(type.indexes, spaces)
  }))
}

/** Places those of the indexes that have a key space. */
export function mountIndexes(indexes: readonly IndexDefinition[], spaces: IndexSpaces): MountedIndex[] {
  return indexes.flatMap(index => {
    const space = spaces[computeIndexId(index)]
    return space === undefined ? [] : { ...index, prefix: toKeySpacePrefix(space) }
  })
}

/**
 * Names a key space for each index that `existing` lacks. The names contain a random number, because an earlier attempt may have left rows
 * behind. They begin with the name of the state and a dot.
 */
export function nameMissingIndexes(
  indexes: readonly IndexDefinition[],
  space: string,
  existing: IndexSpaces,
  random: () => number
): IndexSpaces {
  const missing = indexes.map(computeIndexId).filter(id => existing[id] === undefined)
  const attempt = missing.length === 0 ? '' : Math.floor(random() * 0x1_0000_0000).toString(36)
  return Object.fromEntries(missing.map((id, i) => [id, `${space}.${attempt}.${i}`]))
}

/** Returns a `meta` record in which the catalog of one state has these further indexes. */
export function addIndexesToCatalog(meta: StateMeta, space: string, added: IndexSpaces): StateMeta {
  if (Object.keys(added).length === 0) return meta
  return updateCatalog(meta, space, { indexes: { ...indexSpacesOf(meta, space), ...added } })
}

/** Returns a `meta` record in which the catalog of one state has these fields. */
export function updateCatalog(meta: StateMeta, space: string, fields: Partial<CollectionCatalog>): StateMeta {
  const catalog = { indexes: {}, ...meta.collections?.[space], ...fields }
  return { ...meta, collections: { ...meta.collections, [space]: catalog } }
}

export function listIndexDefinitions(types: CollectionTypes): IndexDefinition[] {
  return [...types.values()].flatMap(each => each.indexes)
}
