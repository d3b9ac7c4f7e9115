import { accept, ignore, peerIdSchema, reject, toIsoTime, type Verdict } from '@instar/formats'
import * as z from 'zod'
import { isValidSignature } from '../metadata/public-key.js'
import { jsonField, type JsonObject } from '../metadata/canonical-json.js'
import { effectiveAdmissionRules } from '../trust/trust-queries.js'
import type { TrustState } from '../trust/state.js'
import {
  parseBoundedCertificate,
  readAdmissionEnvelope,
  rejectBadSignature,
  verifyAdmissionSignatures,
  type AdmissionEnvelope
} from './envelope.js'
import type { Invitation } from './invitation.js'
import {
  extractPeerPublicKey,
  loadCachedInvitationTerms,
  readCachedInvitationEnvelope,
  verifyCachedInvitationSignatures
} from './invitation-cache.js'
import {
  admissionTermsFields,
  clockToleranceMs,
  formatZodIssues,
  toAdmissionTerms,
  type AdmissionTerms
} from './terms.js'

// A new peer signs its own certificate with the key of an invitation. So the peer could create a certificate after the invitation has
// expired, and backdate it. Such a certificate is therefore provisional: it expires together with the invitation.
//
// The invitation names a few peers as witnesses. A witness that sees the certificate before the invitation expires adds its own signature,
// called the confirmation. Only a confirmed certificate stays valid after the invitation has expired.

/** A document that admits one peer to the network, with one class and some groups (§5). */
export interface Certificate extends AdmissionTerms {
  readonly network: string
  readonly peer: string
  /** The serial number of the invitation that this certificate was created from. Revoking the invitation revokes the certificate too. */
  readonly invitation?: string
  /** How long a membership lasts, as granted by the admission keys. It can be Infinity. Renewing the certificate grants the same duration again. */
  readonly memberMs: number
  /** The ids of the witnesses that can confirm the certificate. Present only while the certificate is provisional. */
  readonly awaits?: readonly string[]
  /**
   * Set once a witness has confirmed the certificate. `by` is the witness's peer id. `provisional` is the certificate as it was before the
   * confirmation.
   */
  readonly confirmed?: { readonly by: string; readonly provisional: Certificate }
}

/** A certificate and its invitation, before any signature is checked. */
export interface CertificateParts {
  readonly certificate: AdmissionEnvelope
  /** The invitation whose key signed the certificate. Absent if the admission keys signed the certificate directly. */
  readonly invitation: AdmissionEnvelope | undefined
  readonly confirmation?: z.infer<typeof witnessConfirmationSchema>
}

/**
 * The schema of a confirmation: a witness's signature which attests that a certificate was created before its invitation expired. `witness`
 * is an index into the invitation's list of witnesses.
 */
export const witnessConfirmationSchema = z.strictObject({ witness: z.int().min(0), sig: z.string() }).optional()

/** The schema of a certificate. Never add a field, because older releases would reject the certificate and not admit its peer (§16). */
export const certificateSchema = z.strictObject({
  _type: z.literal('certificate'),
  ...admissionTermsFields,
  peer: peerIdSchema
})

/** Splits a certificate into the parts that are signed separately. It checks only size and structure. Never throws. */
export function splitCertificate(bytes: Uint8Array, network: string): Verdict<CertificateParts> {
  const shape = parseBoundedCertificate(bytes)
  if (shape.verdict !== 'accept') return shape
  const members = Object.keys(shape.value)
  if (members.some(each => !['signed', 'signatures', 'invitation', 'confirmation'].includes(each)))
    return reject('NotACertificate', 'it has unknown fields')
  const certificate = readAdmissionEnvelope(shape.value, 'certificate', network)
  if (certificate.verdict !== 'accept') return certificate
  const through = jsonField(shape.value, 'invitation')
  if (through === undefined) return accept({ certificate: certificate.value, invitation: undefined })
  const invitation = readCachedInvitationEnvelope(through, network)
  if (invitation.verdict !== 'accept') return invitation
  const confirmation = witnessConfirmationSchema.safeParse(jsonField(shape.value, 'confirmation'))
  if (!confirmation.success)
    return reject('NotACertificate', `its confirmation: ${formatZodIssues(confirmation.error)}`)
  return accept({ certificate: certificate.value, invitation: invitation.value, confirmation: confirmation.data })
}

/** Reads and checks the fields of a certificate. Does not check signatures. */
export function readCertificate({ certificate, invitation, confirmation }: CertificateParts): Verdict<Certificate> {
  const own = readCertificateFields(certificate.signed)
  if (own.verdict !== 'accept' || invitation === undefined) return own
  const through = loadCachedInvitationTerms(invitation)
  if (through.verdict !== 'accept') return through
  const problem = validateAgainstInvitation(own.value, through.value)
  if (problem !== undefined) return reject('NotACertificate', problem)
  const { serial, witnesses, memberMs } = through.value
  const expiresMs = own.value.notBeforeMs + clockToleranceMs + memberMs
  const granted = { ...own.value, invitation: serial, memberMs, expiresMs }
  const provisional = { ...granted, expiresMs: Math.min(own.value.expiresMs, expiresMs), awaits: witnesses }
  if (confirmation === undefined) return accept(provisional)
  const by = witnesses[confirmation.witness]
  if (by === undefined) return reject('NotACertificate', 'its invitation does not name its witness')
  return accept({ ...granted, confirmed: { by, provisional } })
}

function readCertificateFields(signed: JsonObject): Verdict<Certificate> {
  const parsed = certificateSchema.safeParse(signed)
  if (!parsed.success) return reject('NotACertificate', formatZodIssues(parsed.error))
  const terms = toAdmissionTerms(parsed.data)
  if (terms.verdict !== 'accept') return terms
  const memberMs = Math.max(1000, terms.value.expiresMs - terms.value.notBeforeMs - clockToleranceMs)
  return accept({ ...terms.value, memberMs, network: parsed.data.network, peer: parsed.data.peer })
}

/**
 * Describes how a certificate exceeds the terms of its invitation, or returns undefined if it does not. The admission keys approved only
 * those terms.
 */
function validateAgainstInvitation(certificate: Certificate, invitation: Invitation): string | undefined {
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
  const byRole =
    invitation === undefined
      ? verifyAdmissionSignatures(trusted, certificate)
      : verifyCachedInvitationSignatures(trusted, invitation)
  if (byRole.verdict !== 'accept') return byRole
  if (invitation !== undefined) {
    const byBearer = verifyInvitationKeySignature(certificate, invitation)
    if (byBearer.verdict !== 'accept') return byBearer
  }
  const read = readCertificate(parts.value)
  if (read.verdict !== 'accept' || read.value.confirmed === undefined) return read
  return isConfirmedBy(read.value.confirmed.by, parts.value)
    ? read
    : reject('BadSignature', 'the signature of its witness does not match')
}

/** Reads a certificate that this peer has verified before, under the same admission keys. Checks everything except the signatures. Never throws. */
export function restoreCertificate(bytes: Uint8Array, network: string): Verdict<Certificate> {
  const parts = splitCertificate(bytes, network)
  return parts.verdict === 'accept' ? readCertificate(parts.value) : parts
}

/**
 * Returns the bytes that a witness signs to confirm a certificate. The bytes include the invitation, so that the confirmation cannot be
 * reused with another invitation.
 */
export function encodeConfirmationPayload({ certificate, invitation }: CertificateParts): Uint8Array {
  return Buffer.concat([Buffer.from('/instar/confirmation/1\n'), certificate.body, invitation?.body ?? Buffer.of()])
}

function isConfirmedBy(peer: string, parts: CertificateParts): boolean {
  const key = extractPeerPublicKey(peer)
  return key !== undefined && isValidSignature(key, encodeConfirmationPayload(parts), parts.confirmation?.sig ?? '')
}

/**
 * Drops a certificate's confirmation if the witness that signed the confirmation has been revoked. The certificate then expires with its
 * invitation again. Otherwise an attacker with the witness's key could confirm certificates from expired invitations for ever.
 */
export function dropConfirmationByRevokedWitness(trusted: TrustState, certificate: Certificate): Certificate {
  const { confirmed } = certificate
  return confirmed !== undefined && isPeerRevoked(trusted, confirmed.by) ? confirmed.provisional : certificate
}

/** Whether the admission document revokes this peer id. A member that is only declared gone is not revoked. */
export function isPeerRevoked(trusted: TrustState, peer: string): boolean {
  const exclusion = effectiveAdmissionRules(trusted).excluded.get(peer)
  return exclusion !== undefined && exclusion.upToEpoch === undefined
}

/**
 * Compares two certificates of one peer, so that the best sorts first. The later expiry wins. On a tie, a certificate that the admission
 * keys signed directly comes first, then one that a witness has confirmed, and then an unconfirmed one. On a further tie, the newer
 * certificate wins.
 */
export function compareCertificates(a: Certificate, b: Certificate): number {
  if (a.expiresMs !== b.expiresMs) return b.expiresMs - a.expiresMs
  const rankOf = ({ invitation, awaits }: Certificate) =>
    Number(invitation !== undefined) + Number(awaits !== undefined)
  return rankOf(a) - rankOf(b) || b.notBeforeMs - a.notBeforeMs
}

function verifyInvitationKeySignature(certificate: AdmissionEnvelope, envelope: AdmissionEnvelope): Verdict<undefined> {
  const invitation = loadCachedInvitationTerms(envelope)
  if (invitation.verdict !== 'accept') return invitation
  const { key } = invitation.value
  const [signature, ...others] = certificate.signatures
  if (signature?.keyId !== key.keyId || others.length > 0)
    return reject('NotACertificate', 'it is not signed by the key of its invitation alone')
  return isValidSignature(key, certificate.body, signature.sig) ? accept(undefined) : rejectBadSignature(signature)
}

/** Whether this certificate has been revoked, either directly or through the invitation that it came from. */
export function isCertificateRevoked(
  trusted: TrustState,
  { serial, invitation }: Pick<Certificate, 'serial' | 'invitation'>
): boolean {
  const { revoked } = effectiveAdmissionRules(trusted)
  return revoked.has(serial) || (invitation !== undefined && revoked.has(invitation))
}

/**
 * Decides whether a certificate is currently valid. It runs {@link verifyCertificate}, and also returns `ignore` for a certificate that is
 * revoked, expired or not yet valid. Never throws.
 */
export function verifyCurrentCertificate(trusted: TrustState, bytes: Uint8Array, nowMs: number): Verdict<Certificate> {
  const verified = verifyCertificate(trusted, bytes)
  if (verified.verdict !== 'accept') return verified
  const { notBeforeMs, expiresMs, serial } = dropConfirmationByRevokedWitness(trusted, verified.value)
  if (isCertificateRevoked(trusted, verified.value))
    return ignore('CertificateRevoked', `certificate ${serial} was revoked`)
  if (nowMs >= expiresMs)
    return ignore('CertificateExpired', `certificate ${serial} expired at ${toIsoTime(expiresMs)}`)
  if (nowMs < notBeforeMs)
    return ignore('CertificateNotYetValid', `certificate ${serial} is not valid before ${toIsoTime(notBeforeMs)}`)
  return verified
}
