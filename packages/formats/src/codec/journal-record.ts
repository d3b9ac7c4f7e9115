// The format of the journal file (§11). Each record consists of these fields:
//
//   u32 payload length | u32 CRC-32C of the payload | u64 seq | u16 format | u16 type length | u32 CRC-32C of all that | type, body
//
// All numbers are big-endian, and the body is JSON. The header has its own checksum to protect the payload length. Without it, a
// damaged length could make the record look like an unfinished last write, and all later records would be deleted.

import { concat, fromString, toString } from 'uint8arrays'
import { crc32c } from './crc32c.js'
import type { Json } from './json.js'
import { invariant } from '../errors.js'

const headerBytes = 24
const typeBytesMax = 64
/** The size limit for the type and the body of a record together. */
const journalRecordBytesMax = 16 * 1024 * 1024

/** The size of a disk sector. Disks write whole sectors, so an interrupted write leaves zeros from a sector boundary onwards. */
const sectorBytes = 512

/** One record of the journal file. */
export interface JournalRecord {
  /** The sequence number of the record: one more than in the previous record. */
  readonly seq: number
  /** The format version of the body (§16). */
  readonly format: number
  readonly type: string
  readonly body: Json
}

/** The result of reading a journal. */
export type JournalContents =
  | {
      /** `torn` means that the last write did not finish. The caller must then truncate the file to `bytes` bytes. */
      readonly outcome: 'whole' | 'torn'
      readonly records: readonly JournalRecord[]
      readonly bytes: number
    }
  | {
      /** A complete record is damaged. The records after it cannot be trusted, but the caller must not truncate the file or delete any record. */
      readonly outcome: 'damaged'
      /** The index of the damaged record, counted from 0. `offset` is its position in the file. */
      readonly index: number
      readonly offset: number
      readonly detail: string
    }

/** Encodes one record. The caller must append it to the file in a single write. */
export function encodeJournalRecord(record: JournalRecord): Uint8Array {
  const type = fromString(record.type, 'utf8')
  // Canonical JSON would refuse fractions, such as an error rate. Nothing signs or hashes the body, so plain JSON is enough.
  const body = fromString(JSON.stringify(record.body), 'utf8')
  invariant(type.length > 0 && type.length <= typeBytesMax, 'a journal record has a short type')
  invariant(type.length + body.length <= journalRecordBytesMax, 'a journal record fits its largest size')
  const header = new Uint8Array(headerBytes)
  const view = new DataView(header.buffer)
  view.setUint32(0, type.length + body.length)
  view.setUint32(4, crc32c(type, body))
  view.setBigUint64(8, BigInt(record.seq))
  view.setUint16(16, record.format)
  view.setUint16(18, type.length)
  view.setUint32(20, crc32c(header.subarray(0, 20)))
  return concat([header, type, body])
}

/** Reads a whole journal. Never throws. If the journal is damaged, the result describes the damage. */
export function decodeJournal(bytes: Uint8Array): JournalContents {
  const records: JournalRecord[] = []
  let offset = 0
  while (offset < bytes.length) {
    const read = readRecord(bytes, offset, records.at(-1)?.seq)
    if (typeof read !== 'string') {
      records.push(read.record)
      offset = read.end
    } else if (read === 'short' || hasZeroFilledTail(bytes, offset)) {
      return { outcome: 'torn', records, bytes: offset }
    } else {
      return { outcome: 'damaged', index: records.length, offset, detail: read }
    }
  }
  return { outcome: 'whole', records, bytes: offset }
}

/**
 * Reads the record at `offset`. Instead of a record, returns `short` if the file ends within the record, or a description if the record is
 * damaged.
 */
function readRecord(
  bytes: Uint8Array,
  offset: number,
  seqBefore: number | undefined
): { record: JournalRecord; end: number } | string {
  if (bytes.length - offset < headerBytes) return 'short'
  const header = bytes.subarray(offset, offset + headerBytes)
  const view = new DataView(header.buffer, header.byteOffset, headerBytes)
  if (view.getUint32(20) !== crc32c(header.subarray(0, 20))) return 'the checksum of its header does not match'
  const end = offset + headerBytes + view.getUint32(0)
  if (end > bytes.length) return 'short'
  const payload = bytes.subarray(offset + headerBytes, end)
  if (view.getUint32(4) !== crc32c(payload)) return 'its checksum does not match'
  const seq = Number(view.getBigUint64(8))
  if (seqBefore !== undefined && seq !== seqBefore + 1) return `it has number ${seq} after ${seqBefore}`
  const typeLength = view.getUint16(18)
  try {
    const type = toString(payload.subarray(0, typeLength), 'utf8')
    const body = JSON.parse(toString(payload.subarray(typeLength), 'utf8')) as Json
    return { record: { seq, format: view.getUint16(16), type, body }, end }
  } catch {
    return 'its body is not JSON'
  }
}

/** Whether the file ends with zero-filled sectors, as an interrupted write leaves them. A complete record never ends with a zero byte. */
function hasZeroFilledTail(bytes: Uint8Array, offset: number): boolean {
  let zerosFrom = bytes.length
  while (zerosFrom > offset && bytes[zerosFrom - 1] === 0) zerosFrom--
  const lastSector = Math.floor((bytes.length - 1) / sectorBytes) * sectorBytes
  return zerosFrom < bytes.length && zerosFrom <= Math.max(offset, lastSector)
}
