import type { Command } from '../command.js'

export interface JsonOptions {
  readonly json?: true
}

export interface PeerOptions extends JsonOptions {
  readonly data?: string
  readonly timeout: number
}

export interface WriteOptions {
  readonly dryRun?: true
}

export const dataHelp = 'data directory of the peer (default: $INSTAR_DATA, or .instar in this folder)'

export function addJsonOption(command: Command): Command {
  return command.option('--json', 'print one JSON object per line, for scripts')
}

export function addPeerOptions(command: Command, timeout = '30s'): Command {
  command.option('--data <dir>', dataHelp)
  command.duration('--timeout <duration>', 'give up after this time', timeout)
  return addJsonOption(command)
}

export function addDryRunOption(command: Command): Command {
  return command.option('--dry-run', 'show what the command would do, and change nothing')
}
