import { omitUndefined } from '@instar/formats'
import { createPrivateKey, createPublicKey, generateKeyPairSync, sign, type KeyObject } from 'node:crypto'
import { hashAlgorithmOf, toCanonicalPublicKey, type PublicKey, type SignatureScheme } from '../metadata/public-key.js'

/**
 * Signs with one key. The key can be in memory, encrypted in a file, or held by an external command. It signs the bytes themselves, not a
 * digest.
 */
export interface Signer {
  readonly key: PublicKey
  /**
   * Signs these bytes.
   *
   * @throws InstarError KeyLocked if the key cannot be decrypted, SignerFailed if an external command returns no valid signature
   */
  sign(bytes: Uint8Array): Promise<Uint8Array>
}

/** A key pair in memory. Its private key does not appear in JSON or in logs. */
export interface KeyPair extends Signer {
  /** The private key as PEM (PKCS#8). */
  exportPrivate(): string
}

/** Creates a random key pair. The default scheme is Ed25519. */
export function createKeyPair(scheme: SignatureScheme = 'ed25519'): KeyPair {
  const made =
    scheme === 'ed25519' ? generateKeyPairSync('ed25519') : generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
  return toKeyPair(made.privateKey)
}

/**
 * Imports a private key (PKCS#8) from PEM or DER. An encrypted PEM needs its passphrase.
 *
 * @throws TypeError if it is not a private key with a supported scheme, or the passphrase is wrong
 */
export function importKeyPair(key: string | Buffer, passphrase?: string): KeyPair {
  return toKeyPair(importPrivateKey(key, passphrase))
}

function importPrivateKey(key: string | Buffer, passphrase: string | undefined): KeyObject {
  try {
    return typeof key === 'string'
      ? createPrivateKey({ key, format: 'pem', ...omitUndefined({ passphrase }) })
      : createPrivateKey({ key, format: 'der', type: 'pkcs8' })
  } catch {
    // Omit OpenSSL's error, because it does not help users and might leak private key material.
    throw new TypeError('this is not a private key, or the passphrase is wrong')
  }
}

function toKeyPair(privateKey: KeyObject): KeyPair {
  const key = toCanonicalPublicKey(createPublicKey(privateKey))
  // The private key stays in this closure, where JSON.stringify and util.inspect cannot reach it.
  return Object.freeze({
    key,
    sign: async (bytes: Uint8Array) => new Uint8Array(sign(hashAlgorithmOf(key.scheme), bytes, privateKey)),
    exportPrivate: () => privateKey.export({ format: 'pem', type: 'pkcs8' })
  })
}
