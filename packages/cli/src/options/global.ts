import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { validatePeerName } from '@instar/formats'
import { InvalidArgumentError } from 'commander'
import type { CliCommand } from '../command.js'
import type { Io } from '../io.js'
import { findInstalledPeer } from './installed-peer.js'

export interface JsonOptions {
  readonly json?: true
}

export interface PeerCommandOptions extends JsonOptions {
  readonly data?: string
  readonly timeout: number
}

export interface DryRunOptions {
  readonly dryRun?: true
}

export function addDryRunOption(command: CliCommand): CliCommand {
  return command.option('--dry-run', 'show what the command would do, and change nothing')
}

export interface VerboseOptions {
  readonly verbose?: true
}

/** Adds `--verbose`. @param details what the option adds to the output */
export function addVerboseOption(command: CliCommand, details: string): CliCommand {
  return command.option('-v, --verbose', `also show ${details}`)
}

/** Returns the directory of an existing peer, from `--data` or INSTAR_DATA. The default is `.instar` if that exists, or else the installed peer. */
export function resolveDataDirectory(options: { readonly data?: string }, io: Io): string {
  const given = options.data ?? io.env['INSTAR_DATA']
  const local = resolve(io.cwd, given ?? '.instar')
  return given !== undefined || existsSync(local) ? local : (findInstalledPeer()?.data ?? local)
}

/**
 * Returns the data directory for a command that creates or installs a peer. With `--install`, the default is the directory of the installed
 * peer, or else /var/lib/instar. Without it, the default is `.instar`.
 */
export function resolveNewDataDirectory(options: { readonly data?: string; readonly install?: true }, io: Io): string {
  const standard = options.install === true ? (findInstalledPeer()?.data ?? '/var/lib/instar') : '.instar'
  return resolve(io.cwd, options.data ?? io.env['INSTAR_DATA'] ?? standard)
}

export function addPeerNameOption(command: CliCommand): CliCommand {
  return command.option(
    '--name <name>',
    'the name under which all operators see this peer (default: as before, or the name of the data directory; for .instar, the name of the machine)',
    name => {
      const problem = validatePeerName(name)
      if (problem !== undefined) throw new InvalidArgumentError(problem)
      return name
    }
  )
}
