import { accept, ignore, peerIdText, reject, type Verdict } from '@instar/core'
import * as z from 'zod'
import { verifies } from '../metadata/public-key.js'
import { field, type JsonObject } from '../metadata/canonical.js'
import { admissionOf } from '../trust/admission.js'
import type { TrustState } from '../trust/state.js'
import { readEnvelope, type AdmissionEnvelope } from './envelope.js'
import { readInvitation, type Invitation } from './invitation.js'
import { parseBoundedCertificate } from './shape.js'
import { badSignature, verifyByRole } from './signatures.js'
import { flawOf, termsFields, termsOf, type AdmissionTerms } from './terms.js'

/** A document that admits one peer to the network for a limited time, with one class and some groups (§5). */
export interface Certificate extends AdmissionTerms {
  readonly network: string
  readonly peer: string
  /** The serial number of the invitation that this certificate was created from. Revoking the invitation revokes the certificate too. */
  readonly invitation?: string
}

/** A certificate and its invitation, before any signature is checked. */
export interface CertificateParts {
  readonly certificate: AdmissionEnvelope
  /** The invitation whose key signed the certificate. Absent if the admission keys signed the certificate directly. */
  readonly invitation: AdmissionEnvelope | undefined
}

const certificateSchema = z.strictObject({
  _type: z.literal('certificate'),
  ...termsFields,
  peer: peerIdText
})

/** Splits a certificate into the parts that are signed separately. It checks only size and structure. Never throws. */
export function splitCertificate(bytes: Uint8Array, network: string): Verdict<CertificateParts> {
  const shape = parseBoundedCertificate(bytes)
  if (shape.verdict !== 'accept') return shape
  const members = Object.keys(shape.value)
  if (members.some(each => !['signed', 'signatures', 'invitation'].includes(each)))
    return reject('NotACertificate', 'it has unknown fields')
  const certificate = readEnvelope(shape.value, 'certificate', network)
  if (certificate.verdict !== 'accept') return certificate
  const through = field(shape.value, 'invitation')
  if (through === undefined) return accept({ certificate: certificate.value, invitation: undefined })
  const invitation = readEnvelope(through, 'invitation', network)
  if (invitation.verdict !== 'accept') return invitation
  return accept({ certificate: certificate.value, invitation: invitation.value })
}

/** Reads and checks the fields of a certificate. Does not check signatures. */
export function readCertificate({ certificate, invitation }: CertificateParts): Verdict<Certificate> {
  const own = readTerms(certificate.signed)
  if (own.verdict !== 'accept' || invitation === undefined) return own
  const through = readInvitation(invitation)
  if (through.verdict !== 'accept') return through
  const flaw = excessOverInvitation(own.value, through.value)
  return flaw === undefined
    ? accept({ ...own.value, invitation: through.value.serial })
    : reject('NotACertificate', flaw)
}

function readTerms(signed: JsonObject): Verdict<Certificate> {
  const parsed = certificateSchema.safeParse(signed)
  if (!parsed.success) return reject('NotACertificate', flawOf(parsed.error))
  const terms = termsOf(parsed.data)
  if (terms.verdict !== 'accept') return terms
  return accept({ ...terms.value, network: parsed.data.network, peer: parsed.data.peer })
}

/** Describes any way in which a certificate exceeds the terms of its invitation. The admission keys approved only those terms. */
function excessOverInvitation(certificate: Certificate, invitation: Invitation): string | undefined {
  if (certificate.class !== invitation.class) return 'it is for another class than its invitation'
  if (certificate.groups.some(group => !invitation.groups.includes(group)))
    return 'it is for a group that its invitation does not name'
  if (certificate.notBeforeMs < invitation.notBeforeMs) return 'it begins before its invitation'
  if (certificate.expiresMs > invitation.expiresMs) return 'it ends after its invitation'
  return undefined
}

/**
 * Verifies a certificate's size, structure, signatures and fields, in this order (R19). Does not check whether the certificate has expired
 * or was revoked. Never throws. A failed check has one of two results:
 * - `ignore` with `NeedsNewerTrust`: too few of the known admission keys signed the certificate, but this peer may learn about newer keys.
 * - `reject`: the certificate is malformed, belongs to another network, or has a wrong signature. It can never become valid.
 */
export function verifyCertificate(trusted: TrustState, bytes: Uint8Array): Verdict<Certificate> {
  const parts = splitCertificate(bytes, trusted.network)
  if (parts.verdict !== 'accept') return parts
  const { certificate, invitation } = parts.value
  const byRole = verifyByRole(trusted, invitation ?? certificate)
  if (byRole.verdict !== 'accept') return byRole
  if (invitation !== undefined) {
    const byBearer = verifyByBearer(certificate, invitation)
    if (byBearer.verdict !== 'accept') return byBearer
  }
  return readCertificate(parts.value)
}

function verifyByBearer(certificate: AdmissionEnvelope, envelope: AdmissionEnvelope): Verdict<undefined> {
  const invitation = readInvitation(envelope)
  if (invitation.verdict !== 'accept') return invitation
  const { key } = invitation.value
  const [signature, ...others] = certificate.signatures
  if (signature?.keyId !== key.keyId || others.length > 0)
    return reject('NotACertificate', 'it is not signed by the key of its invitation alone')
  return verifies(key, certificate.body, signature.sig) ? accept(undefined) : badSignature(signature)
}

/** Whether this certificate has been revoked, either directly or through the invitation that it came from. */
export function isRevoked(trusted: TrustState, { serial, invitation }: Certificate): boolean {
  const { revoked } = admissionOf(trusted)
  return revoked.has(serial) || (invitation !== undefined && revoked.has(invitation))
}

/**
 * Decides whether a certificate is currently valid. It runs {@link verifyCertificate}, and also returns `ignore` for a certificate that is
 * revoked, expired or not yet valid. Never throws.
 */
export function judgeCertificate(trusted: TrustState, bytes: Uint8Array, nowMs: number): Verdict<Certificate> {
  const verified = verifyCertificate(trusted, bytes)
  if (verified.verdict !== 'accept') return verified
  const { notBeforeMs, expiresMs, serial } = verified.value
  if (isRevoked(trusted, verified.value)) return ignore('CertificateRevoked', `certificate ${serial} was revoked`)
  if (nowMs >= expiresMs)
    return ignore('CertificateExpired', `certificate ${serial} expired at ${new Date(expiresMs).toISOString()}`)
  if (nowMs < notBeforeMs)
    return ignore(
      'CertificateNotYetValid',
      `certificate ${serial} is not valid before ${new Date(notBeforeMs).toISOString()}`
    )
  return verified
}
