import { fromString, toString } from 'uint8arrays'
import { accept, reject, type Verdict } from '../verdict.js'

/** A JSON value. */
export type Json = null | boolean | number | string | readonly Json[] | { readonly [key: string]: Json }

/**
 * Encodes a value as canonical JSON: sorted keys, no white space, and only safe integers. So equal values always have equal bytes. Use this
 * for everything that is hashed or signed, except TUF metadata, which have a canonical form of their own.
 *
 * @throws TypeError for a value that JSON cannot contain, or a number that is not a safe integer
 */
export function toCanonicalJson(value: Json): Uint8Array {
  return fromString(canonicalText(value), 'utf8')
}

function canonicalText(value: Json): string {
  if (value === null || typeof value === 'boolean' || typeof value === 'string') return JSON.stringify(value)
  if (typeof value === 'number') {
    if (!Number.isSafeInteger(value)) throw new TypeError(`canonical JSON carries safe integers only, not ${value}`)
    return String(value)
  }
  if (Array.isArray(value)) return `[${value.map(canonicalText).join(',')}]`
  if (typeof value !== 'object') throw new TypeError(`canonical JSON cannot carry a ${typeof value}`)
  const object = value as { readonly [key: string]: Json }
  const fields = Object.keys(object)
    .filter(key => object[key] !== undefined)
    .sort()
    .map(key => `${JSON.stringify(key)}:${canonicalText(object[key] as Json)}`)
  return `{${fields.join(',')}}`
}

/** Limits that are checked before a document is parsed. They keep the cost of unverified input proportional to its size (R19). */
export interface JsonLimits {
  readonly bytesMax: number
  readonly depthMax: number
  /** The highest total number of values and keys. */
  readonly itemsMax: number
}

/** Parses JSON from another peer. Never throws. The size, the depth and the number of items are checked before `JSON.parse` runs. */
export function parseBoundedJson(bytes: Uint8Array, limits: JsonLimits): Verdict<Json> {
  if (bytes.byteLength > limits.bytesMax) {
    return reject('TooLarge', `${bytes.byteLength} bytes, but the limit is ${limits.bytesMax}`)
  }
  const shape = checkDepthAndItemLimits(bytes, limits)
  if (shape !== undefined) return shape
  try {
    return accept(JSON.parse(toString(bytes, 'utf8')) as Json)
  } catch {
    return reject('NotJson', 'the bytes are not JSON')
  }
}

const quote = 0x22
const backslash = 0x5c

function checkDepthAndItemLimits(bytes: Uint8Array, limits: JsonLimits): Verdict<never> | undefined {
  let depth = 0
  let items = 1
  let inString = false
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i]
    if (inString) {
      if (byte === backslash) i++
      else if (byte === quote) inString = false
    } else if (byte === quote) {
      inString = true
    } else if (byte === 0x7b || byte === 0x5b) {
      if (++depth > limits.depthMax) return reject('TooDeep', `nested more than ${limits.depthMax} deep`)
      if (++items > limits.itemsMax) return reject('TooManyItems', `more than ${limits.itemsMax} items`)
    } else if (byte === 0x7d || byte === 0x5d) {
      depth--
    } else if (byte === 0x2c || byte === 0x3a) {
      if (++items > limits.itemsMax) return reject('TooManyItems', `more than ${limits.itemsMax} items`)
    }
  }
  return undefined
}

/** Whether two JSON values of the same type have the same content. This is faster than comparing their texts. */
export function isSameJson<T>(a: T, b: T): boolean {
  if (a === b) return true
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((each, i) => isSameJson(each, b[i]))
  let keys = 0
  for (const key in a) {
    const value = a[key]
    if (!isSameJson(value, b[key]) || (value === undefined && !(key in b))) return false
    keys++
  }
  return keys === Object.keys(b).length
}

/** Parses JSON without limits. Returns `undefined` if the text is not JSON. For bytes from a peer, use {@link parseBoundedJson}. */
export function maybeParseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}
