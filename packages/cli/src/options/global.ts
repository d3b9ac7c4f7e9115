import { resolve } from 'node:path'
import { flawOfPeerName } from '@instar/core'
import { InvalidArgumentError } from 'commander'
import type { Command } from '../command.js'
import type { Io } from '../io.js'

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

export function addDryRunOption(command: Command): Command {
  return command.option('--dry-run', 'show what the command would do, and change nothing')
}

/** Returns the peer's data directory, from `--data` or INSTAR_DATA. The default is `.instar` in the current folder. */
export function dataDirectoryOf(options: { readonly data?: string }, io: Io): string {
  return resolve(io.cwd, options.data ?? io.env['INSTAR_DATA'] ?? '.instar')
}

export function addNameOption(command: Command): Command {
  return command.option(
    '--name <name>',
    'the name under which all operators see this peer (default: as before, or the name of the data directory; for .instar, the name of the machine)',
    name => {
      const flaw = flawOfPeerName(name)
      if (flaw !== undefined) throw new InvalidArgumentError(flaw)
      return name
    }
  )
}
