// The rows of an index. Each index has a key space of its own, so no reader of the state sees its rows.
//
// - A row's key is the encoded fields, followed by the entry's key. Its value is the entry's key.
// - In a unique index, a row's key is only the fields. So one read finds a duplicate, and no range is needed.
//
// An index is plain data. So the running host can build the indexes of the next version without loading that version's code.

import { sha256Hex } from '@instar/formats'
import { formatLiteral } from '../definition/derive/shapes/shape.js'
import { isObjectWithFields, type PlainObject } from '../definition/derive/values.js'
import type { ByteKey } from '../state/write-layer.js'
import { encodeParts, isSortable } from './ordered-key.js'
import { decodeStoredText, decodeStoredValue } from './stored-value.js'

/** One index of a collection. */
export interface IndexDefinition {
  readonly collection: string
  readonly name: string
  readonly isUnique: boolean
  readonly fields: ReadonlyArray<readonly PathStep[]>
}

/** One field name in a path. */
export interface PathStep {
  readonly key: string
  /** Set if the field is a list, and the path continues in each item. */
  readonly isList?: true
  /** The field's defaults, for entries that were written before the field existed. The first one that matches applies. */
  readonly defaults?: readonly FieldDefault[]
}

/** The default of a field in one option of a union, or in the only object that has the field. */
export interface FieldDefault {
  /** The fields that identify the option. */
  readonly tags: readonly OptionTag[]
  /** The tags of each enclosing object on the path, from the outermost one. Absent if none has a tag. */
  readonly outer?: ReadonlyArray<readonly OptionTag[]>
  /** The default as stored JSON. */
  readonly json: string
}

/** A field that an object must have, and the text of each value that the field may have. Without a text, it may have any value. */
export type OptionTag = readonly [key: string, ...literals: string[]]

/** An index, and the key prefix of its rows. */
export interface MountedIndex extends IndexDefinition {
  readonly prefix: ByteKey
}

const uniqueSuffix = '-unique'

/** Returns the id of an index. Two indexes with the same id have the same rows, so an index can be renamed without a build. */
export function computeIndexId({ collection, fields, isUnique }: IndexDefinition): string {
  return sha256Hex(JSON.stringify([collection, fields])).slice(0, 16) + (isUnique ? uniqueSuffix : '')
}

export function isUniqueIndexId(id: string): boolean {
  return id.endsWith(uniqueSuffix)
}

/** Returns the key prefix of a collection's entries, within the key prefix of their state. */
export function toCollectionPrefix(statePrefix: ByteKey, name: string): ByteKey {
  return `${statePrefix}!${name}!`
}

/** Whether an index allows only one entry with these fields. As in SQL, an absent or null field equals no other. */
export function isExclusive({ isUnique }: IndexDefinition, fields: readonly unknown[]): boolean {
  return isUnique && fields.every(field => field !== undefined && field !== null)
}

/** Returns the database key of the row that the entry `key` has for these fields. */
export function toRowKey(index: MountedIndex, fields: readonly unknown[], key: ByteKey): ByteKey {
  return index.prefix + encodeParts(fields) + (isExclusive(index, fields) ? '' : key)
}

/** Lists an entry's rows in these indexes. An absent entry has none, and neither has an adopted entry that is not JSON. */
export function listRows(
  indexes: readonly MountedIndex[],
  key: ByteKey,
  bytes: Buffer | null | undefined
): Array<{ readonly index: MountedIndex; readonly row: ByteKey }> {
  if (indexes.length === 0 || bytes === undefined || bytes === null) return []
  let value: unknown
  try {
    value = decodeStoredValue(bytes)
  } catch {
    // The rehearsal reports such an entry.
    return []
  }
  // This runs for each write, so it uses loops, which are several times as fast as `flatMap`.
  const rows: Array<{ index: MountedIndex; row: ByteKey }> = []
  for (const index of indexes) {
    const columns = index.fields.map(path => listFieldValues(value, path))
    const list = columns.find(each => each.length !== 1) ?? [undefined]
    for (const item of list)
      rows.push({
        index,
        row: toRowKey(
          index,
          columns.map(each => (each === list ? item : each[0])),
          key
        )
      })
  }
  return rows
}

/** Describes a unique index for messages, as in `email in the unique index byEmail`. */
export function describeUniqueIndex(index: IndexDefinition): string {
  return `${formatIndexPaths(index).join(' and ')} in the unique index ${index.name}`
}

/** Returns the paths of an index as its author has written them, such as `watchers[].id`. */
export function formatIndexPaths({ fields }: IndexDefinition): string[] {
  return fields.map(path => path.map(({ key, isList }) => (isList ? `${key}[]` : key)).join('.'))
}

/** Returns the one value at a path, or one value for each item if the path passes through a list. */
export function listFieldValues(value: unknown, path: readonly PathStep[]): unknown[] {
  return readPath(value, path, [], [])
}

/** @param outer the values through which the path has already passed */
function readPath(value: unknown, path: readonly PathStep[], outer: unknown[], found: unknown[]): unknown[] {
  const step = path[outer.length]
  if (step === undefined) {
    found.push(isSortable(value) ? value : undefined)
    return found
  }
  const { key, isList } = step
  let field: unknown
  if (isObjectWithFields(value)) field = Object.hasOwn(value, key) ? value[key] : readDefault(value, step, outer)
  outer.push(value)
  if (isList === undefined) readPath(field, path, outer, found)
  else for (const item of Array.isArray(field) ? field : []) readPath(item, path, outer, found)
  outer.pop()
  return found
}

function readDefault(object: PlainObject, { defaults }: PathStep, outer: readonly unknown[]): unknown {
  const found = defaults?.find(
    each => hasTags(object, each.tags) && (each.outer ?? []).every((tags, i) => hasTags(outer[i] as PlainObject, tags))
  )
  return found && decodeStoredText(found.json)
}

function hasTags(object: PlainObject, tags: readonly OptionTag[]): boolean {
  return tags.every(([key, ...literals]) =>
    literals.length === 0 ? Object.hasOwn(object, key) : literals.includes(formatLiteral(object[key]))
  )
}
