// Encodes keys and the fields of an index as bytes that sort in the natural order of their values. The method is that of FoundationDB's
// tuple layer: each part has a tag for its type, and ends by itself. So the bytes of a tuple begin with the bytes of each of its beginnings.
// Unlike there, the bytes are valid UTF-8, so that an exported state stays readable.

import type { ByteKey } from '../state/write-layer.js'

/** No encoded part and no UTF-8 text contains this byte. So it sorts after every key that continues a given prefix. */
export const highestByte: ByteKey = '\xff'

/** The first byte of a key that is not plain text. It says whether the key is one value or a tuple. */
const [scalarMark, tupleMark] = ['\x01', '\x02']

const float = new DataView(new ArrayBuffer(8))
const hexDigits = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'))
const ascii = /^[\x00-\x7f]*$/
const constants = new Map<string, unknown>([
  ['a', undefined],
  ['b', null],
  ['c', false],
  ['d', true]
])

/** Encodes text as UTF-8, like a sublevel. @throws TypeError if the value is no string, or if UTF-8 would change it */
export function encodeText(text: unknown): ByteKey {
  if (typeof text !== 'string') throw new TypeError(`expected a string, but got ${describeType(text)}`)
  if (ascii.test(text)) return text
  if (!text.isWellFormed()) throw new TypeError('a string has half of a surrogate pair')
  return Buffer.from(text).toString('latin1')
}

export function decodeText(bytes: ByteKey): string {
  return ascii.test(bytes) ? bytes : Buffer.from(bytes, 'latin1').toString()
}

/** Encodes a key that is one value or a tuple. @throws TypeError if a part cannot be sorted, or if UTF-8 would change it */
export function encodeOrderedKey(key: unknown): ByteKey {
  if (!Array.isArray(key)) return scalarMark + encodeKeyPart(key)
  let bytes = tupleMark
  for (const part of key) bytes += encodeKeyPart(part)
  return bytes
}

/** Returns the bytes with which all keys begin that continue a string. `bytes` is that string as an ordered key. */
export function toOpenString(bytes: ByteKey): ByteKey {
  return bytes.slice(0, -1)
}

/** Reverses {@link encodeOrderedKey}. Returns `undefined` if the bytes are no such key. */
export function decodeOrderedKey(bytes: ByteKey): unknown {
  const texts = bytes.slice(1).match(/[a-d]|[nt][\da-f]{16}|[isx][^\0]*\0/gy) ?? []
  try {
    const parts = texts.map(decodePart)
    const key = bytes.startsWith(tupleMark) ? parts : parts[0]
    return encodeOrderedKey(key) === bytes ? key : undefined
  } catch {
    // The bytes come from an untyped sublevel, and only resemble a part.
    return undefined
  }
}

/** Encodes the fields of an index. Half of a surrogate pair becomes U+FFFD. @throws TypeError if a part cannot be sorted */
export function encodeParts(parts: readonly unknown[]): ByteKey {
  let bytes = ''
  for (const part of parts) bytes += encodePart(part)
  return bytes
}

/** Whether a value has a place in the order. */
export function isSortable(value: unknown): boolean {
  return typeof value !== 'object' || value === null || value instanceof Date || value instanceof Uint8Array
}

/** Formats a key for messages. Text stays as it is, and a tuple becomes a list. */
export function formatKeyBytes(bytes: ByteKey): string {
  const key = decodeOrderedKey(bytes)
  if (key === undefined) return decodeText(bytes)
  const format = (part: unknown): string => (part instanceof Date ? part.toJSON() : String(part))
  return Array.isArray(key) ? `[${key.map(format).join(', ')}]` : format(key)
}

/** A key must not be changed, because two keys would then name the same entry. */
function encodeKeyPart(part: unknown): ByteKey {
  return typeof part === 'string' ? encodeString(part) : encodePart(part)
}

function encodeString(text: string): ByteKey {
  // A zero byte ends the text. So escape the two lowest bytes, in a way that keeps their order.
  return `s${encodeText(text).replace(/[\0\x01]/g, byte => (byte === '\0' ? '\x01\x01' : '\x01\x02'))}\0`
}

function encodePart(part: unknown): ByteKey {
  if (typeof part === 'string') return encodeString(part.toWellFormed())
  if (typeof part === 'number') return `n${encodeNumber(part)}`
  if (typeof part === 'bigint') return `i${encodeBigint(part)}\0`
  if (part instanceof Date) return `t${encodeNumber(part.getTime())}`
  if (part instanceof Uint8Array) return `x${Buffer.from(part).toString('hex')}\0`
  for (const [tag, value] of constants) if (value === part) return tag
  throw new TypeError(`${describeType(part)} has no order`)
}

function decodePart(bytes: ByteKey): unknown {
  const [tag = '', text] = [bytes[0], bytes.slice(1).replace(/\0$/, '')]
  if (tag === 's') return decodeText(text.replace(/\x01[\x01\x02]/g, pair => (pair === '\x01\x01' ? '\0' : '\x01')))
  if (tag === 'n') return decodeNumber(text)
  if (tag === 'i') return decodeBigint(text)
  if (tag === 't') return new Date(decodeNumber(text))
  return tag === 'x' ? Uint8Array.from(Buffer.from(text, 'hex')) : constants.get(tag)
}

/** The bits of a float sort like its value once the sign bit is flipped, and for a negative number all other bits too. */
function encodeNumber(value: number): string {
  // Adding 0 turns -0 into 0, because the two are one key.
  float.setFloat64(0, Number.isNaN(value) ? NaN : value + 0)
  const mask = value < 0 ? 0xffff_ffff : 0
  return toHex(float.getUint32(0) ^ (mask | 0x8000_0000)) + toHex(float.getUint32(4) ^ mask)
}

function decodeNumber(hex: string): number {
  const mask = hex < '8' ? 0xffff_ffff : 0
  float.setUint32(0, Number.parseInt(hex.slice(0, 8), 16) ^ (mask | 0x8000_0000))
  float.setUint32(4, Number.parseInt(hex.slice(8), 16) ^ mask)
  return float.getFloat64(0)
}

/** The signed number of digits comes first. The digits of a negative number are its distance from the next power of 16. */
function encodeBigint(value: bigint): string {
  const { length } = (value < 0n ? -value : value).toString(16)
  const digits = value < 0n ? 16n ** BigInt(length) + value : value
  return encodeNumber(value < 0n ? -length : length) + digits.toString(16).padStart(length, '0')
}

function decodeBigint(text: string): bigint {
  const digits = BigInt(`0x${text.slice(16)}`)
  return decodeNumber(text.slice(0, 16)) < 0 ? digits - 16n ** BigInt(text.length - 16) : digits
}

function toHex(word: number): string {
  return hexOfByte(word >>> 24) + hexOfByte(word >>> 16) + hexOfByte(word >>> 8) + hexOfByte(word)
}

function hexOfByte(word: number): string {
  return hexDigits[word & 0xff] as string
}

function describeType(value: unknown): string {
  if (value === undefined || value === null) return String(value)
  return Array.isArray(value) ? 'a list' : typeof value === 'object' ? 'an object' : `a ${typeof value}`
}
