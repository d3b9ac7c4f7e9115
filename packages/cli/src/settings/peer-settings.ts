// The CLI commands for a program's settings store ordinary configuration values. So these commands need no routes of their own in the
// control API. This file does the I/O for the commands. The other files in this folder have no side effects.

import { resolve } from 'node:path'
import { noServiceClassName } from '@instar/core'
import { ignoreErrorCode, InstarError } from '@instar/formats'
import type { PeerClassAndVersions, StoredProgramSettings } from '@instar/node'
import type { ConfigChange } from '@instar/node/control'
import type { CliCommand } from '../command.js'
import { changePeerConfig } from '../control/change-config.js'
import { withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import type { Io } from '../io.js'
import type { ConfirmOptions } from '../options/confirm.js'
import { addDryRunOption, type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'
import { runAsDirectoryOwner, runAsPeerUser } from '../options/installed-peer.js'
import { fetchTrustState, toVerifiedTrust } from '../trust/fetch-trust.js'
import { type EnvFileImportPlan, planEnvFileImport } from './env-file-import.js'
import { selectProgramReleases, type ProgramRelease, type ReleasesToValidateAgainst } from './releases.js'

/** The options of a command that changes a setting. */
export interface SettingCommandOptions extends PeerCommandOptions, ConfirmOptions {
  readonly inAdvance?: true
}

/** Adds `--in-advance` and `--dry-run`. */
export function addSettingOptions(command: CliCommand): CliCommand {
  return addDryRunOption(command.option('--in-advance', 'accept names that only a future release will have'))
}

/** Reads the settings from the peer's directory, because the control API never reveals the values of settings. */
export async function loadPeerProgramSettings(io: Io, options: PeerCommandOptions): Promise<StoredProgramSettings> {
  // The result is unused. The only purpose of this request is to fail with a clear error if the user is not allowed to control the peer.
  await withControlClient(options, io, client => client.config()).catch(ignoreErrorCode('PeerNotRunning'))
  const { loadProgramSettings } = await import('@instar/node')
  const directory = resolveDataDirectory(options, io)
  return runAsPeerUser(directory, () => loadProgramSettings(directory))
}

/** Lists the program releases that the settings of a running or stopped peer apply to. */
export async function loadProgramReleases(io: Io, options: PeerCommandOptions): Promise<ProgramRelease[]> {
  return (await findProgramReleases(io, options)) ?? []
}

/**
 * Plans the import of a .env file at a peer that runs, is stopped, or does not exist yet. If `file` is `-` (standard input), the values are
 * treated as coming from `.env` in the working directory.
 */
export async function prepareEnvFileImport(
  io: Io,
  options: PeerCommandOptions,
  values: Readonly<Record<string, string>>,
  file: string
): Promise<EnvFileImportPlan> {
  const releases = await findProgramReleases(io, options).catch((thrown: unknown) => {
    // Continue without the releases, because the peer can itself select the values that it needs. If the peer is unreachable, the later
    // step that applies the change reports the error.
    if (thrown instanceof InstarError) return undefined
    throw thrown
  })
  return planEnvFileImport(releases, values, resolve(io.cwd, file === '-' ? '.env' : file))
}

/** Like {@link loadProgramReleases}, but returns `unchecked` with `--in-advance`, so that names are not validated. */
export async function maybeLoadProgramReleases(
  io: Io,
  options: SettingCommandOptions
): Promise<ReleasesToValidateAgainst> {
  return options.inAdvance ? 'unchecked' : loadProgramReleases(io, options)
}

/**
 * Applies a configuration change to the peer, and prints the result.
 * @param effect describes the result. The text completes a sentence that begins "This peer …"
 */
export async function applySettingChange(
  io: Io,
  options: SettingCommandOptions,
  change: ConfigChange,
  effect: string
): Promise<void> {
  const report = await changePeerConfig(io, options, change)
  io.result(report, () =>
    options.dryRun ? `Dry run: with this change, the peer ${effect}.` : [`This peer ${effect}.`, report.pending ?? []]
  )
}

/** Returns the program releases that the settings apply to, or undefined if the peer has no version yet. */
async function findProgramReleases(io: Io, options: PeerCommandOptions): Promise<ProgramRelease[] | undefined> {
  const live = await withControlClient(options, io, requestReleases).catch(ignoreErrorCode('PeerNotRunning'))
  const found = live ?? (await loadStoppedReleases(resolveDataDirectory(options, io)))
  if (found === undefined) return undefined
  const { log } = await toVerifiedTrust(found.trusted, io.now())
  return log.length === 0 ? undefined : selectProgramReleases(log, found.position)
}

async function loadStoppedReleases(directory: string) {
  const { loadTrustStateAndPeerVersions } = await import('@instar/node')
  return runAsDirectoryOwner(directory, () => loadTrustStateAndPeerVersions(directory))
}

async function requestReleases(client: ControlClient) {
  const { joined, class: className, channel, running, floor } = await client.status()
  const position: PeerClassAndVersions =
    joined || className === noServiceClassName ? { className, channel, running: running.version, floor } : { channel }
  return { trusted: await fetchTrustState(client), position }
}
