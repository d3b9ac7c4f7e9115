import type { Command } from '../command.js'
import type { PeerOptions } from './common.js'
import { addPassphraseOption, type PassphraseOptions } from './passphrase.js'

/** Options of a command that signs documents. Such a command needs a running peer. */
export interface KeystoreOptions extends PeerOptions, PassphraseOptions {
  readonly trustClock?: true
}

export function addKeystoreOptions(command: Command): Command {
  return addPassphraseOption(command).option(
    '--trust-clock',
    'sign even if the clock of this machine differs from the clocks of other peers'
  )
}
