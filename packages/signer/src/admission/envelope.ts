import { accept, certificateBytesMax, InstarError, reject, type Json, type Verdict } from '@instar/core'
import { sortSignatures } from '../authoring/bodies.js'
import { canonicalBytes, field, flawOfValues, isObject, type JsonObject } from '../metadata/canonical.js'
import { parseSignatures, type Signature } from '../metadata/document.js'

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
export function readEnvelope(
  value: Json | undefined,
  type: AdmissionType,
  network: string
): Verdict<AdmissionEnvelope> {
  const signed = field(value, 'signed')
  if (!isObject(value) || !isObject(signed) || field(signed, '_type') !== type)
    return reject('NotACertificate', `there is no signed ${type}`)
  // Use `reject` rather than `ignore`, because a document for another network can never become valid.
  if (field(signed, 'network') !== network) return reject('WrongNetwork', `the ${type} belongs to another network`)
  const signatures = parseSignatures(field(value, 'signatures'))
  if (signatures.verdict !== 'accept') return signatures
  const flaw = flawOfValues(signed)
  if (flaw !== undefined) return reject('NotCanonical', flaw)
  return accept({ signed, body: canonicalBytes(signed), signatures: signatures.value })
}

export function envelopeJson(signed: JsonObject, signatures: readonly Signature[]): JsonObject {
  return { signed, signatures: sortSignatures(signatures).map(({ keyId, sig }) => ({ keyid: keyId, sig })) }
}

/** Encodes a certificate or invitation. @throws InstarError BadInput if it is larger than peers accept */
export function encodeBounded(type: AdmissionType, json: JsonObject): Uint8Array {
  const bytes = canonicalBytes(json)
  if (bytes.byteLength <= certificateBytesMax) return bytes
  throw new InstarError(
    'BadInput',
    `The ${type} would have ${bytes.byteLength} bytes, but peers accept at most ${certificateBytesMax}: use fewer groups or fewer signatures.`,
    { detail: { bytes: bytes.byteLength, limit: certificateBytesMax } }
  )
}
