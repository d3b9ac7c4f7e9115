import { createPublicKey, verify, type KeyObject } from 'node:crypto'
import type { Json } from '@instar/formats'
import { hashCanonicalJson, isJsonObject, jsonField, type JsonObject } from './canonical-json.js'
import { isSafeEd25519Key } from './ed25519-point.js'
import { verifyEd25519 } from './ed25519.js'

/** The supported signature schemes; Ed25519 is the default. A root may list keys of other schemes, but their signatures are ignored. */
export const signatureSchemes = ['ed25519', 'ecdsa-sha2-nistp256'] as const
/** The name of a supported signature scheme. */
export type SignatureScheme = (typeof signatureSchemes)[number]

/** A public key in the form that trust documents use. */
export interface PublicKey {
  /** sha-256 of the key as canonical JSON. Only one JSON form of a key is accepted, so each key has exactly one id. */
  readonly keyId: string
  readonly scheme: SignatureScheme
  /** The key material: 32 bytes in lower-case hexadecimal for Ed25519, or a PEM with an uncompressed point for ECDSA. */
  readonly public: string
}

const keyTypes: Readonly<Record<SignatureScheme, string>> = { ed25519: 'ed25519', 'ecdsa-sha2-nistp256': 'ecdsa' }

/**
 * Creates a public key from its text. A point that is off the curve is accepted here, but can never verify a signature.
 *
 * @throws TypeError if the text is not in the canonical form of this scheme
 */
export function createPublicKeyFromText(scheme: SignatureScheme, text: string): PublicKey {
  if (scheme === 'ed25519' ? !isSafeEd25519Key(text) : !isCanonicalPem(text)) {
    throw new TypeError(`a key for ${scheme} is not in its canonical form`)
  }
  return Object.freeze({ keyId: hashCanonicalJson(keyJson(scheme, text)), scheme, public: text })
}

export function toKeyJson(key: PublicKey): JsonObject {
  return keyJson(key.scheme, key.public)
}

function keyJson(scheme: SignatureScheme, text: string): JsonObject {
  return { keytype: keyTypes[scheme], scheme, keyval: { public: text } }
}

/**
 * Reads a key from metadata. Undefined if its algorithm is not supported.
 *
 * @throws TypeError if the id is not the hash of the key, or the key is not in its canonical form
 */
export function readKeyJson(keyId: string, json: Json): PublicKey | undefined {
  // The id must be the key's hash. Otherwise one key could be listed under two ids and count twice towards a threshold.
  if (!isJsonObject(json) || hashCanonicalJson(json) !== keyId)
    throw new TypeError('a key id is not the hash of its key')
  const scheme = signatureSchemes.find(each => each === jsonField(json, 'scheme'))
  // A key with a supported scheme but the wrong key type is treated as unsupported.
  if (scheme === undefined || jsonField(json, 'keytype') !== keyTypes[scheme]) return undefined
  const value = jsonField(json, 'keyval')
  const text = jsonField(value, 'public')
  if (typeof text !== 'string') throw new TypeError(`a key for ${scheme} has no text`)
  const key = createPublicKeyFromText(scheme, text)
  if (key.keyId !== keyId) throw new TypeError(`a key for ${scheme} is not in its canonical form`)
  return key
}

/** The bytes that come before the key in its DER encoding (SubjectPublicKeyInfo). */
const spkiPrefix: Readonly<Record<SignatureScheme, Buffer>> = {
  ed25519: Buffer.from('302a300506032b6570032100', 'hex'),
  // The last byte, 04, marks an uncompressed point. Compressed points are refused, so that each key has exactly one encoding.
  'ecdsa-sha2-nistp256': Buffer.from('3059301306072a8648ce3d020106082a8648ce3d03010703420004', 'hex')
}
const p256PointBytes = 64

const pem = /^-----BEGIN PUBLIC KEY-----\n([A-Za-z0-9+/]{64})\n([A-Za-z0-9+/]{58}==)\n-----END PUBLIC KEY-----\n$/

function isCanonicalPem(text: string): boolean {
  const [, first = '', second = ''] = pem.exec(text) ?? []
  const prefix = spkiPrefix['ecdsa-sha2-nistp256']
  const der = Buffer.from(first + second, 'base64')
  return (
    der.byteLength === prefix.byteLength + p256PointBytes &&
    der.subarray(0, prefix.byteLength).equals(prefix) &&
    // Check that re-encoding gives the same text. It does only if the unused bits of the last base64 digit are zero, so each key has
    // exactly one encoding.
    der.toString('base64') === first + second
  )
}

const keyObjects = new WeakMap<PublicKey, KeyObject>()

function keyObjectOf(key: PublicKey): KeyObject {
  let object = keyObjects.get(key)
  if (object === undefined) {
    object = createPublicKey(key.public)
    keyObjects.set(key, object)
  }
  return object
}

/** The form of a signature in hexadecimal: 64 bytes for Ed25519, two integers in DER for ECDSA. */
const signaturePatterns: Readonly<Record<SignatureScheme, RegExp>> = {
  ed25519: /^[0-9a-f]{128}$/,
  'ecdsa-sha2-nistp256': /^(?:[0-9a-f]{2}){8,72}$/
}

/** Whether the signature (lower-case hexadecimal) is this key's valid signature of these bytes. Never throws. */
export function isValidSignature(key: PublicKey, bytes: Uint8Array, sig: string): boolean {
  // Check the format first. Node's hex decoder stops at the first invalid digit, so it would accept a signature with trailing garbage.
  if (!signaturePatterns[key.scheme].test(sig)) return false
  if (key.scheme === 'ed25519') return verifyEd25519(Buffer.from(key.public, 'hex'), bytes, Buffer.from(sig, 'hex'))
  try {
    return verify(hashAlgorithmOf(key.scheme), bytes, keyObjectOf(key), Buffer.from(sig, 'hex'))
  } catch {
    // The key is not a point on its curve, so no signature by this key is valid.
    return false
  }
}

/** Returns the hash function that Node has to apply before it signs. Ed25519 does its own hashing, so the result is null. */
export function hashAlgorithmOf(scheme: SignatureScheme): 'sha256' | null {
  return scheme === 'ed25519' ? null : 'sha256'
}

/** Imports a public key from PEM (SPKI). @throws TypeError if it is not a public key with a supported scheme */
export function importPublicKey(pem: string): PublicKey {
  return toCanonicalPublicKey(readSpki(pem))
}

function readSpki(pem: string): KeyObject {
  try {
    return createPublicKey(pem)
  } catch (cause) {
    throw new TypeError('this is not a public key', { cause })
  }
}

/** Converts a Node `KeyObject` to a canonical public key. @throws TypeError if its algorithm is not supported */
export function toCanonicalPublicKey(key: KeyObject): PublicKey {
  if (key.asymmetricKeyType === 'ed25519') {
    const der = key.export({ format: 'der', type: 'spki' })
    return createPublicKeyFromText('ed25519', der.subarray(spkiPrefix.ed25519.byteLength).toString('hex'))
  }
  if (key.asymmetricKeyType === 'ec' && key.asymmetricKeyDetails?.namedCurve === 'prime256v1') {
    // Build the uncompressed point from the two JWK coordinates, because OpenSSL's export would leave a compressed point compressed.
    const { x = '', y = '' } = key.export({ format: 'jwk' })
    const point = [x, y].map(each => Buffer.from(each, 'base64url'))
    const der = Buffer.concat([spkiPrefix['ecdsa-sha2-nistp256'], ...point])
    const lines = der.toString('base64').replace(/^(.{64})/, '$1\n')
    return createPublicKeyFromText(
      'ecdsa-sha2-nistp256',
      `-----BEGIN PUBLIC KEY-----\n${lines}\n-----END PUBLIC KEY-----\n`
    )
  }
  throw new TypeError('only Ed25519 and ECDSA P-256 keys are supported')
}
