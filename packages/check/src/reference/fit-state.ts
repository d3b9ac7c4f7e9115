import { encodeFittingPart, listRows, type ByteKey, type CollectionTypes } from '@instar/simulator-runtime/internal'
import { decodeStoredValue, findCollection, type StoredEntries } from './memory-state.js'

/**
 * Returns the entries that a rollback leaves to a class with these collections. An entry that does not have its type is cut or removed. Of
 * two entries that violate a unique index, the later one is removed.
 */
export function fitToCollections(entries: StoredEntries, types: CollectionTypes): StoredEntries {
  if (types.size === 0) return entries
  const [fitted, taken] = [new Map<ByteKey, Buffer>(), new Set<ByteKey>()]
  for (const [stored, original] of entries) {
    const found = findCollection(types, stored)
    if (found === undefined) {
      fitted.set(stored, original)
      continue
    }
    const { type, key } = found
    const bytes =
      type.findProblem(key, original) === undefined
        ? original
        : encodeFittingPart({ type }, type.decodeKey(key), decodeStoredValue(original))
    const unique = type.indexes.flatMap(each =>
      each.isUnique ? { ...each, prefix: `${type.name}/${each.name}/` } : []
    )
    const rows = listRows(unique, key, bytes).map(each => each.row)
    if (bytes === undefined || rows.some(row => taken.has(row))) continue
    for (const row of rows) taken.add(row)
    fitted.set(stored, bytes)
  }
  return fitted
}
