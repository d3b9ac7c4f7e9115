import { randomBytes } from 'node:crypto'
import { defaultCrypto } from '@libp2p/noise/crypto'
import { Uint8ArrayList } from 'uint8arraylist'
import { expect, test } from 'vitest'
import { noiseCrypto } from '../../src/connection/noise-crypto.js'
import { pooledPacketBytesMin } from '../../src/connection/packets.js'

const key = randomBytes(32)
const nonce = randomBytes(12)
const ad = new Uint8Array(0)
const sizes = [0, 1, 383, 384, 385, 399, 400, 1199, 1200, 40_000, 65_519]

type Pieces = Exclude<Parameters<typeof noiseCrypto.chaCha20Poly1305Encrypt>[0], Uint8Array>

/** Splits the bytes into a list of pieces, as Noise passes them. */
function inPieces(bytes: Uint8Array): Pieces {
  const at = bytes.byteLength >> 1
  const list: unknown = new Uint8ArrayList(bytes.subarray(0, at), bytes.subarray(at))
  return list as Pieces
}

test.each(sizes)('the original implementation decrypts %i bytes that this one encrypted, and vice versa', size => {
  const bytes = randomBytes(size)
  for (const plaintext of [bytes, inPieces(bytes)]) {
    const sealed = noiseCrypto.chaCha20Poly1305Encrypt(plaintext, nonce, ad, key).subarray()
    expect(Buffer.compare(sealed, defaultCrypto.chaCha20Poly1305Encrypt(bytes, nonce, ad, key).subarray())).toBe(0)
    for (const ciphertext of [sealed.slice(), inPieces(sealed.slice())]) {
      const dst = ciphertext.subarray(0, size)
      expect(
        Buffer.compare(noiseCrypto.chaCha20Poly1305Decrypt(ciphertext, nonce, ad, key, dst).subarray(), bytes)
      ).toBe(0)
    }
  }
})

test.each(sizes)('decryption of %i bytes fails if one bit or the key differs', size => {
  const sealed = noiseCrypto.chaCha20Poly1305Encrypt(randomBytes(size), nonce, ad, key).subarray()
  const open = (bytes: Uint8Array, by = key) =>
    noiseCrypto.chaCha20Poly1305Decrypt(bytes, nonce, ad, by, bytes.slice(0, size))
  for (const at of new Set([0, size >> 1, size, size + 15])) {
    const changed = sealed.slice()
    changed[at] = (changed[at] as number) ^ 1
    expect(() => open(changed)).toThrow()
  }
  expect(() => open(sealed.slice(), randomBytes(32))).toThrow()
})

test.each([pooledPacketBytesMin, 65_535])(
  'the plaintext of a packet of %i bytes outlives the reused buffer of that packet',
  size => {
    const bytes = randomBytes(size - 16)
    const packet = noiseCrypto.chaCha20Poly1305Encrypt(bytes, nonce, ad, key).subarray()
    const opened = noiseCrypto.chaCha20Poly1305Decrypt(packet, nonce, ad, key, packet.subarray(0, -16))
    packet.fill(0)
    expect(Buffer.compare(opened.subarray(), bytes)).toBe(0)
  }
)

test('decryption fails if the additional data differs', () => {
  const beside = randomBytes(32)
  const bytes = randomBytes(1000)
  const sealed = noiseCrypto.chaCha20Poly1305Encrypt(bytes, nonce, beside, key).subarray()
  expect(
    Buffer.compare(noiseCrypto.chaCha20Poly1305Decrypt(sealed.slice(), nonce, beside, key).subarray(), bytes)
  ).toBe(0)
  expect(() => noiseCrypto.chaCha20Poly1305Decrypt(sealed.slice(), nonce, ad, key)).toThrow()
})
