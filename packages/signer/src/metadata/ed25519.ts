// Signatures are the largest cost of a peer in a large network, and libsodium verifies them almost three times as fast as Node.
// It also refuses some keys that Node accepts. All peers must agree on each signature, so Node has the last word on a refusal.

import { verify } from 'node:crypto'
import { createRequire } from 'node:module'

interface Sodium {
  crypto_sign_verify_detached(signature: Uint8Array, message: Uint8Array, key: Uint8Array): boolean
}

/** Most commands and starts verify fewer signatures than this, and so do not load the library. */
export const verifiedBeforeSodium = 500

let verifiedCount = 0
let sodium: Sodium | undefined

/** Whether this is a valid Ed25519 signature by a raw key of 32 bytes. Never throws. */
export function verifyEd25519(key: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  if (key.length !== 32 || signature.length !== 64) return false
  if (verifiedCount++ === verifiedBeforeSodium) sodium = maybeLoadSodium()
  return (
    sodium?.crypto_sign_verify_detached(signature, message, key) === true || verifyWithNode(key, message, signature)
  )
}

/** Returns libsodium, or undefined if it has no build for this machine. */
export function maybeLoadSodium(): Sodium | undefined {
  try {
    return createRequire(import.meta.url)('sodium-native') as Sodium
  } catch {
    // Node gives the same results.
    return undefined
  }
}

function verifyWithNode(key: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  const jwk = { kty: 'OKP', crv: 'Ed25519', x: Buffer.from(key).toString('base64url') }
  try {
    return verify(null, message, { format: 'jwk', key: jwk }, signature)
  } catch {
    // The bytes are not a key, so no signature by them is valid.
    return false
  }
}
