import type { IrreversibleOptions } from '../authoring/rollback.js'
import type { Command } from '../command.js'
import { keysDefaultHelp } from './keystore.js'
import { addYesOption, type SigningOptions } from './proposal.js'
import { addUpgradeOptions, type UpgradeOptions } from './upgrade.js'

/** The options that `release` and `revert` share. */
export interface ReleaseOptions extends UpgradeOptions, SigningOptions, IrreversibleOptions {
  /** False if the user gives `--no-wait`. */
  readonly wait: boolean
}

export function addReleaseOptions(command: Command): Command {
  command
    .option('--keys <dir>', `the keystore with your keys ${keysDefaultHelp}`)
    .option('--no-wait', 'end after publishing, and do not follow the roll-out')
    .option('--irreversible', 'do not ask before signing an upgrade that cannot be rolled back')
  return addUpgradeOptions(addYesOption(command))
}
