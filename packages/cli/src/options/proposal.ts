import type { Command } from '../command.js'
import type { ConfirmOptions } from './confirm.js'
import { addDryRunOption, type PeerOptions, type WriteOptions } from './global.js'
import { addKeystoreOptions, type KeystoreOptions } from './keystore.js'
import { collect, parseCount } from './values.js'

export interface OfferOptions extends PeerOptions, WriteOptions {
  readonly out: string
  /** Files of other proposals that will be published before this one. */
  readonly after?: readonly string[]
  readonly number?: number
}

export interface SigningOptions extends KeystoreOptions, ConfirmOptions {}

export interface SpreadingOptions {
  /** How long the command waits for other peers to receive the documents, in milliseconds. */
  readonly wait: number
}

export function addOfferOptions(command: Command, out: string): Command {
  command.option('-o, --out <file>', 'write the proposal to this file', out)
  addNumberOption(command)
  return addDryRunOption(addAfterOption(command))
}

export function addNumberOption(command: Command): Command {
  return command.option(
    '--number <n>',
    'give the new document this number; use this option if you have already signed another document with the next free number (not available for root documents)',
    parseCount
  )
}

export function addAfterOption(command: Command): Command {
  return command.option(
    '--after <proposal>',
    'act as if this other, fully signed proposal were already published; may be repeated',
    collect
  )
}

export function addYesOption(command: Command): Command {
  return addKeystoreOptions(command.confirms())
}

export function addWaitOption(command: Command, what: string): Command {
  return command.duration('--wait <duration>', `how long to wait ${what}; 0s skips the wait`, '10s')
}
