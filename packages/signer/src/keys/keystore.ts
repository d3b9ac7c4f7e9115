import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { createPrivateKey } from 'node:crypto'
import { errorCodeOf, InstarError, messageOf } from '@instar/formats'
import { writeFileSynced } from '@instar/disk'
import { metadataRoles, type MetadataRole } from '../metadata/document.js'
import { signingCommandTimeoutMs } from './command-signer.js'
import {
  encodeKeyFile,
  encodeKeyFileMetadata,
  externalCommandKeySchema,
  readKeyFile,
  type PrivateKeySection,
  type StoredKey
} from './key-file.js'
import { assertOwnerOnlyAccess, makePrivateDirectory } from './private-file.js'
import type { PublicKey } from '../metadata/public-key.js'
import { createKdfParameters, deriveEncryptionKey, encryptPrivateKey } from './sealed-key.js'
import { createKeyPair, type KeyPair, type Signer } from './signer.js'
import {
  assertUsablePassphrase,
  createKeyDecrypter,
  type PassphraseSource,
  throwPassphraseMissing
} from './key-decrypter.js'

/** The private keys of one person or machine. The network's trust documents decide which keys are authorized to sign. */
export interface Keystore {
  readonly directory: string
  readonly keys: readonly StoredKey[]
  /** Returns the signers of the keys that were created for a role, sorted by key id. An encrypted key is decrypted when it first signs. */
  keysFor(role: MetadataRole): readonly Signer[]
}

/** How many keys to create for each role. The default is 1. */
export type KeyCountsByRole = Readonly<Partial<Record<MetadataRole, number>>>

/** How new private keys are stored. With `unencrypted`, anyone who can read the file can use the key, so choose that only for experiments. */
export type NewKeyProtection = 'unencrypted' | { readonly passphrase: string; readonly logN?: number }

/** A key to add. It is a key pair in memory, a key held by an external program, or another person's public key. */
export type NewKey =
  | { readonly pair: KeyPair }
  | { readonly key: PublicKey; readonly command: readonly string[]; readonly timeoutMs?: number }
  | { readonly key: PublicKey; readonly elsewhere: true }

const suffix = '.key.json'
const keysMax = 256

/**
 * Creates a directory (mode 0700) with new Ed25519 keys, one file each (mode 0600).
 *
 * @throws InstarError BadInput if the directory already has keys or the passphrase is too short, KeyUnsafe if other users can access the
 * directory
 */
export async function createKeystore(
  directory: string,
  protection: NewKeyProtection,
  counts: KeyCountsByRole = {}
): Promise<Keystore> {
  const seal = await createKeyEncrypter(protection)
  await makePrivateDirectory(directory)
  if ((await listKeyFiles(directory)).length > 0) {
    throw new InstarError(
      'BadInput',
      `${directory} has keys already: choose another directory, keys are never replaced.`
    )
  }
  for (const role of metadataRoles) {
    for (let i = 0; i < (counts[role] ?? 1); i++) {
      const pair = createKeyPair()
      await writeKey(directory, role, pair.key, seal(role, pair))
    }
  }
  return loadKeystore(directory, protection === 'unencrypted' ? {} : { passphrase: async () => protection.passphrase })
}

/**
 * Adds keys to a keystore and returns the paths of their files. Creates the keystore if it does not exist. `protection` applies only to
 * keys that are given as key pairs, because the files of other keys contain no private key.
 *
 * @throws InstarError BadInput if a key exists already or the passphrase is too short, KeyUnsafe if other users can access the directory
 */
export async function addKeysToKeystore(
  directory: string,
  added: ReadonlyArray<NewKey & { readonly role: MetadataRole }>,
  protection: NewKeyProtection
): Promise<readonly string[]> {
  const seal = await createKeyEncrypter(protection)
  await makePrivateDirectory(directory)
  const files: string[] = []
  for (const each of added) {
    const [key, part] =
      'pair' in each ? [each.pair.key, seal(each.role, each.pair)] : [each.key, toPrivateKeySection(each)]
    files.push(await writeKey(directory, each.role, key, part))
  }
  return files
}

function toPrivateKeySection(added: Exclude<NewKey, { pair: KeyPair }>): PrivateKeySection {
  if ('elsewhere' in added) return { protection: 'elsewhere' }
  const part = externalCommandKeySchema.safeParse({
    protection: 'command',
    command: [...added.command],
    timeoutMs: added.timeoutMs ?? signingCommandTimeoutMs
  })
  if (part.success) return part.data
  throw new InstarError(
    'BadInput',
    'A signing command has 1 to 64 words and takes between a second and 10 minutes for a signature.'
  )
}

/**
 * Creates the function that encrypts new private keys. Keys created together share their key derivation parameters, so one slow derivation
 * unlocks them all.
 */
async function createKeyEncrypter(
  protection: NewKeyProtection
): Promise<(role: MetadataRole, pair: KeyPair) => PrivateKeySection> {
  if (protection === 'unencrypted') return (_, pair) => ({ protection: 'none', pkcs8: pair.exportPrivate() })
  const { passphrase, logN } = protection
  assertUsablePassphrase(passphrase)
  const kdf = createKdfParameters(logN)
  const cipherKey = await deriveEncryptionKey(kdf, passphrase)
  return (role, pair) => {
    const pkcs8 = createPrivateKey(pair.exportPrivate()).export({ format: 'der', type: 'pkcs8' })
    return encryptPrivateKey(pkcs8, encodeKeyFileMetadata(role, pair.key), kdf, cipherKey)
  }
}

async function writeKey(
  directory: string,
  role: MetadataRole,
  key: PublicKey,
  part: PrivateKeySection
): Promise<string> {
  const file = join(directory, `${role}-${key.keyId.slice(0, 8)}${suffix}`)
  try {
    await writeFileSynced(file, encodeKeyFile(role, key, part), 'wx')
  } catch (cause) {
    if (errorCodeOf(cause) !== 'EEXIST') throw cause
    throw new InstarError('BadInput', `${file} is there already: keys are never replaced.`, { detail: { path: file } })
  }
  return file
}

/** Options for opening a keystore. */
export interface LoadKeystoreOptions {
  /** Supplies the passphrase when an encrypted key is first used. If absent, encrypted keys stay locked. */
  readonly passphrase?: PassphraseSource
}

/**
 * Reads all keys in a directory. An encrypted key is unlocked only when it first signs.
 *
 * @throws InstarError KeyNotFound if there are no keys, KeyUnsafe if other users can access a file or the directory, BadInput if a file is
 * damaged
 */
export async function loadKeystore(directory: string, options: LoadKeystoreOptions = {}): Promise<Keystore> {
  const files = await listKeyFiles(directory)
  if (files.length === 0) {
    throw new InstarError(
      'KeyNotFound',
      `${directory} has no keys: name the keystore that made the network, or one with an author's key.`
    )
  }
  await assertOwnerOnlyAccess(directory)
  const unlock = createKeyDecrypter(options.passphrase ?? throwPassphraseMissing)
  const keys: StoredKey[] = []
  for (const name of files) keys.push(await readKeyFile(join(directory, name), unlock))
  keys.sort((a, b) => (a.key.keyId < b.key.keyId ? -1 : 1))
  return Object.freeze({
    directory,
    keys,
    keysFor: (role: MetadataRole) =>
      keys.flatMap(each => (each.role === role && each.signer !== undefined ? [each.signer] : []))
  })
}

async function listKeyFiles(directory: string): Promise<readonly string[]> {
  try {
    return (await readdir(directory)).filter(name => name.endsWith(suffix)).slice(0, keysMax)
  } catch (cause) {
    throw new InstarError('KeyNotFound', `The keystore ${directory} cannot be read: ${messageOf(cause)}`, { cause })
  }
}
