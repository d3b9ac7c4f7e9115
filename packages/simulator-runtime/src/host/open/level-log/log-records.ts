import { crc32c } from '@instar/core'
import { unmask } from './checksum.js'

// The format of LevelDB's logs and manifests (see doc/log_format.md of LevelDB). A file consists of blocks of 32 KiB, and a block consists
// of pieces. Each piece has a header with checksum, length and kind. A record is either one whole piece, or a first piece, any number of
// middle pieces, and a last piece. If the rest of a block is too short for a header, it is filled with zeros.
const blockBytes = 32 * 1024
const headerBytes = 7
const sectorBytes = 512
const whole = 1
const first = 2
// The kind code of a record's last piece. Code 3, a middle piece, needs no constant.
const last = 4

export interface LogReading {
  /** All complete records before `endsAt`. */
  readonly records: readonly Buffer[]
  /**
   * How the log ends. `cutOff` means that the last write is incomplete: it is still in progress, or a crash or power loss interrupted it.
   */
  readonly end: 'whole' | 'cutOff' | 'damaged'
  readonly endsAt: number
}

/** Reads a whole log. If the log ends early, determines whether it was truncated by a crash or damaged later. */
export function readLogRecords(bytes: Buffer): LogReading {
  const records: Buffer[] = []
  let begun: Buffer[] = []
  let at = 0
  while (at < bytes.length) {
    const left = blockBytes - (at % blockBytes)
    if (left < headerBytes) {
      at += left
      continue
    }
    const piece = pieceAt(bytes, at, left)
    if (piece === undefined) return { records, end: endAt(bytes, at), endsAt: at }
    at += headerBytes + piece.data.length
    if (piece.kind === whole || piece.kind === first) begun = []
    begun.push(piece.data)
    if (piece.kind === whole || piece.kind === last) {
      records.push(Buffer.concat(begun))
      begun = []
    }
  }
  return { records, end: 'whole', endsAt: bytes.length }
}

/** Returns the piece at a position. Returns `undefined` if the piece is damaged or does not fit into its block. */
function pieceAt(bytes: Buffer, at: number, left: number): { kind: number; data: Buffer } | undefined {
  if (at + headerBytes > bytes.length) return undefined
  const length = bytes.readUInt16LE(at + 4)
  const kind = bytes.readUInt8(at + 6)
  const end = at + headerBytes + length
  if (kind < whole || kind > last || headerBytes + length > left || end > bytes.length) return undefined
  return unmask(bytes.readUInt32LE(at)) === crc32c(bytes.subarray(at + 6, end))
    ? { kind, data: bytes.subarray(at + headerBytes, end) }
    : undefined
}

/**
 * Determines why a log is unreadable from the given position onwards. A partial record at the end (killed process) or trailing zeros (power
 * loss) mean that a write was interrupted. Anything else means that the log was damaged later.
 */
function endAt(bytes: Buffer, at: number): 'cutOff' | 'damaged' {
  if (bytes.length - at < headerBytes) return 'cutOff'
  if (hasPieceBehind(bytes, at)) return 'damaged'
  const isTooLong = at + headerBytes + bytes.readUInt16LE(at + 4) > bytes.length
  if (isTooLong && !isWholeTo(bytes, at, bytes.length)) return 'cutOff'
  return bytes.subarray(Math.max(at, lastSectorOf(bytes))).every(byte => byte === 0) ? 'cutOff' : 'damaged'
}

function lastSectorOf(bytes: Buffer): number {
  return Math.floor((bytes.length - 1) / sectorBytes) * sectorBytes
}

/** Returns whether a piece's checksum matches if the piece is assumed to end at `end`. If so, only its length field is damaged. */
function isWholeTo(bytes: Buffer, at: number, end: number): boolean {
  return unmask(bytes.readUInt32LE(at)) === crc32c(bytes.subarray(at + 6, end))
}

/**
 * Returns whether a complete piece follows later in the log. In the current block, the search tries every offset, because the length field
 * may be damaged. In later blocks, it tries only offset 0, because every block starts with a piece.
 */
function hasPieceBehind(bytes: Buffer, at: number): boolean {
  const blockEnd = at + (blockBytes - (at % blockBytes))
  for (let from = at + 1; from + headerBytes <= bytes.length; from += from < blockEnd ? 1 : blockBytes) {
    if (pieceAt(bytes, from, blockBytes - (from % blockBytes)) !== undefined) return true
  }
  return false
}
