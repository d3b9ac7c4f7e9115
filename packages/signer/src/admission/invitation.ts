import { accept, InstarError, peerIdSchema, reject, type Verdict } from '@instar/formats'
import * as z from 'zod'
import { signBody } from '../authoring/document-bodies.js'
import { createPublicKeyFromText, type PublicKey } from '../metadata/public-key.js'
import { createKeyPair, importKeyPair, type KeyPair, type Signer } from '../keys/signer.js'
import { encodeCanonicalJson } from '../metadata/canonical-json.js'
import {
  encodeCertificateOrInvitation,
  parseBoundedCertificate,
  readAdmissionEnvelope,
  toEnvelopeJson,
  type AdmissionEnvelope
} from './envelope.js'
import {
  admissionTermsFields,
  assertValidLifetime,
  buildAdmissionTermsBody,
  clockToleranceMs,
  formatZodIssues,
  invitationLifetimeMaxMs,
  lifetimeMsSchema,
  toAdmissionTerms,
  type AdmissionTerms,
  type AdmissionTermsInit
} from './terms.js'

/**
 * An invitation for new peers. The holder of its private key can issue any number of certificates within the invitation's terms. These
 * certificates expire with the invitation, unless one of its witnesses confirms them first. Revoking the invitation revokes all of them.
 */
export interface Invitation extends AdmissionTerms {
  readonly network: string
  readonly key: PublicKey
  /** The ids of the witnesses that can confirm a certificate from this invitation. */
  readonly witnesses: readonly string[]
  /**
   * How long a certificate from this invitation is valid once a witness has confirmed it. Infinity means that the certificate is valid
   * until it is revoked.
   */
  readonly memberMs: number
}

/** The part of a ticket that admits peers: the signed invitation and its private key. Keep it secret. */
export interface InvitationWithKey {
  readonly document: Uint8Array
  /** The private key as PKCS#8 in base64. */
  readonly secret: string
}

/** The schema of an invitation. Never add a field, because older releases would reject the invitation (§16). */
export const invitationSchema = z.strictObject({
  _type: z.literal('invitation'),
  ...admissionTermsFields,
  key: z.string().regex(/^[0-9a-f]{64}$/),
  witnesses: z.array(peerIdSchema).max(16).default([]),
  memberMs: lifetimeMsSchema.optional()
})

/** Reads and checks the fields of an invitation. Does not check signatures. */
export function readInvitation({ signed }: AdmissionEnvelope): Verdict<Invitation> {
  const parsed = invitationSchema.safeParse(signed)
  if (!parsed.success) return reject('NotACertificate', `its invitation: ${formatZodIssues(parsed.error)}`)
  const terms = toAdmissionTerms(parsed.data)
  if (terms.verdict !== 'accept') return terms
  if (terms.value.expiresMs - terms.value.notBeforeMs > invitationLifetimeMaxMs + clockToleranceMs)
    return reject('NotACertificate', 'its invitation is valid for more than 90 days')
  const { network, witnesses, key, memberMs = Infinity } = parsed.data
  try {
    return accept({ ...terms.value, network, witnesses, memberMs, key: createPublicKeyFromText('ed25519', key) })
  } catch {
    return reject('NotACertificate', 'the key of its invitation is not valid')
  }
}

/** Reads the invitation in a ticket, for a new peer that wants to use it. Does not check signatures. Never throws. */
export function parseInvitation(document: Uint8Array, network: string): Verdict<Invitation> {
  const shape = parseBoundedCertificate(document)
  if (shape.verdict !== 'accept') return shape
  const envelope = readAdmissionEnvelope(shape.value, 'invitation', network)
  return envelope.verdict === 'accept' ? readInvitation(envelope.value) : envelope
}

/** Creates an invitation with a new key, signed by `signers`. @throws InstarError BadInput */
export async function createInvitation(
  init: AdmissionTermsInit & Partial<Pick<Invitation, 'witnesses' | 'memberMs'>>,
  signers: readonly Signer[]
): Promise<{ readonly invitation: Invitation; readonly bearer: InvitationWithKey }> {
  const { witnesses = [], memberMs = Infinity } = init
  if (init.lifeMs > invitationLifetimeMaxMs)
    throw new InstarError('BadInput', 'An invitation can admit new peers for 90 days at most: choose a shorter time.')
  assertValidLifetime(memberMs)
  const pair = createKeyPair()
  const signed = {
    ...buildAdmissionTermsBody('invitation', init),
    key: pair.key.public,
    witnesses,
    ...(memberMs !== Infinity && { memberMs })
  }
  const body = encodeCanonicalJson(signed)
  const signatures = await Promise.all(signers.map(signer => signBody(body, signer)))
  const document = encodeCertificateOrInvitation('invitation', toEnvelopeJson(signed, signatures))
  const read = readInvitation({ signed, body, signatures })
  if (read.verdict !== 'accept') throw new TypeError(read.detail)
  return { invitation: read.value, bearer: { document, secret: exportInvitationSecret(pair) } }
}

const pemLine = /-----(BEGIN|END) PRIVATE KEY-----/g

function exportInvitationSecret(pair: KeyPair): string {
  return pair.exportPrivate().replace(pemLine, '').replace(/\s/g, '')
}

/** Imports the private key of an invitation. @throws TypeError if the text is not a private key */
export function importInvitationKey(secret: string): KeyPair {
  return importKeyPair(`-----BEGIN PRIVATE KEY-----\n${secret}\n-----END PRIVATE KEY-----\n`)
}
