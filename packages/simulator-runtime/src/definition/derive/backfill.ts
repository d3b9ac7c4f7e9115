// A backfill is an `up` that computes a value which an entry has never stored. A read shows the default of such a field, so only the
// stored form distinguishes a backfill from an overwritten value.

import { isObjectWithFields, type PlainObject } from './values.js'

/**
 * Returns a value without the defaults that its read has filled in.
 * @param stored the value as it is stored. Only the presence of its parts matters
 */
export function omitUnstoredParts(read: unknown, stored: unknown): unknown {
  if (stored === undefined) return undefined
  if (Array.isArray(read) && Array.isArray(stored)) return read.map((item, i) => omitUnstoredParts(item, stored[i]))
  if (!isObjectWithFields(read) || !hasFieldsOf(stored, read)) return read
  return Object.fromEntries(Object.entries(read).map(([key, field]) => [key, omitUnstoredParts(field, stored[key])]))
}

/**
 * Returns an old value with the parts that `up` and then `down` have filled in. All parts that had content stay as they are.
 * @param stored the result of {@link omitUnstoredParts}
 */
export function addFilledParts(stored: unknown, restored: unknown): unknown {
  if (stored === undefined || (!isFilled(stored) && isFilled(restored))) return restored
  if (Array.isArray(stored) && Array.isArray(restored))
    return stored.map((item, i) => addFilledParts(item, restored[i]))
  if (!isObjectWithFields(stored) || !isObjectWithFields(restored)) return stored
  const keys = Object.keys({ ...stored, ...restored })
  return Object.fromEntries(keys.map(key => [key, addFilledParts(stored[key], restored[key])]))
}

/** Whether a value has content. `null`, and an empty text, list or object have none. */
export function isFilled(value: unknown): boolean {
  if (Array.isArray(value)) return value.length > 0
  if (isObjectWithFields(value)) return Object.keys(value).length > 0
  return value !== undefined && value !== null && value !== ''
}

/** The stored JSON of an object can be a wrapper with other fields. The read value then counts as stored. */
function hasFieldsOf(stored: unknown, read: PlainObject): stored is PlainObject {
  return isObjectWithFields(stored) && Object.keys(stored).every(key => Object.hasOwn(read, key))
}
