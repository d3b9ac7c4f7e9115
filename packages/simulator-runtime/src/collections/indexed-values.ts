// Questions about the indexed fields of a value that its rows cannot answer, because the rows are too large to build or too coarse.

import { listFieldValues, type IndexDefinition } from './indexes.js'

/** The number of an entry's rows, and the approximate size of their fields and keys. */
export interface RowsSize {
  readonly rows: number
  readonly bytes: number
}

/** The size of a field that is no text, such as a number or a date. */
const simpleFieldBytes = 17

/** Measures the rows of a value without building them. Equal items of a list count separately. */
export function measureRows(indexes: readonly IndexDefinition[], keyBytes: number, value: unknown): RowsSize {
  let [rows, bytes] = [0, 0]
  for (const { fields } of indexes) {
    let [count, listBytes, repeatedBytes] = [1, 0, keyBytes]
    for (const path of fields) {
      const items = listFieldValues(value, path)
      let size = 0
      for (const item of items) size += measureField(item)
      if (items.length === 1) repeatedBytes += size
      else [count, listBytes] = [items.length, size]
    }
    rows += count
    bytes += listBytes + count * repeatedBytes
  }
  return { rows, bytes }
}

/** Whether a row cannot tell a field from other ones. A row holds U+FFFD in place of each half of a surrogate pair. */
export function isAmbiguousInRows(field: unknown): boolean {
  return typeof field === 'string' && (field.includes('\ufffd') || !field.isWellFormed())
}

/** Whether a value really has the ambiguous ones among the first fields of an index. */
export function hasAmbiguousFields(index: IndexDefinition, fields: readonly unknown[], value: unknown): boolean {
  return index.fields.every(
    (path, at) => !isAmbiguousInRows(fields[at]) || listFieldValues(value, path).includes(fields[at])
  )
}

function measureField(field: unknown): number {
  if (typeof field === 'string') return Buffer.byteLength(field)
  return field instanceof Uint8Array ? 2 * field.length : simpleFieldBytes
}
