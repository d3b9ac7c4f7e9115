import { resolve } from 'node:path'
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
