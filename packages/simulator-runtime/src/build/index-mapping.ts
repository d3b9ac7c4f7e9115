// Lets a background build write the rows of indexes. A row is one more key that an entry's conversion writes. So the build replaces the rows
// of a changed entry, and reports two entries with the same row in a unique index as a conflict.

import type { MountedCollection } from '../collections/catalog.js'
import { describeUniqueIndex, listRows, type MountedIndex } from '../collections/indexes.js'
import { byteKeyToBuffer, WriteLayer, type ByteKey } from '../state/write-layer.js'
import { MappingKeyConflictError } from './entry-converter.js'
import type { StateMapping } from './state-mapping.js'

type IndexedCollection = Pick<MountedCollection, 'prefix' | 'indexes'>

/** Returns the mapping that builds the indexes of these collections, and leaves their entries where they are. */
export function createIndexMapping(collections: readonly IndexedCollection[], notes: ByteKey): StateMapping {
  return {
    sources: collections.map(each => each.prefix),
    notes,
    initial: new WriteLayer(),
    toTargetKey: () => undefined,
    toSourceKey: () => undefined,
    findRelatedKey: () => undefined,
    describeConflict: row => describeConflict(collections, row),
    apply(source, value, { made }) {
      for (const [row, key] of listRowWrites(collections, [[source, value]])) void made.write(row, key)
    }
  }
}

/** Extends a mapping, so that it also builds the indexes of the collections that it writes. */
export function withIndexRows(mapping: StateMapping, collections: readonly IndexedCollection[]): StateMapping {
  if (collections.every(each => each.indexes.length === 0)) return mapping
  const initial = new WriteLayer()
  initial.merge(mapping.initial)
  for (const [row, key] of listRowWrites(collections, mapping.initial.entries)) initial.entries.set(row, key)
  return {
    ...mapping,
    initial,
    describeConflict: row => describeConflict(collections, row),
    async apply(source, value, { old, made }) {
      const written = new Map<ByteKey, Buffer | null>()
      const write = (key: ByteKey, bytes: Buffer | null) => {
        written.set(key, bytes)
        return made.write(key, bytes)
      }
      await mapping.apply(source, value, { old, made: { ...made, write } })
      for (const [row, key] of listRowWrites(collections, written)) void made.write(row, key)
    }
  }
}

/** Creates the error for two entries with the same fields in a unique index. Both keys are full database keys. */
export function createDuplicateError(index: MountedIndex, owner: ByteKey, key: ByteKey): MappingKeyConflictError {
  return new MappingKeyConflictError(owner, key, describeDuplicates(index))
}

function listRowWrites(
  collections: readonly IndexedCollection[],
  entries: Iterable<readonly [ByteKey, Buffer | null]>
): Array<[ByteKey, Buffer]> {
  const owners = new Map<ByteKey, ByteKey>()
  for (const [fullKey, bytes] of entries) {
    const { prefix = '', indexes = [] } = collections.find(each => fullKey.startsWith(each.prefix)) ?? {}
    const key = fullKey.slice(prefix.length)
    for (const { index, row } of listRows(indexes, key, bytes)) {
      const owner = owners.get(row) ?? key
      if (owner !== key) throw createDuplicateError(index, prefix + owner, fullKey)
      owners.set(row, key)
    }
  }
  return Array.from(owners, ([row, key]) => [row, byteKeyToBuffer(key)])
}

function describeConflict(collections: readonly IndexedCollection[], row: ByteKey): string | undefined {
  const index = collections.flatMap(each => each.indexes).find(each => row.startsWith(each.prefix))
  return index && describeDuplicates(index)
}

function describeDuplicates(index: MountedIndex): string {
  return `have the same ${describeUniqueIndex(index)}`
}
