import { createCipheriv, createDecipheriv, randomBytes, scrypt } from 'node:crypto'
import * as z from 'zod'

/**
 * The schema of a private key that is encrypted with AES-256-GCM. The encryption key is derived from a passphrase by scrypt. GCM also
 * authenticates the other fields of the key file, so an attacker cannot change the key's role. The file contains the scrypt parameters, so
 * later releases can choose stronger ones.
 */
export const encryptedPrivateKeySchema = z.strictObject({
  protection: z.literal('passphrase'),
  kdf: z.strictObject({
    name: z.literal('scrypt'),
    /**
     * The base-2 logarithm of scrypt's cost parameter N. The upper limit keeps a manipulated key file from using up all memory: N = 2^20
     * already needs 1 GiB.
     */
    logN: z.int().min(10).max(20),
    r: z.literal(8),
    p: z.literal(1),
    salt: z.string().regex(/^[0-9a-f]{64}$/)
  }),
  cipher: z.strictObject({
    name: z.literal('aes-256-gcm'),
    nonce: z.string().regex(/^[0-9a-f]{24}$/),
    tag: z.string().regex(/^[0-9a-f]{32}$/)
  }),
  /** The encrypted private key (PKCS#8, DER). */
  data: z
    .string()
    .max(1000)
    .regex(/^(?:[0-9a-f]{2})+$/)
})

export type EncryptedPrivateKey = z.infer<typeof encryptedPrivateKeySchema>
export type KdfParameters = EncryptedPrivateKey['kdf']

/**
 * The default scrypt cost: 128 MiB and about half a second per key derivation. The key's owner pays this once per command, while an
 * attacker pays it for every guess.
 */
const defaultScryptLogN = 17

/** Creates scrypt parameters for a new passphrase. Keys that are created together can share them. */
export function createKdfParameters(logN = defaultScryptLogN): KdfParameters {
  return { name: 'scrypt', logN, r: 8, p: 1, salt: randomBytes(32).toString('hex') }
}

/** Derives the encryption key. This is slow on purpose, and runs outside the event loop. */
export function deriveEncryptionKey({ logN, r, p, salt }: KdfParameters, passphrase: string): Promise<Buffer> {
  const cost = 2 ** logN
  // Normalize the passphrase, because different systems can encode the same letter differently.
  const text = Buffer.from(passphrase.normalize('NFKC'), 'utf8')
  return new Promise((resolve, reject) => {
    // Node refuses to use more memory than `maxmem`. This value is twice what the parameters need.
    scrypt(text, Buffer.from(salt, 'hex'), 32, { N: cost, r, p, maxmem: 256 * cost * r }, (error, key) =>
      error === null ? resolve(key) : reject(error)
    )
  })
}

/** Encrypts a private key (PKCS#8). `label` holds the key file's unencrypted fields, which the cipher also authenticates. */
export function encryptPrivateKey(
  pkcs8: Buffer,
  label: Uint8Array,
  kdf: KdfParameters,
  cipherKey: Buffer
): EncryptedPrivateKey {
  const nonce = randomBytes(12)
  const cipher = createCipheriv('aes-256-gcm', cipherKey, nonce).setAAD(label)
  const data = Buffer.concat([cipher.update(pkcs8), cipher.final()])
  return {
    protection: 'passphrase',
    kdf,
    cipher: { name: 'aes-256-gcm', nonce: nonce.toString('hex'), tag: cipher.getAuthTag().toString('hex') },
    data: data.toString('hex')
  }
}

/** Decrypts a private key (PKCS#8). Undefined if the passphrase is wrong or the file was changed. */
export function decryptPrivateKey(
  { cipher, data }: EncryptedPrivateKey,
  label: Uint8Array,
  cipherKey: Buffer
): Buffer | undefined {
  const decipher = createDecipheriv('aes-256-gcm', cipherKey, Buffer.from(cipher.nonce, 'hex'))
  decipher.setAAD(label).setAuthTag(Buffer.from(cipher.tag, 'hex'))
  try {
    return Buffer.concat([decipher.update(Buffer.from(data, 'hex')), decipher.final()])
  } catch {
    // GCM reports a wrong passphrase and changed data with the same error.
    return undefined
  }
}
