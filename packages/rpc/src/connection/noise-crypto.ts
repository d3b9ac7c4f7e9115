import { createCipheriv, createDecipheriv, createSecretKey, type KeyObject } from 'node:crypto'
import type { ICryptoInterface } from '@libp2p/noise'
import { asCrypto, defaultCrypto } from '@libp2p/noise/crypto'

/**
 * Noise's crypto functions, with a ChaCha20-Poly1305 implementation that caches keys. Without the cache, OpenSSL would import the key for
 * every packet, which takes longer than encrypting a few kilobytes.
 */
export const noiseCrypto: ICryptoInterface = {
  ...defaultCrypto,

  chaCha20Poly1305Encrypt(plaintext, nonce, ad, key) {
    if (plaintext.byteLength < nativeBytesMin) return asCrypto.chaCha20Poly1305Encrypt(plaintext, nonce, ad, key)
    const cipher = createCipheriv(algorithm, toKeyObject(key), nonce, { authTagLength: tagBytes })
    if (ad.byteLength > 0) cipher.setAAD(ad, { plaintextLength: plaintext.byteLength })
    if (plaintext instanceof Uint8Array) {
      const sealed = cipher.update(plaintext)
      cipher.final()
      return Buffer.concat([sealed, cipher.getAuthTag()])
    }
    // `sublist(0, 0)` creates an empty list of the class that Noise expects.
    const sealed = plaintext.sublist(0, 0)
    for (const piece of plaintext) sealed.append(cipher.update(piece))
    cipher.final()
    sealed.append(cipher.getAuthTag())
    return sealed
  },

  chaCha20Poly1305Decrypt(ciphertext, nonce, ad, key, dst) {
    if (ciphertext.byteLength < nativeBytesMin) {
      return asCrypto.chaCha20Poly1305Decrypt(ciphertext, nonce, ad, key, dst)
    }
    const end = ciphertext.byteLength - tagBytes
    const decipher = createDecipheriv(algorithm, toKeyObject(key), nonce, { authTagLength: tagBytes })
    if (ad.byteLength > 0) decipher.setAAD(ad, { plaintextLength: end })
    decipher.setAuthTag(ciphertext.subarray(end))
    const opened = decipher.update(dst?.byteLength === end ? dst : ciphertext.subarray(0, end))
    // Throws if the authentication tag is wrong, before any decrypted byte is returned.
    decipher.final()
    return opened
  }
}

const algorithm = 'chacha20-poly1305'
const tagBytes = 16
/** Below this packet size, encrypting in WebAssembly is faster than calling OpenSSL. */
const nativeBytesMin = 400

const keyObjects = new WeakMap<Uint8Array, KeyObject>()

/** Converts key bytes to a `KeyObject`. Results are cached by array identity, because Noise always keeps a key in the same array. */
function toKeyObject(key: Uint8Array): KeyObject {
  let made = keyObjects.get(key)
  if (made === undefined) {
    made = createSecretKey(key)
    keyObjects.set(key, made)
  }
  return made
}
