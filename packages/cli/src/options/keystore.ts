import type { Keystore } from '@instar/signer'
import type { Io } from '../io.js'
import type { Command } from '../command.js'
import type { PeerOptions } from './common.js'
import { addPassphraseOption, type PassphraseOptions } from './passphrase.js'

/** Options of a command that signs documents. Such a command needs a running peer. */
export interface KeystoreOptions extends PeerOptions, PassphraseOptions {
  readonly trustClock?: true
  /** The keystore of `--keys`, if an earlier step of the command has opened it. */
  readonly keystore?: Keystore
}

export const keysDefault = '.instar-keys'

export const keysDefaultHelp = `(default: $INSTAR_KEYS, or ${keysDefault} in this folder)`

/** Returns the folder of the keys as the user would type it, for the commands that have a default. */
export function keysDirectoryOf(options: { readonly keys?: string }, io: Io): string {
  return options.keys ?? io.env['INSTAR_KEYS'] ?? keysDefault
}

export function addKeystoreOptions(command: Command): Command {
  return addPassphraseOption(command).option(
    '--trust-clock',
    'sign even if the clock of this machine differs from the clocks of other peers'
  )
}
