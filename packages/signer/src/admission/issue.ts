import { InstarError, messageOf, peerIdSchema } from '@instar/formats'
import { formatTufTime, signBody } from '../authoring/document-bodies.js'
import type { Signer } from '../keys/signer.js'
import { encodeCanonicalJson } from '../metadata/canonical-json.js'
import { authorizedKeyIds, signatureThresholdOf } from '../trust/trust-queries.js'
import type { TrustState } from '../trust/state.js'
import {
  encodeConfirmationPayload,
  readCertificate,
  splitCertificate,
  verifyCurrentCertificate,
  type Certificate,
  type CertificateParts
} from './certificate.js'
import {
  encodeCertificateOrInvitation,
  parseBoundedCertificate,
  toEnvelopeJson,
  verifyAdmissionSignatures
} from './envelope.js'
import { importInvitationKey, parseInvitation, type InvitationWithKey } from './invitation.js'
import { type AdmissionTermsInit, buildAdmissionTermsBody } from './terms.js'

/** The peer that a certificate admits, and the terms of its admission. */
export interface CertificateInit extends AdmissionTermsInit {
  readonly peer: string
}

/**
 * Creates a certificate signed by `signers`. Use {@link addCertificateSignature} to add more signatures later.
 *
 * @throws InstarError BadInput
 */
export async function issueCertificate(init: CertificateInit, signers: readonly Signer[]): Promise<Uint8Array> {
  if (!peerIdSchema.safeParse(init.peer).success)
    throw new InstarError(
      'BadInput',
      `"${init.peer}" is not a peer id: run instar status at that peer and copy the whole id.`
    )
  const signed = { ...buildAdmissionTermsBody('certificate', init), peer: init.peer }
  const body = encodeCanonicalJson(signed)
  const signatures = await Promise.all(signers.map(signer => signBody(body, signer)))
  const bytes = encodeCertificateOrInvitation('certificate', toEnvelopeJson(signed, signatures))
  parseCertificate(bytes, init.network)
  return bytes
}

/** Reads a certificate without verifying its signatures. @throws InstarError BadInput, WrongNetwork */
export function parseCertificate(bytes: Uint8Array, network: string): Certificate {
  const read = readCertificate(splitCertificateOrThrow(bytes, network))
  if (read.verdict === 'accept') return read.value
  throw new InstarError('BadInput', `Peers would refuse this certificate: ${read.detail}.`)
}

/**
 * Adds a signature to a certificate that does not have enough signatures yet.
 *
 * @throws InstarError BadInput, WrongNetwork, KeyNotAuthorized
 */
export async function addCertificateSignature(
  trusted: TrustState,
  bytes: Uint8Array,
  signer: Signer
): Promise<Uint8Array> {
  const { keyId } = signer.key
  if (!authorizedKeyIds(trusted, 'admission').includes(keyId)) {
    throw new InstarError('KeyNotAuthorized', `Key ${keyId.slice(0, 8)} does not hold the admission role.`, {
      detail: { role: 'admission', keyId }
    })
  }
  parseCertificate(bytes, trusted.network)
  const { certificate, invitation } = splitCertificateOrThrow(bytes, trusted.network)
  if (invitation !== undefined)
    throw new InstarError(
      'BadInput',
      'This certificate was made with an invitation: it needs no signature except that of its peer.'
    )
  const others = certificate.signatures.filter(each => each.keyId !== keyId)
  const signatures = [...others, await signBody(certificate.body, signer)]
  return encodeCertificateOrInvitation('certificate', toEnvelopeJson(certificate.signed, signatures))
}

/** Returns the number of admission keys that have signed a certificate, and the number required (infinite if no admission keys exist). */
export function countCertificateSignatures(
  trusted: TrustState,
  bytes: Uint8Array
): { readonly signed: number; readonly threshold: number } {
  const { certificate, invitation } = splitCertificateOrThrow(bytes, trusted.network)
  const envelope = invitation ?? certificate
  const holders = authorizedKeyIds(trusted, 'admission')
  const signed = envelope.signatures.filter(({ keyId }) => holders.includes(keyId)).length
  const verified = verifyAdmissionSignatures(trusted, envelope)
  if (verified.verdict === 'reject')
    throw new InstarError('BadInput', `The certificate was changed: ${verified.detail}.`)
  return { signed, threshold: signatureThresholdOf(trusted, 'admission') }
}

/**
 * Creates a peer's certificate from an invitation. The certificate has the invitation's terms. It is provisional: it expires with the
 * invitation unless a witness confirms it.
 *
 * @throws InstarError BadTicket if the invitation cannot be used
 */
export async function createCertificateFromInvitation(
  bearer: InvitationWithKey,
  { network, peer, nowMs }: { readonly network: string; readonly peer: string; readonly nowMs: number }
): Promise<Uint8Array> {
  const parsed = parseInvitation(bearer.document, network)
  if (parsed.verdict !== 'accept') throw badInvitationError(parsed.detail)
  const { expiresMs, notBeforeMs, groups, class: className } = parsed.value
  if (nowMs >= expiresMs) throw badInvitationError(`it expired at ${new Date(expiresMs).toISOString()}`)
  const signer = loadInvitationSigner(bearer)
  if (signer.key.keyId !== parsed.value.key.keyId) throw badInvitationError('its private key does not belong to it')
  const base = buildAdmissionTermsBody('certificate', {
    network,
    class: className,
    groups,
    nowMs,
    lifeMs: expiresMs - nowMs
  })
  // The certificate must not become valid before the invitation does. Because of clock skew, the invitation's start time may still lie in
  // this peer's future.
  const notBefore = formatTufTime(Math.max(notBeforeMs, Date.parse(base.notBefore)))
  const signed = { ...base, peer, notBefore }
  const signatures = [await signBody(encodeCanonicalJson(signed), signer)]
  const through = parseBoundedCertificate(bearer.document)
  if (through.verdict !== 'accept') throw badInvitationError(through.detail)
  const bytes = encodeCertificateOrInvitation('certificate', {
    ...toEnvelopeJson(signed, signatures),
    invitation: through.value
  })
  parseCertificate(bytes, network)
  return bytes
}

/**
 * A witness: a peer that confirms that a certificate was created before its invitation expired. The witness signs with the private key that
 * belongs to its peer id.
 */
interface Witness {
  readonly peer: string
  sign(bytes: Uint8Array): Uint8Array | Promise<Uint8Array>
}

/**
 * Adds a witness's signature to a provisional certificate, to confirm that the certificate was created before its invitation expired.
 * Returns undefined if the certificate is not valid now, or if the invitation does not name this witness.
 */
export async function confirmCertificate(
  trusted: TrustState,
  bytes: Uint8Array,
  witness: Witness,
  nowMs: number
): Promise<Uint8Array | undefined> {
  const verified = verifyCurrentCertificate(trusted, bytes, nowMs)
  const index = verified.verdict === 'accept' ? (verified.value.awaits?.indexOf(witness.peer) ?? -1) : -1
  const whole = parseBoundedCertificate(bytes)
  if (index < 0 || whole.verdict !== 'accept') return undefined
  const sig = Buffer.from(
    await witness.sign(encodeConfirmationPayload(splitCertificateOrThrow(bytes, trusted.network)))
  ).toString('hex')
  return encodeCertificateOrInvitation('certificate', { ...whole.value, confirmation: { witness: index, sig } })
}

function loadInvitationSigner({ secret }: InvitationWithKey): Signer {
  try {
    return importInvitationKey(secret)
  } catch (cause) {
    throw badInvitationError(`its private key is not valid: ${messageOf(cause, 80)}`)
  }
}

function badInvitationError(problem: string): InstarError {
  return new InstarError('BadTicket', `The invitation cannot be used: ${problem}. Ask for a new one.`)
}

function splitCertificateOrThrow(bytes: Uint8Array, network: string): CertificateParts {
  const parts = splitCertificate(bytes, network)
  if (parts.verdict === 'accept') return parts.value
  const code = parts.code === 'WrongNetwork' ? 'WrongNetwork' : 'BadInput'
  throw new InstarError(code, `This is not a certificate of this network: ${parts.detail}.`)
}
