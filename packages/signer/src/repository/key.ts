import { constants, createPublicKey, verify } from 'node:crypto'
import type { Json } from '@instar/core'
import { publicKeyOf, verifies, type Scheme } from '../metadata/public-key.js'
import { field, isObject, type JsonObject } from '../metadata/canonical.js'

/** A key in a repository. The repository chooses the ids of its keys freely, so compare keys by `identity`. */
export interface RepositoryKey {
  /** The key in canonical form. It ensures that a key with two ids counts only once towards a threshold. */
  readonly identity: string
  /** Whether the signature is valid. Never throws. */
  verifies(bytes: Uint8Array, sig: string): boolean
}

/** The accepted RSA key sizes. Smaller keys are insecure, and larger keys make verification take seconds. */
const rsaBits = { min: 2048, max: 8192 }

/**
 * Reads a key of one of TUF's three types, in hexadecimal or PEM. Returns undefined for an unsupported type; signatures by such a key are
 * ignored, but the document that lists the key stays valid.
 *
 * @throws TypeError if the JSON is not a key
 */
export function readRepositoryKey(json: Json): RepositoryKey | undefined {
  if (!isObject(json)) throw new TypeError('a key is not an object')
  const scheme = field(json, 'scheme')
  const value = field(json, 'keyval')
  const text = field(value, 'public')
  if (typeof field(json, 'keytype') !== 'string' || typeof scheme !== 'string' || typeof text !== 'string') {
    throw new TypeError('a key has no type, no scheme or no public half')
  }
  try {
    return toKey(json, scheme, text)
  } catch {
    // OpenSSL cannot read this key. Treat it like a key of an unsupported type.
    return undefined
  }
}

function toKey(json: JsonObject, scheme: string, text: string): RepositoryKey | undefined {
  const type = field(json, 'keytype')
  if (type === 'ed25519' && scheme === 'ed25519') return curveKey(scheme, text, ed25519Prefix)
  if ((type === 'ecdsa' || type === 'ecdsa-sha2-nistp256') && scheme === 'ecdsa-sha2-nistp256')
    return curveKey(scheme, text, p256Prefix)
  if (type === 'rsa' && scheme === 'rsassa-pss-sha256') return rsa(text)
  return undefined
}

/** The bytes that come before the key in its DER encoding (SubjectPublicKeyInfo). */
const ed25519Prefix = '302a300506032b6570032100'
const p256Prefix = '3059301306072a8648ce3d020106082a8648ce3d030107034200'

/** Reads hexadecimal or PEM, and converts the key to the canonical form that Instar's trust documents use. */
function curveKey(scheme: Scheme, text: string, prefix: string): RepositoryKey | undefined {
  const isHex = /^[0-9a-f]+$/i.test(text)
  const key = publicKeyOf(
    createPublicKey(isHex ? { key: Buffer.from(prefix + text, 'hex'), format: 'der', type: 'spki' } : text)
  )
  if (key.scheme !== scheme) return undefined
  return { identity: key.keyId, verifies: (bytes, sig) => verifies(key, bytes, sig.toLowerCase()) }
}

const wholeBytes = /^(?:[0-9a-f]{2})+$/i

function rsa(text: string): RepositoryKey | undefined {
  const key = createPublicKey(text)
  const bits = key.asymmetricKeyDetails?.modulusLength ?? 0
  if (key.asymmetricKeyType !== 'rsa' || bits < rsaBits.min || bits > rsaBits.max) return undefined
  const options = { key, padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_AUTO }
  return {
    identity: key.export({ format: 'der', type: 'spki' }).toString('hex'),
    verifies(bytes, sig) {
      try {
        return wholeBytes.test(sig) && verify('sha256', bytes, options, Buffer.from(sig, 'hex'))
      } catch {
        return false
      }
    }
  }
}
