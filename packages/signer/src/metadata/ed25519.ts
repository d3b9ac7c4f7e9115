// In a large network, signature checks are the largest cost for a peer, and libsodium performs them almost three times as fast as Node.
// However, libsodium rejects some keys that Node accepts. All peers must agree on each signature, so Node rechecks every signature that
// libsodium rejects.

import { verify } from 'node:crypto'
import { createRequire } from 'node:module'

interface Sodium {
  crypto_sign_verify_detached(signature: Uint8Array, message: Uint8Array, key: Uint8Array): boolean
}

/**
 * The number of verified signatures after which libsodium is loaded. Most commands and peer start-ups verify fewer signatures, and so avoid
 * the cost of loading the library.
 */
export const sodiumLoadThreshold = 500

let verifiedCount = 0
let sodium: Sodium | undefined

/** Whether this is a valid Ed25519 signature by a raw key of 32 bytes. Never throws. */
export function verifyEd25519(key: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  if (key.length !== 32 || signature.length !== 64) return false
  if (verifiedCount++ === sodiumLoadThreshold) sodium = maybeLoadSodium()
  return (
    sodium?.crypto_sign_verify_detached(signature, message, key) === true || verifyWithNode(key, message, signature)
  )
}

/** Returns libsodium, or undefined if it is not installed or has no build for this machine. Only `@instar/cli` depends on it. */
export function maybeLoadSodium(): Sodium | undefined {
  try {
    return createRequire(import.meta.url)('sodium-native') as Sodium
  } catch {
    // Fall back to Node's verification, which gives the same results.
    return undefined
  }
}

function verifyWithNode(key: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  const jwk = { kty: 'OKP', crv: 'Ed25519', x: Buffer.from(key).toString('base64url') }
  try {
    return verify(null, message, { format: 'jwk', key: jwk }, signature)
  } catch {
    // The bytes are not a valid public key, so no signature can be valid for them.
    return false
  }
}
