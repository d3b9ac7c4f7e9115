import { accept, parseBoundedJson, reject, type Json, type Verdict } from '@instar/core'
import {
  canonicalBytes,
  field,
  flawOfValues,
  isArray,
  isObject,
  positiveInteger,
  type JsonObject
} from '../metadata/canonical.js'
import { parseExpires } from '../metadata/document.js'
import { jsonLimitsOf, signaturesMax, type TopLevelRole } from './limits.js'

/** A well-formed repository document whose signatures have not been checked. */
export interface RepositoryDocument {
  readonly version: number
  readonly expiresMs: number
  readonly signed: JsonObject
  readonly signatures: ReadonlyMap<string, string>
  /** The canonical body, which the signatures cover. */
  readonly body: Uint8Array
  /** The original bytes. They are stored, and the hashes in other documents refer to them. */
  readonly bytes: Uint8Array
}

/**
 * Reads a repository document without verifying it. It checks size, depth and number of values before `JSON.parse`, and then the fields
 * that TUF requires (R19). Other fields are kept, because the signatures cover them too. Takes linear time. Never throws.
 */
export function readRepositoryDocument(bytes: Uint8Array, role: TopLevelRole): Verdict<RepositoryDocument> {
  const json = parseBoundedJson(bytes, jsonLimitsOf(role))
  if (json.verdict !== 'accept') return json
  const signed = field(json.value, 'signed')
  if (!isObject(json.value) || !isObject(signed)) return malformed('no `signed` object')
  if (field(signed, '_type') !== role) return reject('WrongType', `it is not ${role} metadata`)
  const spec = field(signed, 'spec_version')
  if (typeof spec !== 'string' || !/^1(\.\d{1,4}){0,2}$/.test(spec)) {
    return malformed('not of version 1 of the TUF specification')
  }
  const version = positiveInteger(field(signed, 'version'))
  if (version === undefined) return malformed('its version is not a positive integer')
  const expiresMs = parseExpires(field(signed, 'expires'))
  if (expiresMs === undefined) return malformed('its expiry is not a time of the form 2030-01-31T00:00:00Z')
  const signatures = readSignatures(field(json.value, 'signatures'))
  if (signatures.verdict !== 'accept') return signatures
  const flaw = flawOfValues(signed, 'allowed')
  if (flaw !== undefined) return reject('NotCanonical', flaw)
  return accept({ version, expiresMs, signed, signatures: signatures.value, body: canonicalBytes(signed), bytes })
}

function readSignatures(list: Json | undefined): Verdict<ReadonlyMap<string, string>> {
  if (!isArray(list)) return malformed('no list of signatures')
  if (list.length > signaturesMax) {
    return reject('TooManySignatures', `${list.length} signatures, but the limit is ${signaturesMax}`)
  }
  const signatures = new Map<string, string>()
  for (const each of list) {
    const keyId = field(each, 'keyid')
    const sig = field(each, 'sig')
    if (typeof keyId !== 'string' || typeof sig !== 'string') return malformed('a signature is malformed')
    if (signatures.has(keyId)) return reject('DuplicateSignature', `two signatures by key ${keyId.slice(0, 8)}`)
    signatures.set(keyId, sig)
  }
  return accept(signatures)
}

function malformed(detail: string): Verdict<never> {
  return reject('NotATrustDocument', detail)
}
