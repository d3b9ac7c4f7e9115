import { crc32c, InstarError, maybeParseJson, toCanonicalJson, type Json, type ErrorDetail } from '@instar/formats'

/** The format number of stored records (§16). */
const recordFormat = 1
const prefixBytes = 10

export interface DecodedRecord {
  readonly fields: Readonly<Record<string, unknown>>
  readonly body: Uint8Array
}

/**
 * Encodes a record as `u16 format | u32 crc32c | u32 length of the fields | fields as canonical JSON | body`. The checksum also covers the
 * key, so a record copied to another key fails the check.
 */
export function encodeStoredRecord(
  key: string,
  fields: { readonly [key: string]: Json },
  body: Uint8Array
): Uint8Array {
  const encodedFields = toCanonicalJson(fields)
  const record = Buffer.alloc(prefixBytes + encodedFields.length + body.length)
  record.writeUInt16BE(recordFormat, 0)
  record.writeUInt32BE(encodedFields.length, 6)
  record.set(encodedFields, prefixBytes)
  record.set(body, prefixBytes + encodedFields.length)
  record.writeUInt32BE(computeChecksum(key, record), 2)
  return record
}

/** Decodes a record. If the record is damaged, returns a text that says what is wrong. */
export function decodeStoredRecord(key: string, bytes: Uint8Array): DecodedRecord | string {
  const record = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  if (record.length < prefixBytes) return 'it is too short'
  const format = record.readUInt16BE(0)
  if (record.readUInt32BE(2) !== computeChecksum(key, record)) return 'its checksum does not match'
  if (format !== recordFormat) return `it has format ${format}, and this release reads ${recordFormat}`
  const bodyAt = prefixBytes + record.readUInt32BE(6)
  const fields = bodyAt > record.length ? undefined : parseFields(record.toString('utf8', prefixBytes, bodyAt))
  return fields === undefined ? 'its fields are not JSON' : { fields, body: Uint8Array.from(record.subarray(bodyAt)) }
}

/** Parses the fields. They can contain anything, because a valid checksum does not prove that this peer wrote them. */
function parseFields(text: string): DecodedRecord['fields'] | undefined {
  const value = maybeParseJson(text)

  return typeof value === 'object' && value !== null ? (value as DecodedRecord['fields']) : undefined
}

function computeChecksum(key: string, record: Buffer): number {
  return crc32c(Buffer.from(key), record.subarray(0, 2), record.subarray(6))
}

export function createDamagedRecordError(path: string, record: string, problem: string): InstarError {
  return createDamagedFileError(`The record ${record} in ${path}`, problem, { path, record })
}

export function createDamagedFileError(
  name: string,
  problem: string,
  detail: ErrorDetail = { path: name }
): InstarError {
  const message = `${name} is damaged (${problem}): restore the data directory from a backup, or start a new peer with an empty one.`
  return new InstarError('DataDirectoryDamaged', message, { detail })
}
