import { Packr } from 'msgpackr'

/** The largest result, or list of arguments, that can be sent in one message. */
export const callPayloadBytesMax = 4 * 1024 * 1024
/** The maximum nesting depth of a value. */
const valueDepthMax = 64
/** The largest size of an encoded value. */
const valueBytesMax = 16 * 1024 * 1024
/** How many values, keys and containers an encoded value can contain in total. */
const valueItemsMax = 1_000_000

/** Thrown if the bytes cannot be decoded or exceed a limit. {@link decodeValue} throws no other error. */
export class InvalidInput extends Error {
  override readonly name = 'InvalidInput'
}

// Use plain MessagePack without the extensions of msgpackr, so that any implementation can read the values.
const packr = new Packr({ useRecords: false, moreTypes: false, structuredClone: false, int64AsType: 'bigint' })

/**
 * Encodes an argument or a result as plain MessagePack.
 *
 * @throws TypeError for functions, symbols, class instances, and circular or too deep structures
 */
export function encodeValue(value: unknown): Uint8Array {
  assertEncodable(value, 0)
  return packr.encode(value)
}

/** Decodes a value from untrusted bytes. Checks size, depth and number of items before it creates anything. @throws InvalidInput */
export function decodeValue(bytes: Uint8Array): unknown {
  if (bytes.byteLength > valueBytesMax) {
    throw new InvalidInput(`the value has ${bytes.byteLength} bytes, but at most ${valueBytesMax} are allowed`)
  }
  const problem = validateMessagePackStructure(bytes, valueDepthMax, valueItemsMax)
  if (problem !== undefined) throw new InvalidInput(problem)
  try {
    return packr.decode(bytes)
  } catch (error) {
    throw new InvalidInput('the bytes are not MessagePack', { cause: error })
  }
}

/** Decodes the fields of a stored record. Returns an empty array if the record is damaged. */
export function decodeRecordFields(bytes: Uint8Array): readonly unknown[] {
  try {
    const fields = decodeValue(bytes)
    return Array.isArray(fields) ? fields : []
  } catch {
    // No error is needed, because every caller treats a record with missing fields as damaged.
    return []
  }
}

/** Throws for values that msgpackr would drop without an error, and for circular structures, which would overflow its stack. */
function assertEncodable(value: unknown, depth: number): void {
  if (typeof value === 'function' || typeof value === 'symbol')
    throw new TypeError(`a ${typeof value} cannot be encoded`)
  if (typeof value !== 'object' || value === null) return
  if (ArrayBuffer.isView(value) || value instanceof Date) return
  if (depth >= valueDepthMax) throw new TypeError(`the value is circular or has more than ${valueDepthMax} levels`)
  if (Array.isArray(value)) {
    for (const item of value) assertEncodable(item, depth + 1)
    return
  }
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype !== Object.prototype && prototype !== null) {
    throw new TypeError('only plain objects, arrays, numbers, strings, booleans, bytes and dates can be encoded')
  }
  for (const key in value) assertEncodable((value as Record<string, unknown>)[key], depth + 1)
}

/**
 * Checks MessagePack from an untrusted sender without decoding it, and describes the first problem found.
 *
 * A decoder trusts the lengths in the data. Five bytes could make it allocate an array of four billion items, and a few hundred kilobytes
 * could overflow its stack. This check accepts a length only if enough bytes are left for that many items.
 */
function validateMessagePackStructure(bytes: Uint8Array, depthMax: number, itemsMax: number): string | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const end = bytes.byteLength
  /** The number of items still to be read in each open array or map, innermost last. */
  const open: number[] = []
  let missing = 1
  let items = 0
  let at = 0
  while (missing > 0) {
    if (at >= end) return 'the value is cut off'
    if (++items > itemsMax) return `the value has more than ${itemsMax} items`
    missing--
    const token = view.getUint8(at)
    const size = sizeOf(token, view, at)
    if (size === undefined) return 'the value uses a type that is not plain MessagePack'
    at += size.bytes
    if (at > end) return 'the value is cut off'
    if (size.items > 0) {
      if (size.items > end - at) return 'the value declares more items than it has bytes'
      if (open.length >= depthMax) return `the value has more than ${depthMax} levels`
      open.push(missing)
      missing = size.items
    }
    while (missing === 0 && open.length > 0) missing = open.pop() ?? 0
  }
  return at === end ? undefined : 'bytes follow the value'
}

interface Size {
  /** How many bytes the value takes, without the values that it contains. */
  readonly bytes: number
  /** The number of nested values that follow this header. */
  readonly items: number
}

const fixed = (bytes: number): Size => ({ bytes, items: 0 })
const fixedSizes = new Map<number, Size>([
  [0xc0, fixed(1)], // nil
  [0xc2, fixed(1)], // false
  [0xc3, fixed(1)], // true
  [0xca, fixed(5)], // float 32
  [0xcb, fixed(9)], // float 64
  [0xcc, fixed(2)],
  [0xcd, fixed(3)],
  [0xce, fixed(5)],
  [0xcf, fixed(9)], // unsigned integers
  [0xd0, fixed(2)],
  [0xd1, fixed(3)],
  [0xd2, fixed(5)],
  [0xd3, fixed(9)] // integers
])
const singleByte = fixed(1)
const timestampExtensionType = 0xff
/** Extension type 0 with one byte encodes `undefined`, which is the result of a method that returns nothing. */
const undefinedExtensionType = 0

function sizeOf(token: number, view: DataView, at: number): Size | undefined {
  if (token <= 0x7f || token >= 0xe0) return singleByte
  if (token <= 0x8f) return { bytes: 1, items: 2 * (token & 0x0f) }
  if (token <= 0x9f) return { bytes: 1, items: token & 0x0f }
  if (token <= 0xbf) return fixed(1 + (token & 0x1f))
  const plain = fixedSizes.get(token)
  if (plain !== undefined) return plain
  const left = view.byteLength - at
  switch (token) {
    case 0xc4: // bytes
    case 0xd9: // string
      return left < 2 ? fixed(2) : fixed(2 + view.getUint8(at + 1))
    case 0xc5:
    case 0xda:
      return left < 3 ? fixed(3) : fixed(3 + view.getUint16(at + 1))
    case 0xc6:
    case 0xdb:
      return left < 5 ? fixed(5) : fixed(5 + view.getUint32(at + 1))
    case 0xdc: // array
      return left < 3 ? fixed(3) : { bytes: 3, items: view.getUint16(at + 1) }
    case 0xdd:
      return left < 5 ? fixed(5) : { bytes: 5, items: view.getUint32(at + 1) }
    case 0xde: // map
      return left < 3 ? fixed(3) : { bytes: 3, items: 2 * view.getUint16(at + 1) }
    case 0xdf:
      return left < 5 ? fixed(5) : { bytes: 5, items: 2 * view.getUint32(at + 1) }
    // Accept only two extension types: timestamps and `undefined`. The other types of msgpackr (records, references, sets and so on) would
    // let the sender control the decoder.
    case 0xd4:
      return left < 3 || view.getUint8(at + 1) === undefinedExtensionType ? fixed(3) : undefined
    case 0xd6:
      return left < 6 || view.getUint8(at + 1) === timestampExtensionType ? fixed(6) : undefined
    case 0xd7:
      return left < 10 || view.getUint8(at + 1) === timestampExtensionType ? fixed(10) : undefined
    case 0xc7:
      return left < 15 || (view.getUint8(at + 1) === 12 && view.getUint8(at + 2) === timestampExtensionType)
        ? fixed(15)
        : undefined
    default:
      return undefined
  }
}
