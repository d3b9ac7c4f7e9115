import { createECDH, createHash, createPrivateKey } from 'node:crypto'
import { importKeyPair, type KeyPair } from '@instar/signer/internal'

/** Returns 32 bytes that look random. The same word always gives the same bytes. */
export function deriveBytes(word: string): Buffer {
  return createHash('sha256').update(word).digest()
}

/** Creates an Ed25519 key pair. The same word always gives the same keys, so that inputs of the fuzzer are reproducible. */
export function deriveKeyPair(word: string): KeyPair {
  return importKeyPair(Buffer.concat([Buffer.from('302e020100300506032b657004220420', 'hex'), deriveBytes(word)]))
}

/** Creates an ECDSA P-256 key pair. The same word always gives the same keys, but ECDSA signatures still differ each time. */
export function deriveEcdsaKeyPair(word: string): KeyPair {
  const curve = createECDH('prime256v1')
  curve.setPrivateKey(deriveBytes(word))
  const point = curve.getPublicKey()
  const text = (bytes: Buffer) => bytes.toString('base64url')
  const [x, y] = [text(point.subarray(1, 33)), text(point.subarray(33))]
  const key = createPrivateKey({ key: { kty: 'EC', crv: 'P-256', x, y, d: text(deriveBytes(word)) }, format: 'jwk' })
  return importKeyPair(key.export({ format: 'der', type: 'pkcs8' }))
}
