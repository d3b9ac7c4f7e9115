import { createPrivateKey, randomBytes, sign } from 'node:crypto'
import { invariant, parseTicket } from '@instar/formats'
import { createCertificateFromInvitation } from '@instar/signer/internal'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import type { InstarInternalModules, SigningKey } from './build-modules.js'

export interface MemberCredentials {
  readonly identity: PrivateKey
  readonly certificate: string
}

interface CertificateJson {
  readonly signed: object
  readonly signatures: readonly object[]
  readonly invitation: { readonly signed: object }
}

/**
 * Returns a function that creates the key and the confirmed certificate of a new member. It uses one real certificate as a template,
 * because the functions of `@instar/signer` would verify the invitation again for each member.
 * @param witness the key of the peer that the ticket names. This key confirms each new certificate
 */
export async function createMemberCredentialIssuer(
  modules: InstarInternalModules,
  ticket: string,
  witness: PrivateKey
): Promise<() => Promise<MemberCredentials>> {
  const { network, invitation } = parseTicket(ticket)
  invariant(invitation !== undefined, 'a ticket that is made with keys has an invitation')
  const terms = { secret: invitation.secret, document: Buffer.from(invitation.document, 'base64') }
  const real = await createCertificateFromInvitation(terms, {
    network,
    peer: witness.publicKey.toString(),
    nowMs: Date.now()
  })
  const model = JSON.parse(Buffer.from(real).toString()) as CertificateJson
  const [bearer, confirmer] = [modules.importInvitationKey(invitation.secret), toCachedSigningKey(witness)]
  const invited = { body: modules.encodeCanonicalJson(model.invitation.signed) }
  return async () => {
    const identity = await generateKeyPair('Ed25519')
    const signed = { ...model.signed, peer: identity.publicKey.toString(), serial: toHex(randomBytes(16)) }
    const body = modules.encodeCanonicalJson(signed)
    const signatures = [{ ...model.signatures[0], sig: toHex(await bearer.sign(body)) }]
    const sig = toHex(
      await confirmer.sign(modules.encodeConfirmationPayload({ certificate: { body }, invitation: invited }))
    )
    const bytes = modules.encodeCanonicalJson({ ...model, signed, signatures, confirmation: { witness: 0, sig } })
    return { identity, certificate: Buffer.from(bytes).toString('base64') }
  }
}

/** Returns a signing key that imports the private key only once. libp2p's own key imports it again for each signature, which is slow. */
export function toCachedSigningKey({ raw, publicKey }: PrivateKey): SigningKey {
  const toText = (start: number): string => Buffer.from(raw).toString('base64url', start, start + 32)
  const key = createPrivateKey({ format: 'jwk', key: { crv: 'Ed25519', kty: 'OKP', d: toText(0), x: toText(32) } })
  return { publicKey, sign: bytes => sign(null, bytes.subarray(), key) }
}

function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}
