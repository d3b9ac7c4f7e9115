import { InstarError, messageOf, peerIdText } from '@instar/core'
import { signBody, toExpires } from '../authoring/bodies.js'
import type { Signer } from '../keys/signer.js'
import { canonicalBytes } from '../metadata/canonical.js'
import { authorizedKeys, thresholdOf } from '../trust/reading.js'
import type { TrustState } from '../trust/state.js'
import {
  confirmedBytes,
  judgeCertificate,
  readCertificate,
  splitCertificate,
  type Certificate,
  type CertificateParts
} from './certificate.js'
import { encodeBounded, envelopeJson, parseBoundedCertificate, verifyByRole } from './envelope.js'
import { bearerKey, parseInvitation, type BearerInvitation } from './invitation.js'
import { termsBody, type TermsInit } from './terms.js'

/** The peer that a certificate admits, and the terms of its admission. */
export interface CertificateInit extends TermsInit {
  readonly peer: string
}

/**
 * Creates a certificate signed by `signers`. Use {@link addSignature} to add more signatures later.
 *
 * @throws InstarError BadInput
 */
export async function issueCertificate(init: CertificateInit, signers: readonly Signer[]): Promise<Uint8Array> {
  if (!peerIdText.safeParse(init.peer).success)
    throw new InstarError(
      'BadInput',
      `"${init.peer}" is not a peer id: run instar status at that peer and copy the whole id.`
    )
  const signed = { ...termsBody('certificate', init), peer: init.peer }
  const body = canonicalBytes(signed)
  const signatures = await Promise.all(signers.map(signer => signBody(body, signer)))
  const bytes = encodeBounded('certificate', envelopeJson(signed, signatures))
  parseCertificate(bytes, init.network)
  return bytes
}

/** Reads a certificate without verifying its signatures. @throws InstarError BadInput, WrongNetwork */
export function parseCertificate(bytes: Uint8Array, network: string): Certificate {
  const read = readCertificate(partsOf(bytes, network))
  if (read.verdict === 'accept') return read.value
  throw new InstarError('BadInput', `Peers would refuse this certificate: ${read.detail}.`)
}

/**
 * Adds a signature to a certificate that does not have enough signatures yet.
 *
 * @throws InstarError BadInput, WrongNetwork, KeyNotAuthorized
 */
export async function addSignature(trusted: TrustState, bytes: Uint8Array, signer: Signer): Promise<Uint8Array> {
  const { keyId } = signer.key
  if (!authorizedKeys(trusted, 'admission').includes(keyId)) {
    throw new InstarError('KeyNotAuthorized', `Key ${keyId.slice(0, 8)} does not hold the admission role.`, {
      detail: { role: 'admission', keyId }
    })
  }
  parseCertificate(bytes, trusted.network)
  const { certificate, invitation } = partsOf(bytes, trusted.network)
  if (invitation !== undefined)
    throw new InstarError(
      'BadInput',
      'This certificate was made with an invitation: it needs no signature except that of its peer.'
    )
  const others = certificate.signatures.filter(each => each.keyId !== keyId)
  const signatures = [...others, await signBody(certificate.body, signer)]
  return encodeBounded('certificate', envelopeJson(certificate.signed, signatures))
}

/** Returns the number of admission keys that have signed a certificate, and the number required (infinite if no admission keys exist). */
export function signatureCount(
  trusted: TrustState,
  bytes: Uint8Array
): { readonly signed: number; readonly threshold: number } {
  const { certificate, invitation } = partsOf(bytes, trusted.network)
  const envelope = invitation ?? certificate
  const holders = authorizedKeys(trusted, 'admission')
  const signed = envelope.signatures.filter(({ keyId }) => holders.includes(keyId)).length
  const verified = verifyByRole(trusted, envelope)
  if (verified.verdict === 'reject')
    throw new InstarError('BadInput', `The certificate was changed: ${verified.detail}.`)
  return { signed, threshold: thresholdOf(trusted, 'admission') }
}

/**
 * Creates a peer's provisional certificate from an invitation. It has the invitation's terms and expires with it.
 *
 * @throws InstarError BadTicket if the invitation cannot be used
 */
export async function acceptInvitation(
  bearer: BearerInvitation,
  { network, peer, nowMs }: { readonly network: string; readonly peer: string; readonly nowMs: number }
): Promise<Uint8Array> {
  const parsed = parseInvitation(bearer.document, network)
  if (parsed.verdict !== 'accept') throw badInvitation(parsed.detail)
  const { expiresMs, notBeforeMs, groups, class: className } = parsed.value
  if (nowMs >= expiresMs) throw badInvitation(`it expired at ${new Date(expiresMs).toISOString()}`)
  const signer = bearerOf(bearer)
  if (signer.key.keyId !== parsed.value.key.keyId) throw badInvitation('its private key does not belong to it')
  const base = termsBody('certificate', { network, class: className, groups, nowMs, lifeMs: expiresMs - nowMs })
  // The certificate must not start before the invitation does. With clock skew, the invitation's start may lie in the future.
  const notBefore = toExpires(Math.max(notBeforeMs, Date.parse(base.notBefore)))
  const signed = { ...base, peer, notBefore }
  const signatures = [await signBody(canonicalBytes(signed), signer)]
  const through = parseBoundedCertificate(bearer.document)
  if (through.verdict !== 'accept') throw badInvitation(through.detail)
  const bytes = encodeBounded('certificate', { ...envelopeJson(signed, signatures), invitation: through.value })
  parseCertificate(bytes, network)
  return bytes
}

/** A peer that confirms certificates. It signs with the private key that belongs to its peer id. */
interface Witness {
  readonly peer: string
  sign(bytes: Uint8Array): Uint8Array | Promise<Uint8Array>
}

/**
 * Adds a witness's confirmation to a provisional certificate. Returns undefined unless the certificate is valid now and its invitation
 * names this witness.
 */
export async function confirmCertificate(
  trusted: TrustState,
  bytes: Uint8Array,
  witness: Witness,
  nowMs: number
): Promise<Uint8Array | undefined> {
  const judged = judgeCertificate(trusted, bytes, nowMs)
  const index = judged.verdict === 'accept' ? (judged.value.awaits?.indexOf(witness.peer) ?? -1) : -1
  const whole = parseBoundedCertificate(bytes)
  if (index < 0 || whole.verdict !== 'accept') return undefined
  const sig = Buffer.from(await witness.sign(confirmedBytes(partsOf(bytes, trusted.network)))).toString('hex')
  return encodeBounded('certificate', { ...whole.value, confirmation: { witness: index, sig } })
}

function bearerOf({ secret }: BearerInvitation): Signer {
  try {
    return bearerKey(secret)
  } catch (cause) {
    throw badInvitation(`its private key is not valid: ${messageOf(cause, 80)}`)
  }
}

function badInvitation(flaw: string): InstarError {
  return new InstarError('BadTicket', `The invitation cannot be used: ${flaw}. Ask for a new one.`)
}

function partsOf(bytes: Uint8Array, network: string): CertificateParts {
  const parts = splitCertificate(bytes, network)
  if (parts.verdict === 'accept') return parts.value
  const code = parts.code === 'WrongNetwork' ? 'WrongNetwork' : 'BadInput'
  throw new InstarError(code, `This is not a certificate of this network: ${parts.detail}.`)
}
