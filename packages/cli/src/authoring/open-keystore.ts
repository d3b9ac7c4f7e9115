import { resolve } from 'node:path'
import type { Keystore } from '@instar/signer'
import type { Io } from '../io.js'
import type { KeystoreOptions } from '../options/keystore.js'
import { passphraseOf } from '../options/passphrase.js'
import { assertClock } from './assert-clock.js'

/**
 * Opens the keystore of `--keys` for signing. It asks for the passphrase only when a key signs.
 *
 * @throws Refused if the clock of this machine is wrong
 */
export async function openKeystore(options: KeystoreOptions & { readonly keys: string }, io: Io): Promise<Keystore> {
  if (options.keystore !== undefined) return options.keystore
  const { loadKeystore } = await import('@instar/signer')
  const keystore = await loadKeystore(resolve(io.cwd, options.keys), { passphrase: passphraseOf(options, io) })
  await assertClock(options, io)
  return keystore
}
