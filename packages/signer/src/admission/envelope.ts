import {
  accept,
  certificateBytesMax,
  ignore,
  InstarError,
  parseBoundedJson,
  reject,
  type Json,
  type Verdict
} from '@instar/formats'
import { sortSignatures } from '../authoring/document-bodies.js'
import {
  encodeCanonicalJson,
  isJsonObject,
  jsonField,
  type JsonObject,
  validateJsonValues
} from '../metadata/canonical-json.js'
import { parseSignatures, type Signature } from '../metadata/document.js'
import { isValidSignature } from '../metadata/public-key.js'
import { authorizedKeyIds, findAuthorizedKey, signatureThresholdOf } from '../trust/trust-queries.js'
import type { TrustState } from '../trust/state.js'

/**
 * The types of document, other than TUF metadata, that admission keys sign. The signature covers the type, so an invitation cannot pass as
 * a certificate or vice versa.
 */
export type AdmissionType = 'certificate' | 'invitation'

/** A certificate or invitation that is well-formed, but whose signatures have not been checked. */
export interface AdmissionEnvelope {
  readonly signed: JsonObject
  /** The canonical bytes of `signed`, which the signatures cover. */
  readonly body: Uint8Array
  readonly signatures: readonly Signature[]
}

/** Reads a certificate or invitation without verifying it. Takes linear time. Never throws. */
export function readAdmissionEnvelope(
  value: Json | undefined,
  type: AdmissionType,
  network: string
): Verdict<AdmissionEnvelope> {
  const signed = jsonField(value, 'signed')
  if (!isJsonObject(value) || !isJsonObject(signed) || jsonField(signed, '_type') !== type)
    return reject('NotACertificate', `there is no signed ${type}`)
  // Use `reject` rather than `ignore`, because a document for another network can never become valid.
  if (jsonField(signed, 'network') !== network) return reject('WrongNetwork', `the ${type} belongs to another network`)
  const signatures = parseSignatures(jsonField(value, 'signatures'))
  if (signatures.verdict !== 'accept') return signatures
  const problem = validateJsonValues(signed)
  if (problem !== undefined) return reject('NotCanonical', problem)
  return accept({ signed, body: encodeCanonicalJson(signed), signatures: signatures.value })
}

export function toEnvelopeJson(signed: JsonObject, signatures: readonly Signature[]): JsonObject {
  return { signed, signatures: sortSignatures(signatures).map(({ keyId, sig }) => ({ keyid: keyId, sig })) }
}

/** Encodes a certificate or invitation. @throws InstarError BadInput if it is larger than peers accept */
export function encodeCertificateOrInvitation(type: AdmissionType, json: JsonObject): Uint8Array {
  const bytes = encodeCanonicalJson(json)
  if (bytes.byteLength <= certificateBytesMax) return bytes
  throw new InstarError(
    'BadInput',
    `The ${type} would have ${bytes.byteLength} bytes, but peers accept at most ${certificateBytesMax}: use fewer groups or fewer signatures.`,
    { detail: { bytes: bytes.byteLength, limit: certificateBytesMax } }
  )
}

/** These parser limits are large enough for a certificate with 16 groups and two lists of 16 signatures each. */
const limits = { bytesMax: certificateBytesMax, depthMax: 5, itemsMax: 400 }

/**
 * Parses a certificate or invitation as JSON. It checks size, depth and number of values before `JSON.parse`, because any peer can send
 * unsigned data (R19). Never throws.
 */
export function parseBoundedCertificate(bytes: Uint8Array): Verdict<JsonObject> {
  const json = parseBoundedJson(bytes, limits)
  if (json.verdict !== 'accept') return json
  return isJsonObject(json.value) ? accept(json.value) : reject('NotACertificate', 'not a JSON object')
}

/**
 * Checks that enough admission keys have signed a certificate or invitation. Returns the valid signatures.
 *
 * If a known key's signature is invalid, the result is `reject`, because the document can never become valid. If too few known keys have
 * signed, the result is `ignore`, because this peer may learn of more keys later.
 */
export function verifyAdmissionSignatures(
  trusted: TrustState,
  envelope: AdmissionEnvelope
): Verdict<readonly Signature[]> {
  const holders = authorizedKeyIds(trusted, 'admission')
  const threshold = signatureThresholdOf(trusted, 'admission')
  const claimed = envelope.signatures.filter(({ keyId }) => holders.includes(keyId))
  // Do not spend time on verification if there are too few signatures anyway (R19).
  if (claimed.length < threshold) return ignoreBelowThreshold(claimed.length, threshold)
  const verified: Signature[] = []
  for (const signature of claimed) {
    const key = findAuthorizedKey(trusted, 'admission', signature.keyId)
    if (key === undefined) continue
    if (!isValidSignature(key, envelope.body, signature.sig)) return rejectBadSignature(signature)
    verified.push(signature)
  }
  return verified.length < threshold ? ignoreBelowThreshold(verified.length, threshold) : accept(verified)
}

export function rejectBadSignature({ keyId }: Signature): Verdict<never> {
  return reject('BadSignature', `the signature by key ${keyId.slice(0, 8)} does not match`)
}

function ignoreBelowThreshold(known: number, threshold: number): Verdict<never> {
  const detail = Number.isFinite(threshold)
    ? `it needs signatures by ${threshold} of the admission keys known here, and has ${known}`
    : 'no key known here holds the admission role'
  return ignore('NeedsNewerTrust', detail)
}
