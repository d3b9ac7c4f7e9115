import { crc32c } from '@instar/formats'

// Reads the format of LevelDB's logs and manifests (see doc/log_format.md of LevelDB). A file consists of blocks of 32 KiB, and a block
// consists of fragments. Each fragment has a header with checksum, length and type. A record is either one full fragment, or a first
// fragment, any number of middle fragments, and a last fragment. If the rest of a block is too short for a header, it is filled with zeros.
const blockBytes = 32 * 1024
const headerBytes = 7
const sectorBytes = 512
const fullType = 1
const firstType = 2
// The type code of a record's last fragment. Code 3, a middle fragment, needs no constant.
const lastType = 4

export interface LevelLogReadResult {
  /** All complete records before `endsAt`. */
  readonly records: readonly Buffer[]
  /**
   * How the log ends. `cutOff` means that the last write is incomplete: it is still in progress, or a crash or power loss interrupted it.
   */
  readonly end: 'whole' | 'cutOff' | 'damaged'
  readonly endsAt: number
}

/** Reads a whole log. If the log ends early, determines whether it was truncated by a crash or damaged later. */
export function readLevelLogRecords(bytes: Buffer): LevelLogReadResult {
  const records: Buffer[] = []
  let begun: Buffer[] = []
  let at = 0
  while (at < bytes.length) {
    const left = blockBytes - (at % blockBytes)
    if (left < headerBytes) {
      at += left
      continue
    }
    const fragment = readFragment(bytes, at, left)
    if (fragment === undefined) return { records, end: classifyLogEnd(bytes, at), endsAt: at }
    at += headerBytes + fragment.data.length
    if (fragment.kind === fullType || fragment.kind === firstType) begun = []
    begun.push(fragment.data)
    if (fragment.kind === fullType || fragment.kind === lastType) {
      records.push(Buffer.concat(begun))
      begun = []
    }
  }
  return { records, end: 'whole', endsAt: bytes.length }
}

/** Returns the record fragment at a position. Returns `undefined` if the fragment is damaged or does not fit into its block. */
function readFragment(bytes: Buffer, at: number, left: number): { kind: number; data: Buffer } | undefined {
  if (at + headerBytes > bytes.length) return undefined
  const length = bytes.readUInt16LE(at + 4)
  const kind = bytes.readUInt8(at + 6)
  const end = at + headerBytes + length
  if (kind < fullType || kind > lastType || headerBytes + length > left || end > bytes.length) return undefined
  return unmaskLevelChecksum(bytes.readUInt32LE(at)) === crc32c(bytes.subarray(at + 6, end))
    ? { kind, data: bytes.subarray(at + headerBytes, end) }
    : undefined
}

/**
 * Determines why a log is unreadable from the given position onwards. A partial record at the end (killed process) or trailing zeros (power
 * loss) mean that a write was interrupted. Anything else means that the log was damaged later.
 */
function classifyLogEnd(bytes: Buffer, at: number): 'cutOff' | 'damaged' {
  if (bytes.length - at < headerBytes) return 'cutOff'
  if (hasLaterFragment(bytes, at)) return 'damaged'
  const isTooLong = at + headerBytes + bytes.readUInt16LE(at + 4) > bytes.length
  if (isTooLong && !matchesChecksumUpTo(bytes, at, bytes.length)) return 'cutOff'
  return bytes.subarray(Math.max(at, lastSectorOf(bytes))).every(byte => byte === 0) ? 'cutOff' : 'damaged'
}

function lastSectorOf(bytes: Buffer): number {
  return Math.floor((bytes.length - 1) / sectorBytes) * sectorBytes
}

/** Whether a fragment's checksum matches if the fragment is assumed to end at `end`. If so, only its length field is damaged. */
function matchesChecksumUpTo(bytes: Buffer, at: number, end: number): boolean {
  return unmaskLevelChecksum(bytes.readUInt32LE(at)) === crc32c(bytes.subarray(at + 6, end))
}

/**
 * Whether a complete fragment follows later in the log. In the current block, the search tries every offset, because the length field may
 * be damaged. In later blocks, it tries only offset 0, because every block starts with a fragment.
 */
function hasLaterFragment(bytes: Buffer, at: number): boolean {
  const blockEnd = at + (blockBytes - (at % blockBytes))
  for (let from = at + 1; from + headerBytes <= bytes.length; from += from < blockEnd ? 1 : blockBytes) {
    if (readFragment(bytes, from, blockBytes - (from % blockBytes)) !== undefined) return true
  }
  return false
}

/** Unmasks a stored checksum. LevelDB masks checksums, because a CRC is weak over data that itself contains CRCs. */
export function unmaskLevelChecksum(stored: number): number {
  const rotated = (stored - 0xa282ead8) >>> 0
  return ((rotated >>> 17) | (rotated << 15)) >>> 0
}

/** One batch in LevelDB's log. Its operations are numbered consecutively, starting at `sequence`. */
export interface LoggedWriteBatch {
  readonly sequence: number
  readonly operations: readonly LoggedOperation[]
}

type LoggedOperation =
  | { readonly type: 'put'; readonly key: Buffer; readonly value: Buffer }
  | { readonly type: 'del'; readonly key: Buffer }

const batchHeaderBytes = 12

/**
 * Parses a log record as a LevelDB write batch.
 * @throws RangeError if the bytes are not a batch
 */
export function parseWriteBatch(record: Buffer): LoggedWriteBatch {
  const sequence = Number(record.readBigUInt64LE(0))
  const count = record.readUInt32LE(8)
  const reader = new LevelRecordReader(record, batchHeaderBytes)
  const operations = Array.from({ length: count }, (): LoggedOperation => {
    const isPut = reader.byte() === 1
    const key = reader.bytes()
    return isPut ? { type: 'put', key, value: reader.bytes() } : { type: 'del', key }
  })
  return { sequence, operations }
}

/** Reads LevelDB's encodings: bytes, varints and length-prefixed strings. */
export class LevelRecordReader {
  readonly #record: Buffer
  #at: number

  constructor(record: Buffer, from: number) {
    this.#record = record
    this.#at = from
  }

  get ended(): boolean {
    return this.#at >= this.#record.length
  }

  byte(): number {
    return this.#record.readUInt8(this.#at++)
  }

  varint(): number {
    let value = 0
    for (let factor = 1; ; factor *= 128) {
      const next = this.byte()
      value += (next & 127) * factor
      if (next < 128) {
        // LevelDB always writes the shortest varint, so a trailing zero byte means corruption.
        if (next === 0 && factor > 1) throw new RangeError('a number that is longer than necessary')
        return value
      }
    }
  }

  take(length: number): Buffer {
    if (this.#at + length > this.#record.length) throw new RangeError('a string that is longer than its record')
    const found = this.#record.subarray(this.#at, this.#at + length)
    this.#at += length
    return found
  }

  bytes(): Buffer {
    return this.take(this.varint())
  }
}
