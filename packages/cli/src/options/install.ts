import type { CliCommand } from '../command.js'
import type { DryRunOptions } from './global.js'

export interface InstallOptions extends DryRunOptions {
  readonly install?: true
  readonly file?: string
  readonly timeout: number
}

/** The options that have an effect only when a command installs a peer. */
export const installOnlyFlags = ['--file', '--timeout']

/** Adds `--install` and `--file`. With `--install`, `--timeout` limits how long the command waits for the installed service to respond. */
export function addInstallOptions(command: CliCommand): CliCommand {
  return command
    .timeout('5m')
    .option(
      '--install',
      'as root: let systemd run the peer, with a user of its own and by default in /var/lib/instar; prompts for missing configuration, and waits until the service responds'
    )
    .option('--file <path>', "with --install: take the service's values from this .env file")
}
