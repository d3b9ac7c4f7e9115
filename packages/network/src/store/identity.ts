import { readFile, stat } from 'node:fs/promises'
import { ignoreMissingFile, InstarError } from '@instar/formats'
import { replaceFileAtomically, translateDiskErrors } from '@instar/disk'
import { generateKeyPair, privateKeyFromProtobuf, privateKeyToProtobuf } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'

/**
 * Reads the Ed25519 identity key of a peer, or creates it (mode 0600) if the file is missing.
 *
 * @throws InstarError KeyUnsafe, DataDirectoryDamaged, DiskFull
 */
export async function readOrCreateIdentityKey(identityKey: string): Promise<PrivateKey> {
  const found = await translateDiskErrors(identityKey, () => stat(identityKey).catch(ignoreMissingFile))
  if (found === undefined) {
    const made = await generateKeyPair('Ed25519')
    await translateDiskErrors(identityKey, () => replaceFileAtomically(identityKey, privateKeyToProtobuf(made), 0o600))
    return made
  }
  if ((found.mode & 0o077) !== 0) {
    throw new InstarError(
      'KeyUnsafe',
      `Other users may read the identity key ${identityKey}: run chmod 600 on it. If another user may have read it, start a new peer with an empty data directory.`,
      { detail: { path: identityKey } }
    )
  }
  const bytes = await translateDiskErrors(identityKey, () => readFile(identityKey))
  try {
    const identity = privateKeyFromProtobuf(bytes)
    if (identity.type === 'Ed25519' && (await isMatchingKeyPair(identity))) return identity
  } catch {
    // Ignore the parse error. The error thrown below covers both an unreadable key and a key of the wrong type.
  }
  throw new InstarError(
    'DataDirectoryDamaged',
    `${identityKey} is not an Ed25519 key: restore it from a backup, or start a new peer with an empty data directory.`,
    { detail: { path: identityKey } }
  )
}

/**
 * Whether the public key matches the private key. Without this check, a damaged key file would go unnoticed, and all other peers would
 * refuse this peer's signatures.
 */
async function isMatchingKeyPair(identity: PrivateKey): Promise<boolean> {
  const message = new Uint8Array(1)
  return identity.publicKey.verify(message, await identity.sign(message))
}
