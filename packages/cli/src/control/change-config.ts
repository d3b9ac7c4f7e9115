import { glob } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreErrorCode, InstarError } from '@instar/formats'
import type { ConfigChange, ConfigReport } from '@instar/node/control'
import { drivers } from '../drivers.js'
import type { Io } from '../io.js'
import { confirm, type ConfirmOptions } from '../options/confirm.js'
import { type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'
import { runAsPeerUser } from '../options/installed-peer.js'
import { withControlClient } from './connect.js'

/** Reads or changes a peer's configuration. Uses the control API if the peer is running, and its data directory otherwise. */
export async function getOrChangePeerConfig(
  io: Io,
  options: PeerCommandOptions,
  wanted?: ConfigChange
): Promise<ConfigReport> {
  const report = await withControlClient(options, io, client =>
    wanted === undefined ? client.config() : client.changeConfig(wanted)
  ).catch(ignoreErrorCode('PeerNotRunning'))
  if (report !== undefined) return report
  const { configureStoppedPeer } = await import('@instar/node')
  const directory = resolveDataDirectory(options, io)
  return runAsPeerUser(directory, () => configureStoppedPeer(directory, wanted, { drivers }))
}

/**
 * Changes a peer's configuration. A dry run only validates the change. Marking a volume as "kept" excludes the volume from rollbacks and
 * backups, so the user must confirm such a change.
 */
export async function changePeerConfig(
  io: Io,
  options: PeerCommandOptions & ConfirmOptions,
  wanted: ConfigChange
): Promise<ConfigReport> {
  for (const [name, value] of Object.entries(wanted.set ?? {})) {
    if (name.startsWith('folder.')) await assertNoSigningKeys(value)
    if (name.startsWith('mount.')) await assertNoSigningKeys(value.replace(/:.*/, ''))
    const [, volume] = /^kept\.(.+)/.exec(name) ?? []
    if (volume === undefined || value !== 'yes') continue
    io.line(io.style('yellow', `Rollbacks and backups OMIT a kept volume. You must back up ${volume} yourself.`))
    await confirm('Mark the volume as kept?', options, io)
  }
  return getOrChangePeerConfig(io, options, { ...wanted, dryRun: options.dryRun === true })
}

/**
 * Throws if a folder or one of its direct subfolders contains a signing key, because the service could read the key once it has access to
 * the folder. The peer itself protects only the keystores that it knows of.
 */
async function assertNoSigningKeys(folder: string): Promise<void> {
  const keyFile = '@(root|targets|snapshot|timestamp|halt|admission)-????????.key.json'
  for await (const file of glob(`{,*/,.*/}${keyFile}`, { cwd: `${folder}/` }))
    throw new InstarError(
      'BadInput',
      `The service could read the signing key ${join(folder, file)}: name another folder, or move the keystore.`
    )
}
