// The commands for a program's settings store ordinary configuration values. So they need no routes of their own in the control API, and
// also work with a peer of Instar 0.4.0. This file does their I/O, and the rest of the folder is pure.

import { resolve } from 'node:path'
import { InstarError, isLaterRelease, noClass, unlessCode } from '@instar/core'
import type { PeerPosition, ProgramSettings } from '@instar/node'
import type { ConfigChange } from '@instar/node/control'
import type { Command } from '../command.js'
import { changeConfig } from '../control/change-config.js'
import { withPeer } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import type { Io } from '../io.js'
import type { ConfirmOptions } from '../options/confirm.js'
import { addDryRunOption, dataDirectoryOf, type PeerOptions } from '../options/global.js'
import { asOwnerOf, asPeerUser } from '../options/installed-peer.js'
import { readTrustState, toReadTrust } from '../trust/read-trust.js'
import { planImport, type PlannedImport } from './imports.js'
import { selectReleases, type KnownReleases, type ProgramRelease } from './releases.js'

/** The options of a command that changes a setting. */
export interface SettingOptions extends PeerOptions, ConfirmOptions {
  readonly inAdvance?: true
}

/** Adds `--in-advance` and `--dry-run`. */
export function addSettingOptions(command: Command): Command {
  return addDryRunOption(command.option('--in-advance', 'accept names that only a future release will have'))
}

/** Reads the settings from the peer's directory, because the control API never returns a value. */
export async function loadSettings(io: Io, options: PeerOptions): Promise<ProgramSettings> {
  // The result is unused. The request only gives a clear error to a user who may not control the peer.
  await withPeer(options, io, client => client.config()).catch(unlessCode('PeerNotRunning'))
  const { loadProgramSettings } = await import('@instar/node')
  const directory = dataDirectoryOf(options, io)
  return asPeerUser(directory, () => loadProgramSettings(directory))
}

/** Lists the program releases that the settings of a running or stopped peer apply to. */
export async function loadReleases(io: Io, options: PeerOptions): Promise<ProgramRelease[]> {
  return (await loadService(io, options)).releases ?? []
}

/** Plans the import of a .env file at a peer that runs, is stopped, or does not exist yet. Standard input counts as `.env`. */
export async function prepareImport(
  io: Io,
  options: PeerOptions,
  values: Readonly<Record<string, string>>,
  file: string
): Promise<PlannedImport> {
  const { releases, instar = '' } = await loadService(io, options).catch((thrown: unknown): KnownService => {
    // Continue without the releases, because the peer can select the values itself. If the peer is unreachable, applying the change reports that.
    if (thrown instanceof InstarError) return {}
    throw thrown
  })
  const { change, skipped } = planImport(releases, values, resolve(io.cwd, file === '-' ? '.env' : file))
  // An older peer would refuse the field `envFile`.
  return { change: isLaterRelease('0.5.0', instar) ? { set: change.set } : change, skipped }
}

/** Like {@link loadReleases}, but returns `unchecked` with `--in-advance`, so that names are not validated. */
export async function maybeLoadReleases(io: Io, options: SettingOptions): Promise<KnownReleases> {
  return options.inAdvance ? 'unchecked' : loadReleases(io, options)
}

/** Applies a configuration change to the peer, and prints the result. @param effect continues the sentence "This peer …" */
export async function applySetting(
  io: Io,
  options: SettingOptions,
  change: ConfigChange,
  effect: string
): Promise<void> {
  const report = await changeConfig(io, options, change)
  io.result(report, () =>
    options.dryRun ? `Dry run: with this change, the peer ${effect}.` : [`This peer ${effect}.`, report.pending ?? []]
  )
}

interface KnownService {
  /** Undefined if the peer has no version yet. */
  readonly releases?: ProgramRelease[] | undefined
  /** The version of Instar that the peer runs. Undefined if the peer is stopped. */
  readonly instar?: string | undefined
}

async function loadService(io: Io, options: PeerOptions): Promise<KnownService> {
  const live = await withPeer(options, io, requestReleases).catch(unlessCode('PeerNotRunning'))
  const found = live ?? (await loadStoppedReleases(dataDirectoryOf(options, io)))
  if (found === undefined) return {}
  const { log } = await toReadTrust(found.trusted, io.now())
  return { releases: log.length === 0 ? undefined : selectReleases(log, found.position), instar: live?.instar }
}

async function loadStoppedReleases(directory: string) {
  const { loadStoredReleases } = await import('@instar/node')
  return asOwnerOf(directory, () => loadStoredReleases(directory))
}

async function requestReleases(client: ControlClient) {
  const { joined, class: className, channel, running, floor, instar } = await client.status()
  const position: PeerPosition =
    joined || className === noClass ? { className, channel, running: running.version, floor } : { channel }
  return { trusted: await readTrustState(client), position, instar }
}
