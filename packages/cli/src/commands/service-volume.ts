import { dataPaths } from '@instar/node/control'
import type { CliCommand } from '../command.js'
import { addDryRunOption, type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'
import {
  addSettingOptions,
  applySettingChange,
  loadPeerProgramSettings,
  loadProgramReleases,
  maybeLoadProgramReleases,
  type SettingCommandOptions
} from '../settings/peer-settings.js'
import { normalizeAbsolutePath } from '../settings/setting-keys.js'
import {
  listVersionsDeclaringVolumeKept,
  listVolumes,
  planMarkingVolumeAsKept,
  planUnmarkingVolumeAsKept,
  planVolumeBinding,
  planVolumeUnbinding
} from '../settings/volumes.js'

/** Adds `instar service volume`. */
export function addVolumeCommands(service: CliCommand): void {
  const volume = service
    .command('volume')
    .description('choose where volumes are stored, and which ones are never copied')
    .helpCommand(false)
  for (const add of [addVolumeList, addVolumeKeep, addVolumeUnkeep, addVolumeBind, addVolumeUnbind]) add(volume)
}

function addVolumeList(volume: CliCommand): void {
  volume
    .command('list')
    .summary('list the volumes, their folders, and which ones are kept')
    .description(
      'Lists the volumes of the running release and of pending releases, besides the data folder. Rollbacks and backups omit a volume that you or the release have marked as kept. The peer may be running or stopped.'
    )
    .examples('instar service volume list')
    .run(async (io, options: PeerCommandOptions) => {
      const { values } = await loadPeerProgramSettings(io, options)
      const volumes = listVolumes(
        await loadProgramReleases(io, options),
        values,
        dataPaths(resolveDataDirectory(options, io)).volumes
      )
      const rows = volumes.map(({ name, kind, declaredBy, isKeptByOperator, keptByVersions, folder }) => {
        const keepers = [...(isKeptByOperator ? ['you'] : []), ...keptByVersions.map(version => `v${version}`)]
        const kept = keepers.length === 0 ? 'no' : `by ${keepers.join(', ')}`
        const versions = declaredBy.map(version => `v${version}`).join(', ') || 'no release'
        return [name, kind, versions, ...(folder === undefined ? ['', ''] : [kept, folder])]
      })
      io.result({ volumes }, () =>
        rows.length === 0
          ? 'No release declares a volume besides the data folder.'
          : io.table(['VOLUME', 'KIND', 'DECLARED BY', 'KEPT', 'FOLDER'], rows)
      )
    })
}

function addVolumeKeep(volume: CliCommand): void {
  const command = volume
    .command('keep')
    .argument('<volume>', 'the name of a folder volume')
    .summary('leave a volume out of snapshots, rollbacks and backups')
    .description(
      'Marks a volume as kept, so that the peer never copies it. Use this for large media that do not fit on the disk twice. Rollbacks and backups then omit the volume, so you must back it up yourself. No older snapshot or backup overwrites it. To undo it, run instar service volume unkeep.'
    )
    .yesOption()
    .examples('instar service volume keep media')
  addSettingOptions(command).run(async (io, name: string, options: SettingCommandOptions) => {
    await applySettingChange(
      io,
      options,
      planMarkingVolumeAsKept(await maybeLoadProgramReleases(io, options), name),
      `keeps the volume ${name}`
    )
  })
}

function addVolumeUnkeep(volume: CliCommand): void {
  const command = volume
    .command('unkeep')
    .argument('<volume>', 'a volume that you have marked as kept')
    .summary('let snapshots, rollbacks and backups cover a volume again')
    .description(
      'Removes your mark from a kept volume, and deletes no files. Later snapshots and backups include the volume, and need disk space for it. A volume that the release itself declares as kept stays kept.'
    )
    .examples('instar service volume unkeep media')
  addDryRunOption(command).run(async (io, name: string, options: SettingCommandOptions) => {
    const { values } = await loadPeerProgramSettings(io, options)
    const releases = await loadProgramReleases(io, options)
    const [version] = listVersionsDeclaringVolumeKept(releases, name)
    const effect =
      version === undefined
        ? `includes the volume ${name} in later snapshots and backups`
        : `no longer has your mark on ${name}, but version ${version} itself declares it as kept`
    await applySettingChange(io, options, planUnmarkingVolumeAsKept(releases, values, name), effect)
  })
}

function addVolumeBind(volume: CliCommand): void {
  const command = volume
    .command('bind')
    .argument('<volume>', 'the name of a folder volume')
    .argument('<folder>', "the absolute path of an existing folder outside the peer's directory")
    .summary('store a volume in a folder of your choice')
    .description(
      'Stores a volume in a folder of your choice, and restarts the program. The peer moves no files: if the volume has some, stop the peer and move them first. All files in the folder then belong to the volume, so a rollback can set them aside. To undo it, run instar service volume unbind. Under systemd, bind the volume while the peer is stopped, and then run sudo instar peer start.'
    )
    .examples('instar service volume bind media /srv/media')
  addSettingOptions(command).run(async (io, name: string, path: string, options: SettingCommandOptions) => {
    const folder = normalizeAbsolutePath(path, io.cwd)
    const change = planVolumeBinding(await maybeLoadProgramReleases(io, options), name, folder)
    await applySettingChange(
      io,
      options,
      change,
      `stores the volume ${name} in ${folder}. It moves no files, and a rollback can set aside any file in that folder`
    )
  })
}

function addVolumeUnbind(volume: CliCommand): void {
  const command = volume
    .command('unbind')
    .argument('<volume>', 'a volume that you have bound to a folder')
    .summary("store a volume in the peer's directory again")
    .description(
      "Stores a volume in volumes/<volume>/data in the peer's directory again. The peer moves no files: if the volume has some, stop the peer and move them there first."
    )
    .examples('instar service volume unbind media')
  addDryRunOption(command).run(async (io, name: string, options: SettingCommandOptions) => {
    const change = planVolumeUnbinding((await loadPeerProgramSettings(io, options)).values, name)
    await applySettingChange(io, options, change, `stores the volume ${name} in its own directory`)
  })
}
