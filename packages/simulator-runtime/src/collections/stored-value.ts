// Encodes the values of a collection. They are plain JSON, so a collection can adopt a sublevel in place, and any reader of JSON can read
// them. A part that JSON lacks becomes an object with one tagged field, such as `{ "$instar.date": "2027-01-04T12:00:00.000Z" }`.
//
// The tagged JSON of calls would not do, because it gives a meaning to each string that begins with `$`, as a stored password hash does.

import type { PlainObject } from '../definition/derive/values.js'

const tagPrefix = '$instar.'

const decoders: Readonly<Record<string, (content: never) => unknown>> = {
  [`${tagPrefix}date`]: (text: string) => new Date(text),
  [`${tagPrefix}bytes`]: (text: string) => Uint8Array.from(Buffer.from(text, 'base64')),
  [`${tagPrefix}buffer`]: (text: string) => Buffer.from(text, 'base64'),
  [`${tagPrefix}bigint`]: BigInt,
  [`${tagPrefix}number`]: Number,
  [`${tagPrefix}undefined`]: () => undefined,
  // An author's object that looks like a tagged one is stored as the list of its fields.
  [`${tagPrefix}object`]: (fields: Array<[string, unknown]>) =>
    Object.fromEntries(fields.map(([key, field]) => [key, untag(field)]))
}

/** Encodes a value. A field that is `undefined` is left out. @throws TypeError with the path of a part that cannot be stored, such as a Map */
export function encodeStoredValue(value: unknown): Buffer {
  return Buffer.from(JSON.stringify(isPlainJson(value) ? value : tag(value, [])))
}

/** The last result of {@link encodeForNextReader}, until it is decoded. */
let offered: { readonly bytes: Buffer; readonly value: unknown } | undefined

/**
 * Like {@link encodeStoredValue}, but if these bytes are the next to be decoded, their reader gets `value` itself, once. That saves a fifth
 * of the time for reading an unconverted entry. No other code may hold a part of the value.
 */
export function encodeForNextReader(value: unknown): Buffer {
  offered = { bytes: encodeStoredValue(value), value }
  return offered.bytes
}

/** Reverses {@link encodeStoredValue}. @throws SyntaxError if the bytes are not JSON */
export function decodeStoredValue(bytes: Buffer): unknown {
  const last = offered
  offered = undefined
  if (last?.bytes === bytes) return last.value
  return decodeStoredText(bytes.toString())
}

/** Like {@link decodeStoredValue}, but for the text of the bytes. */
export function decodeStoredText(text: string): unknown {
  return text.includes(`{"${tagPrefix}`) ? untag(JSON.parse(text)) : JSON.parse(text)
}

/** Returns a value as a read would return it. The result shares no part with the original. */
export function copyStoredValue(value: unknown): unknown {
  return decodeStoredText(encodeStoredValue(value).toString())
}

/** Whether JSON keeps a value as it is. Most values are, and `JSON.stringify` is then several times as fast as with a replacer. */
function isPlainJson(value: unknown): boolean {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return true
  if (typeof value !== 'object') return Number.isFinite(value)
  if (Array.isArray(value)) {
    for (const item of value) if (!isPlainJson(item)) return false
    return true
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) return false
  for (const key in value) {
    const field = (value as PlainObject)[key]
    if (key.startsWith(tagPrefix) || (field !== undefined && !isPlainJson(field))) return false
  }
  return true
}

function tag(value: unknown, path: ReadonlyArray<string | number>): unknown {
  const tagged = (name: string, content: unknown) => ({ [tagPrefix + name]: content })
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return value
  if (typeof value === 'number') return Number.isFinite(value) ? value : tagged('number', String(value))
  if (typeof value === 'bigint') return tagged('bigint', String(value))
  if (value === undefined) return tagged('undefined', null)
  if (value instanceof Date) return tagged('date', Number.isNaN(value.getTime()) ? '' : value.toISOString())
  if (value instanceof Uint8Array)
    return tagged(Buffer.isBuffer(value) ? 'buffer' : 'bytes', Buffer.from(value).toString('base64'))
  if (Array.isArray(value)) return Array.from(value, (item, i) => tag(item, [...path, i]))
  if (typeof value !== 'object' || ![Object.prototype, null].includes(Object.getPrototypeOf(value) as object)) {
    const where = path.length === 0 ? '' : `${path.join('.')}: `
    throw new TypeError(`${where}a collection stores only JSON values, dates, Uint8Arrays and bigints`)
  }
  const fields = Object.entries(value)
    .filter(([, field]) => field !== undefined)
    .map(([key, field]) => [key, tag(field, [...path, key])] as const)
  return findDecoder(fields.map(([key]) => key)) === undefined ? Object.fromEntries(fields) : tagged('object', fields)
}

/** Replaces the tagged parts of a parsed value in place. */
function untag(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  const [object, keys] = [value as PlainObject, Object.keys(value)]
  const decode = findDecoder(keys)
  if (decode !== undefined) return decode(object[keys[0] ?? ''] as never)
  for (const key of keys) if (typeof object[key] === 'object') object[key] = untag(object[key])
  return object
}

function findDecoder([key = '', ...others]: readonly string[]): ((content: never) => unknown) | undefined {
  return others.length === 0 && Object.hasOwn(decoders, key) ? decoders[key] : undefined
}
