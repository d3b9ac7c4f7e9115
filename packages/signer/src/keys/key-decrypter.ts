import { InstarError } from '@instar/formats'
import pLimit from 'p-limit'
import { decryptPrivateKey, deriveEncryptionKey, type EncryptedPrivateKey, type KdfParameters } from './sealed-key.js'

/** A request for a passphrase: the key file that needs it, and the number of wrong attempts so far. */
interface PassphraseRequest {
  readonly file: string
  readonly wrong: number
}

/**
 * Provides a passphrase from a person, a file or the environment. It can throw if it has none. If it returns the same wrong passphrase
 * twice in a row, the key stays locked.
 */
export type PassphraseSource = (request: PassphraseRequest) => Promise<string>

/** Decrypts a private key. It first tries the passphrases that were already entered, and asks for a new one only if they all fail. */
export type KeyDecrypter = (sealed: EncryptedPrivateKey, label: Uint8Array, file: string) => Promise<Buffer>

const attemptsMax = 3

/**
 * Creates the function that decrypts the keys of one keystore. That function handles one key at a time, and first tries the passphrases
 * that opened other keys. So a person who uses one passphrase for all keys is asked only once.
 */
export function createKeyDecrypter(source: PassphraseSource): KeyDecrypter {
  const known: string[] = []
  const derived = new Map<string, Promise<Buffer>>()
  const serialize = pLimit(1)

  function derive(kdf: KdfParameters, passphrase: string): Promise<Buffer> {
    const id = JSON.stringify([kdf.salt, kdf.logN, passphrase])
    const key = derived.get(id) ?? deriveEncryptionKey(kdf, passphrase)
    derived.set(id, key)
    return key
  }

  async function open(sealed: EncryptedPrivateKey, label: Uint8Array, file: string): Promise<Buffer> {
    const tryWith = async (passphrase: string) => decryptPrivateKey(sealed, label, await derive(sealed.kdf, passphrase))
    for (const passphrase of known) {
      const opened = await tryWith(passphrase)
      if (opened !== undefined) return opened
    }
    let before: string | undefined
    for (let wrong = 0; wrong < attemptsMax; wrong++) {
      const passphrase = await source({ file, wrong })
      // Give up if the passphrase source returns the same wrong passphrase twice in a row. Retry only with a different passphrase.
      if (passphrase === before) break
      before = passphrase
      const opened = await tryWith(passphrase)
      if (opened === undefined) continue
      known.push(passphrase)
      return opened
    }
    throw new InstarError(
      'KeyLocked',
      `The passphrase does not decrypt ${file}: try again with the passphrase that the key was created with. If that is right, the file was changed; restore it from a copy.`,
      { detail: { path: file } }
    )
  }

  return (sealed, label, file) => serialize(open, sealed, label, file)
}

/** The default passphrase source, for a keystore that was opened without one. It always throws. */
export const throwPassphraseMissing: PassphraseSource = async ({ file }) => {
  throw new InstarError(
    'KeyLocked',
    `${file} is encrypted, and no passphrase was given: give one, or name the file that has it.`,
    {
      detail: { path: file }
    }
  )
}

const charactersMin = 8
const charactersMax = 1024

/** Checks the length of a new passphrase. @throws InstarError BadInput if it is too short or too long */
export function assertUsablePassphrase(passphrase: string): void {
  const { length: count } = passphrase
  if (count >= charactersMin && count <= charactersMax) return
  throw new InstarError(
    'BadInput',
    `A passphrase has ${charactersMin} to ${charactersMax} characters, and this one has ${count}: use several random words.`
  )
}
