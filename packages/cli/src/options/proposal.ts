import type { CliCommand } from '../command.js'
import type { ConfirmOptions } from './confirm.js'
import { addDryRunOption, type DryRunOptions, type PeerCommandOptions } from './global.js'
import { addKeystoreOptions, type KeystoreCommandOptions } from './keystore.js'
import { collectOptionValues, parseCount } from './values.js'

export interface ProposalOptions extends PeerCommandOptions, DryRunOptions {
  readonly out: string
  /** Files of other proposals that will be published before this one. */
  readonly after?: readonly string[]
  readonly number?: number
}

export interface SigningOptions extends KeystoreCommandOptions, ConfirmOptions {}

export interface PropagationWaitOptions {
  /** How long the command waits for other peers to receive the documents, in milliseconds. */
  readonly wait: number
}

export function addProposalOptions(command: CliCommand, out: string): CliCommand {
  command.option('-o, --out <file>', 'write the proposal to this file', out)
  addDocumentNumberOption(command)
  return addDryRunOption(addAfterProposalOption(command))
}

export function addDocumentNumberOption(command: CliCommand): CliCommand {
  return command.option(
    '--number <n>',
    'give the new document this number; use this option if you have already signed another document with the next free number (not available for root documents)',
    parseCount
  )
}

export function addAfterProposalOption(command: CliCommand): CliCommand {
  return command.option(
    '--after <proposal>',
    'act as if this other, fully signed proposal were already published; may be repeated',
    collectOptionValues
  )
}

export function addSigningOptions(command: CliCommand): CliCommand {
  return addKeystoreOptions(command.yesOption())
}

export function addWaitOption(command: CliCommand, what: string): CliCommand {
  return command.durationOption('--wait <duration>', `how long to wait ${what}; 0s skips the wait`, '10s')
}
