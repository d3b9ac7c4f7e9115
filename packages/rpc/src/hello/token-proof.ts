import { createPrivateKey, createPublicKey, randomBytes, sign, verify, type KeyObject } from 'node:crypto'
import { InstarError, tokenPrefix, tokenSecretPattern } from '@instar/formats'

// A token's secret is the seed of an Ed25519 key. A libp2p client never sends the secret: it uses the key to sign its own peer id. The
// Noise handshake has authenticated that id, so a peer that sees the proof cannot replay the proof to call other peers.

/** The proof that a client holds the secret of a token. Both fields are hexadecimal. */
export interface TokenProof {
  readonly key: string
  readonly signature: string
}

/** Creates the secret of a new token. */
export function createTokenSecret(): string {
  return `${tokenPrefix}${randomBytes(32).toString('base64url')}`
}

/**
 * Derives a token's public key from its secret. The network's signed admission document identifies the token by this key.
 * @throws InstarError BadInput
 */
export function deriveTokenPublicKey(secret: string): string {
  const { x = '' } = derivePrivateKey(secret).export({ format: 'jwk' })
  return Buffer.from(x, 'base64url').toString('hex')
}

/** Creates a proof that is valid only for the client with this peer id. @throws InstarError BadInput */
export function createTokenProof(secret: string, network: string, client: string): TokenProof {
  const signature = sign(undefined, buildProofMessage(network, client), derivePrivateKey(secret))
  return { key: deriveTokenPublicKey(secret), signature: signature.toString('hex') }
}

/** Whether a proof belongs to the client with this authenticated peer id. */
export function isTokenProofValid({ key, signature }: TokenProof, network: string, client: string): boolean {
  const x = Buffer.from(key, 'hex').toString('base64url')
  const publicKey = createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x } })
  return verify(undefined, buildProofMessage(network, client), publicKey, Buffer.from(signature, 'hex'))
}

function buildProofMessage(network: string, client: string): Uint8Array {
  return Buffer.from(`/instar/token-proof/1\n${network}\n${client}`)
}

/** The bytes that precede an Ed25519 seed in PKCS#8 (RFC 8410). */
const pkcs8Prefix = Buffer.from('302e020100300506032b657004220420', 'hex')

function derivePrivateKey(secret: string): KeyObject {
  if (!tokenSecretPattern.test(secret))
    throw new InstarError('BadInput', `A token has 50 characters and begins with "${tokenPrefix}": copy all of it.`)
  const seed = Buffer.from(secret.slice(tokenPrefix.length), 'base64url')
  return createPrivateKey({ format: 'der', type: 'pkcs8', key: Buffer.concat([pkcs8Prefix, seed]) })
}
