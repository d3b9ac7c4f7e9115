import { isDeepStrictEqual } from 'node:util'
import { accept, messageOf, parseBoundedJson, reject, type Json, type Verdict } from '@instar/formats'
import {
  asPositiveInteger,
  encodeCanonicalJson,
  isJsonArray,
  isJsonObject,
  jsonField,
  nativeSha256Hex,
  validateJsonValues,
  type JsonObject
} from './canonical-json.js'

/** The roles whose keys are listed in the root document. */
export const topLevelRoles = ['root', 'targets', 'snapshot', 'timestamp'] as const
export type TopLevelRole = (typeof topLevelRoles)[number]
/** The roles whose keys are listed in the targets document. */
export const delegatedRoles = ['halt', 'admission'] as const
export type DelegatedRole = (typeof delegatedRoles)[number]

/** All roles that sign documents (§5). */
export const metadataRoles = [...topLevelRoles, ...delegatedRoles] as const
/** The name of a role that signs a trust document. */
export type MetadataRole = TopLevelRole | DelegatedRole

export function isDelegatedRole(role: MetadataRole): role is DelegatedRole {
  return delegatedRoles.some(each => each === role)
}

/** The maximum size of a document for each role, in bytes (§5). */
export const documentBytesMax: Readonly<Record<MetadataRole, number>> = {
  root: 64 * 1024,
  targets: 256 * 1024,
  snapshot: 16 * 1024,
  timestamp: 16 * 1024,
  halt: 16 * 1024,
  admission: 64 * 1024
}
export const signaturesMax = 16

/** Returns the maximum size of a document's body. The rest of the document's size limit is reserved for 16 signatures and their key ids. */
export function documentBodyBytesMax(role: MetadataRole): number {
  return documentBytesMax[role] - 4096
}

/** Parser limits, sized for the largest targets document. Its 256 KiB hold about 2,200 upgrades, and each upgrade takes 9 JSON items. */
const limits = { bytesMax: documentBytesMax.targets, depthMax: 10, itemsMax: 24_000 }

export interface Signature {
  readonly keyId: string
  /** The signature in lower-case hexadecimal: 128 digits for Ed25519, up to 144 for ECDSA. */
  readonly sig: string
}

/** The fields of a document, before its signatures are checked. */
export interface TufEnvelope {
  readonly role: MetadataRole
  readonly version: number
  readonly expiresMs: number
  readonly signed: JsonObject
  readonly signatures: readonly Signature[]
}

/** A well-formed TUF document whose signatures have not been checked. */
export interface TufDocument extends TufEnvelope {
  /** The canonical bytes of `signed`, which the signatures cover. */
  readonly body: Uint8Array
  /** The sha-256 of `body`. It identifies the document regardless of which signatures are attached. */
  readonly bodyHash: string
}

/** A verified document with its parsed content. */
export interface VerifiedDocument<Model> extends TufDocument {
  /**
   * The document as it is stored and sent: in canonical form, with only the valid signatures, sorted by key. Two peers that know the same
   * signatures therefore have the same bytes.
   */
  readonly bytes: Uint8Array
  readonly hash: string
  readonly model: Model
}

/**
 * Parses JSON that may be a trust document. It checks size, depth and number of values before `JSON.parse`, because any peer can send
 * unsigned data (R19).
 */
export function parseTrustDocumentJson(bytes: Uint8Array): Verdict<JsonObject> {
  const json = parseBoundedJson(bytes, limits)
  if (json.verdict !== 'accept') return json
  return isJsonObject(json.value) ? accept(json.value) : reject('NotATrustDocument', 'not a JSON object')
}

/** Reads the fields of a document without verifying them. It is fast enough to be safe on untrusted input. Never throws. */
export function parseEnvelope(shape: JsonObject, byteLength: number): Verdict<TufEnvelope> {
  const signed = jsonField(shape, 'signed')
  if (!isJsonObject(signed)) return reject('NotATrustDocument', 'no `signed` object')
  const role = readRole(signed)
  if (role === undefined) return reject('NotATrustDocument', 'its role is unknown')
  if (byteLength > documentBytesMax[role]) {
    return reject('TooLarge', `${role} metadata of ${byteLength} bytes, but the limit is ${documentBytesMax[role]}`)
  }
  if (Object.keys(shape).length !== 2) return reject('NotATrustDocument', 'more than `signed` and `signatures`')
  const signatures = parseSignatures(jsonField(shape, 'signatures'))
  if (signatures.verdict !== 'accept') return signatures
  return parseSigned(role, signed, signatures.value)
}

function parseSigned(role: MetadataRole, signed: JsonObject, signatures: readonly Signature[]): Verdict<TufEnvelope> {
  const version = asPositiveInteger(jsonField(signed, 'version'))
  if (version === undefined) return reject('NotATrustDocument', 'its version is not a positive integer')
  const expiresMs = parseExpiryTime(jsonField(signed, 'expires'))
  if (expiresMs === undefined)
    return reject('NotATrustDocument', 'its expiry is not a time of the form 2030-01-31T00:00:00Z')
  const spec = jsonField(signed, 'spec_version')
  if (typeof spec !== 'string' || !/^1(\.\d{1,4}){1,2}$/.test(spec)) {
    return reject('NotATrustDocument', 'not of version 1 of the TUF specification')
  }
  return accept({ role, version, expiresMs, signed, signatures })
}

/** Computes the canonical form of the signed body, in linear time. Never throws. */
export function canonicaliseEnvelope(envelope: TufEnvelope): Verdict<TufDocument> {
  const problem = validateJsonValues(envelope.signed)
  if (problem !== undefined) return reject('NotCanonical', problem)
  const body = encodeCanonicalJson(envelope.signed)
  return accept({ ...envelope, body, bodyHash: nativeSha256Hex(body) })
}

/**
 * Reads the role from the signed body. Halt and admission documents share the TUF type `targets`, so their bodies also state the role name.
 * The role cannot come from the unsigned file name: an attacker could rename a halt document to pass it off as an admission document.
 */
function readRole(signed: JsonObject): MetadataRole | undefined {
  const type = topLevelRoles.find(each => each === jsonField(signed, '_type'))
  const own = jsonField(signed, 'instar')
  if (type !== 'targets' || own === undefined) return type
  if (!isJsonObject(own)) return undefined
  const role = jsonField(own, 'role')
  return role === undefined ? type : delegatedRoles.find(each => each === role)
}

const utcTime = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/

export function parseExpiryTime(value: Json | undefined): number | undefined {
  if (typeof value !== 'string' || !utcTime.test(value)) return undefined
  const ms = Date.parse(value)
  return Number.isNaN(ms) ? undefined : ms
}

/** A signature in hexadecimal: 64 bytes for Ed25519, up to 72 for ECDSA. `isValidSignature` later checks that the length matches the key's scheme. */
const signaturePattern = /^(?:[0-9a-f]{2}){8,72}$/
const keyIdPattern = /^[0-9a-f]{64}$/

export function parseSignatures(value: Json | undefined): Verdict<readonly Signature[]> {
  if (!isJsonArray(value)) return reject('NotATrustDocument', 'no list of signatures')
  if (value.length === 0) return reject('Unsigned', 'it has no signatures')
  if (value.length > signaturesMax) {
    return reject('TooManySignatures', `${value.length} signatures, but the limit is ${signaturesMax}`)
  }
  const signatures: Signature[] = []
  const seen = new Set<string>()
  for (const each of value) {
    if (!isJsonObject(each)) return reject('NotATrustDocument', 'a signature is not an object')
    const keyId = jsonField(each, 'keyid')
    const sig = jsonField(each, 'sig')
    const whole =
      typeof keyId === 'string' && keyIdPattern.test(keyId) && typeof sig === 'string' && signaturePattern.test(sig)
    if (!whole || Object.keys(each).length !== 2) return reject('NotATrustDocument', 'a signature is malformed')
    // One key must not count twice toward a threshold.
    if (seen.has(keyId)) return reject('DuplicateSignature', `two signatures by key ${keyId.slice(0, 8)}`)
    seen.add(keyId)
    signatures.push({ keyId, sig })
  }
  return accept(signatures)
}

/** Builds the form in which a verified document is stored and sent. It has only the valid signatures. */
export function toVerifiedDocument<Model>(
  document: TufDocument,
  verified: readonly Signature[],
  model: Model
): VerifiedDocument<Model> {
  const signatures = [...verified].sort((a, b) => (a.keyId < b.keyId ? -1 : 1))
  const bytes = encodeDocument(document.body, signatures)
  return Object.freeze({ ...document, signatures, bytes, hash: nativeSha256Hex(bytes), model })
}

/** Encodes a document with its signatures as valid JSON. */
export function encodeDocument(body: Uint8Array, signatures: readonly Signature[]): Uint8Array {
  const list = encodeCanonicalJson(signatures.map(({ keyId, sig }) => ({ keyid: keyId, sig })))
  const signed = escapeLineBreaks(body)
  return new Uint8Array(
    Buffer.concat([Buffer.from('{"signatures":'), list, Buffer.from(',"signed":'), signed, Buffer.from('}')])
  )
}

const lineEnd = 0x0a

/** Escapes the line breaks in PEM public keys, so that the result is valid JSON. Canonical JSON itself escapes only quotes and backslashes. */
function escapeLineBreaks(body: Uint8Array): Uint8Array {
  return body.includes(lineEnd) ? Buffer.from(Buffer.from(body).toString('utf8').replaceAll('\n', '\\n')) : body
}

/** Orders documents by number, then by expiry, then by hash, so that all peers break ties identically. */
export function compareDocuments(a: TufDocument, b: TufDocument): number {
  return a.version - b.version || a.expiresMs - b.expiresMs || compareHashes(a.bodyHash, b.bodyHash)
}

/** A tie-breaker that prefers the lower hash. Returns a positive number if `a` wins. */
export function compareHashes(a: string, b: string): number {
  return a < b ? 1 : a > b ? -1 : 0
}

/**
 * Parses the content of a document with `read`, which throws for malformed content. Verify the signatures first: some parsers
 * (`@tufjs/models`) take more than linear time, so any peer could waste CPU time by sending unsigned data (R19).
 */
export function readDocumentContent<Model>(document: TufDocument, read: (signed: JsonObject) => Model): Verdict<Model> {
  try {
    return accept(read(document.signed))
  } catch (cause) {
    return reject('BadMetadata', `${document.role} ${document.version}: ${messageOf(cause)}`)
  }
}

/**
 * Checks that the parsed model equals the signed body. The parser could drop a field or fill in a default, and the peer would then trust a
 * value that was never signed.
 */
export function assertModelMatchesBody(model: unknown, signed: unknown): void {
  if (!isDeepStrictEqual(model, signed)) throw new TypeError('the parsed model differs from the signed body')
}
