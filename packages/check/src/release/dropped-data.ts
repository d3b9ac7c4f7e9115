import { isDeclaredLoss } from '@instar/formats'
import { encodeStoredValue, type ByteKey, type CollectionTypes } from '@instar/simulator-runtime/internal'
import { isPlainObject } from '../arguments/nested-values.js'
import {
  createDropMatcher,
  decodeStoredValue,
  formatEntryKey,
  toDataName,
  type StoredEntries
} from '../reference/memory-state.js'

/** The name in `drops` that stands for all data outside collections. */
const untypedDataName = 'entries'

/** Returns a state without the sublevels, collections and fields that `drops` names. A declaration of some rows removes all rows. */
export function withoutDroppedData(
  entries: StoredEntries,
  types: CollectionTypes,
  drops: readonly string[]
): StoredEntries {
  const kept = new Map<ByteKey, Buffer>()
  const isNamed = createDropMatcher(drops)
  for (const [key, bytes] of entries) {
    const name = toDataName(key)
    if (drops.includes(untypedDataName) && !types.has(name)) continue
    const below = drops.filter(each => each.startsWith(`${name}.`))
    const isDropped = isNamed(key) || isDeclaredLoss(drops, formatEntryKey(key))
    if (isDropped || below.some(each => each.includes('='))) continue
    kept.set(key, below.length === 0 ? bytes : withoutFields(bytes, name, below))
  }
  return kept
}

/** Removes the outermost field of each path. */
function withoutFields(bytes: Buffer, name: string, paths: readonly string[]): Buffer {
  const value = decodeStoredValue(bytes)
  if (!isPlainObject(value)) return bytes
  const declared = paths.map(path => `${name}.${path.slice(name.length + 1).replace(/[.[].*/s, '')}`)
  const fields = Object.entries(value).filter(([field]) => !isDeclaredLoss(declared, `${name}.${field}`))
  return encodeStoredValue(Object.fromEntries(fields))
}
