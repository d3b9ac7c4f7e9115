import type { Json } from '@instar/formats'
import { Snapshot, Timestamp } from '@tufjs/models'
import { asPositiveInteger, asSha256Hex, isJsonObject, jsonField, type JsonObject } from './canonical-json.js'
import { assertModelMatchesBody, type DelegatedRole, type VerifiedDocument } from './document.js'

/** The content of a snapshot: references to the newest targets, halt and admission documents. */
export type SnapshotMetadata = Readonly<Record<'targets' | DelegatedRole, MetaEntry>>

/** Reads the content of a snapshot. @throws TypeError if the body is not snapshot metadata */
export function readSnapshotMetadata(signed: JsonObject): SnapshotMetadata {
  assertModelMatchesBody(Snapshot.fromJSON(signed as Parameters<typeof Snapshot.fromJSON>[0]).toJSON(), signed)
  const meta = jsonField(signed, 'meta')
  return {
    targets: readMetaEntry(meta, 'targets.json'),
    halt: readMetaEntry(meta, 'halt.json'),
    admission: readMetaEntry(meta, 'admission.json')
  }
}

export interface TimestampMetadata {
  readonly snapshot: MetaEntry
}

/** Reads the content of a timestamp. @throws TypeError if the body is not timestamp metadata */
export function readTimestampMetadata(signed: JsonObject): TimestampMetadata {
  assertModelMatchesBody(Timestamp.fromJSON(signed as Parameters<typeof Timestamp.fromJSON>[0]).toJSON(), signed)
  return { snapshot: readMetaEntry(jsonField(signed, 'meta'), 'snapshot.json') }
}

/**
 * A reference from a snapshot or timestamp to another document. Instar writes only the document number, because copies of a document may
 * differ in their signatures and therefore in their hashes. A length or hash written by another tool is still checked.
 */
interface MetaEntry {
  readonly version: number
  readonly byteLength: number | undefined
  readonly hash: string | undefined
}

/** Reads the entry for `file`. @throws TypeError if it is missing or malformed */
function readMetaEntry(meta: Json | undefined, file: string): MetaEntry {
  const entry = jsonField(meta, file)
  if (!isJsonObject(entry)) throw new TypeError(`there is no entry for ${file}`)
  const version = asPositiveInteger(jsonField(entry, 'version'))
  if (version === undefined) throw new TypeError(`${file} has no version`)
  const length = jsonField(entry, 'length')
  const byteLength = asPositiveInteger(length)
  if (length !== undefined && byteLength === undefined) throw new TypeError(`the length of ${file} is malformed`)
  const hashes = jsonField(entry, 'hashes')
  if (hashes === undefined) return { version, byteLength, hash: undefined }
  if (!isJsonObject(hashes) || Object.keys(hashes).length !== 1)
    throw new TypeError(`${file} does not have exactly one sha-256`)
  const hash = asSha256Hex(jsonField(hashes, 'sha256'))
  if (hash === undefined) throw new TypeError(`the sha-256 of ${file} is malformed`)
  return { version, byteLength, hash }
}

/** Whether a snapshot or timestamp entry refers to exactly this document. */
export function refersToDocument(entry: MetaEntry, held: VerifiedDocument<unknown>): boolean {
  return (
    entry.version === held.version &&
    (entry.byteLength === undefined || entry.byteLength === held.bytes.byteLength) &&
    (entry.hash === undefined || entry.hash === held.hash)
  )
}
