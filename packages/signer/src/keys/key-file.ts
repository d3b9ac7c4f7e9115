import { readFile, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { InstarError } from '@instar/formats'
import * as z from 'zod'
import { encodeCanonicalJson } from '../metadata/canonical-json.js'
import { metadataRoles, type MetadataRole } from '../metadata/document.js'
import { sha256HexSchema } from '../metadata/target-entry.js'
import { createCommandSigner } from './command-signer.js'
import { assertOwnerOnlyAccess } from './private-file.js'
import { createPublicKeyFromText, signatureSchemes, type PublicKey } from '../metadata/public-key.js'
import { encryptedPrivateKeySchema, type EncryptedPrivateKey } from './sealed-key.js'
import { importKeyPair, type KeyPair, type Signer } from './signer.js'
import type { KeyDecrypter } from './key-decrypter.js'

/**
 * How a private key is protected:
 * - `passphrase`: it is encrypted.
 * - `none`: only the mode of its file protects it.
 * - `command`: an external program holds it.
 * - `elsewhere`: the keystore has only the public key.
 */
export type KeyProtection = 'passphrase' | 'none' | 'command' | 'elsewhere'

/** A key in a keystore, and the role that it was created for. */
export interface StoredKey {
  readonly role: MetadataRole
  readonly key: PublicKey
  readonly protection: KeyProtection
  readonly file: string
  /** Signs with this key. Absent if the keystore has only the public key. */
  readonly signer?: Signer
}

const unencryptedKeySchema = z.strictObject({ protection: z.literal('none'), pkcs8: z.string().max(1000) })
export const externalCommandKeySchema = z.strictObject({
  protection: z.literal('command'),
  command: z.array(z.string().min(1).max(4096)).min(1).max(64),
  timeoutMs: z.int().min(1000).max(600_000)
})
const publicOnlyKeySchema = z.strictObject({ protection: z.literal('elsewhere') })

const keyFileSchema = z.strictObject({
  format: z.literal(2),
  role: z.enum(metadataRoles),
  keyId: sha256HexSchema,
  public: z.string().max(200),
  scheme: z.enum(signatureSchemes),
  private: z.discriminatedUnion('protection', [
    encryptedPrivateKeySchema,
    unencryptedKeySchema,
    externalCommandKeySchema,
    publicOnlyKeySchema
  ])
})

type KeyFile = z.infer<typeof keyFileSchema>
export type PrivateKeySection = KeyFile['private']

export function encodeKeyFile(role: MetadataRole, key: PublicKey, part: PrivateKeySection): string {
  const content: KeyFile = {
    format: 2,
    role,
    keyId: key.keyId,
    scheme: key.scheme,
    public: key.public,
    private: part
  }
  return `${JSON.stringify(content, undefined, 2)}\n`
}

/** Returns the key file's plaintext metadata. The cipher authenticates this data along with the private key, to detect tampering. */
export function encodeKeyFileMetadata(role: MetadataRole, key: PublicKey): Uint8Array {
  return encodeCanonicalJson({ format: 2, role, keyId: key.keyId, scheme: key.scheme })
}

const fileBytesMax = 300_000

/**
 * Reads a key file. It does not decrypt the private key.
 *
 * @throws InstarError KeyUnsafe if other users can read the file, BadInput if it is damaged
 */
export async function readKeyFile(file: string, unlock: KeyDecrypter): Promise<StoredKey> {
  await assertOwnerOnlyAccess(file)
  const { size } = await stat(file)
  return parseKeyFile(size > fileBytesMax ? '' : await readFile(file, 'utf8'), file, unlock)
}

/** Parses the text of a key file. @throws InstarError BadInput if it is not a key file */
export function parseKeyFile(text: string, file: string, unlock: KeyDecrypter): StoredKey {
  try {
    const content = keyFileSchema.parse(JSON.parse(text))
    const { role, private: part } = content
    const key = createPublicKeyFromText(content.scheme, content.public)
    if (key.keyId !== content.keyId) throw new TypeError('its key id does not match its key')
    const stored = { role, key, protection: part.protection, file }
    const signer = createStoredKeySigner(part, stored, unlock)
    return Object.freeze(signer === undefined ? stored : { ...stored, signer })
  } catch {
    // Do not attach the original error or its message, because a parser's message can quote the private key.
    throw damagedKeyFileError(file)
  }
}

function damagedKeyFileError(file: string): InstarError {
  return new InstarError(
    'BadInput',
    `${file} is not a key file, or it is damaged: restore it from a copy. If a newer release has written it, update Instar.`,
    {
      detail: { path: file }
    }
  )
}

function createStoredKeySigner(part: PrivateKeySection, stored: StoredKey, unlock: KeyDecrypter): Signer | undefined {
  const { key, role, file } = stored
  switch (part.protection) {
    case 'none':
      return checkKeyPairMatches(importKeyPair(part.pkcs8), key)
    case 'passphrase':
      return createEncryptedKeySigner(part, stored, unlock)
    case 'command':
      return createCommandSigner(key, role, part, dirname(file))
    case 'elsewhere':
      return undefined
  }
}

/** Creates a signer that decrypts its private key when it first signs, and then keeps the key in memory. */
function createEncryptedKeySigner(
  sealed: EncryptedPrivateKey,
  { role, key, file }: StoredKey,
  unlock: KeyDecrypter
): Signer {
  let pair: Promise<KeyPair> | undefined
  async function decrypt(): Promise<KeyPair> {
    const pkcs8 = await unlock(sealed, encodeKeyFileMetadata(role, key), file)
    try {
      return checkKeyPairMatches(importKeyPair(pkcs8), key)
    } catch {
      throw damagedKeyFileError(file)
    } finally {
      pkcs8.fill(0)
    }
  }
  async function sign(bytes: Uint8Array): Promise<Uint8Array> {
    pair ??= decrypt().catch((thrown: unknown) => {
      // Do not cache the failure to decrypt, so that the next signing attempt asks for the passphrase again.
      pair = undefined
      throw thrown
    })
    return (await pair).sign(bytes)
  }
  return Object.freeze({ key, sign })
}

function checkKeyPairMatches(pair: KeyPair, key: PublicKey): KeyPair {
  if (pair.key.keyId !== key.keyId) throw new TypeError('its private key does not match its public key')
  return pair
}
