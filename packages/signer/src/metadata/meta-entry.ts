import type { Json } from '@instar/core'
import { digestText, field, isObject, positiveInteger } from './canonical.js'
import type { Document, Held } from './document.js'

/**
 * A reference from a snapshot or timestamp to another document. Instar writes only the document number, because copies of a document may
 * differ in their signatures and therefore in their hashes. A length or hash written by another tool is still checked.
 */
export interface MetaEntry {
  readonly version: number
  readonly byteLength: number | undefined
  readonly hash: string | undefined
}

/** Reads the entry for `file`. @throws TypeError if it is missing or malformed */
export function readMetaEntry(meta: Json | undefined, file: string): MetaEntry {
  const entry = field(meta, file)
  if (!isObject(entry)) throw new TypeError(`there is no entry for ${file}`)
  const version = positiveInteger(field(entry, 'version'))
  if (version === undefined) throw new TypeError(`${file} has no version`)
  const length = field(entry, 'length')
  const byteLength = positiveInteger(length)
  if (length !== undefined && byteLength === undefined) throw new TypeError(`the length of ${file} is malformed`)
  const hashes = field(entry, 'hashes')
  if (hashes === undefined) return { version, byteLength, hash: undefined }
  if (!isObject(hashes) || Object.keys(hashes).length !== 1)
    throw new TypeError(`${file} does not have exactly one sha-256`)
  const hash = digestText(field(hashes, 'sha256'))
  if (hash === undefined) throw new TypeError(`the sha-256 of ${file} is malformed`)
  return { version, byteLength, hash }
}

/** Whether a snapshot or timestamp entry refers to exactly this document. */
export function names(entry: MetaEntry, held: Held<unknown>): boolean {
  return (
    entry.version === held.version &&
    (entry.byteLength === undefined || entry.byteLength === held.bytes.byteLength) &&
    (entry.hash === undefined || entry.hash === held.hash)
  )
}

/** Orders documents by number, then by expiry, then by hash, so that all peers break ties identically. */
export function compareDocuments(a: Document, b: Document): number {
  return a.version - b.version || a.expiresMs - b.expiresMs || compareHashes(a.bodyHash, b.bodyHash)
}

/** A tie-breaker that prefers the lower hash. Returns a positive number if `a` wins. */
export function compareHashes(a: string, b: string): number {
  return a < b ? 1 : a > b ? -1 : 0
}
