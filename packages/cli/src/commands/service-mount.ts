import type { CliCommand } from '../command.js'
import { addDryRunOption, type PeerCommandOptions } from '../options/global.js'
import { describeMountScope, planMount, planUnmount } from '../settings/mounts.js'
import {
  addSettingOptions,
  applySettingChange,
  loadPeerProgramSettings,
  maybeLoadProgramReleases,
  type SettingCommandOptions
} from '../settings/peer-settings.js'
import { normalizeAbsolutePath } from '../settings/setting-keys.js'

interface MountOptions extends SettingCommandOptions {
  readonly process?: string
  readonly writable?: true
}

/** Adds `instar service mount`. */
export function addMountCommands(service: CliCommand): void {
  const mount = service
    .command('mount')
    .description('give the program access to files and folders of this machine')
    .helpCommand(false)
  for (const add of [addMountList, addMountAdd, addMountRemove]) add(mount)
}

function addMountList(mount: CliCommand): void {
  mount
    .command('list')
    .summary('list the mounts that you have added')
    .description(
      'Lists the mounts that you have added. For the folders that a release declares, run instar service volume list. The peer may be running or stopped.'
    )
    .examples('instar service mount list')
    .run(async (io, options: PeerCommandOptions) => {
      const { mounts } = await loadPeerProgramSettings(io, options)
      const rows = mounts.map(each => [
        each.source,
        each.target,
        each.process ?? '(all)',
        each.isWritable ? 'writable' : 'read-only'
      ])
      io.result({ mounts }, () =>
        rows.length === 0 ? 'You have added no mount.' : io.table(['SOURCE', 'TARGET', 'PROCESS', 'ACCESS'], rows)
      )
    })
}

function addMountAdd(mount: CliCommand): void {
  const command = mount
    .command('add')
    .argument('<source>', 'the absolute path of an existing file or folder of this machine')
    .argument('<target>', 'the absolute path at which the program sees it')
    .summary('mount a file or folder for the program')
    .description(
      "Mounts a file or folder of this machine for the program, and restarts the processes that get the mount. The mount replaces your earlier one with the same target and process. It lasts through upgrades, but rollbacks and backups omit its files. The source must not overlap with the peer's directory, volumes or keys. To undo it, run instar service mount remove. Under systemd, run sudo instar peer start after you add a writable mount. For a source below /home, stop the peer first."
    )
    .option('--process <name>', 'mount it only for this process (default: all)')
    .option('--writable', 'let the program change the files (default: read-only)')
    .examples(
      'instar service mount add /srv/photos /photos',
      'instar service mount add /srv/exports /exports --process worker --writable'
    )
  addSettingOptions(command).run(async (io, path: string, target: string, options: MountOptions) => {
    const { process, writable: isWritable = false } = options
    const source = normalizeAbsolutePath(path, io.cwd)
    const { mounts } = await loadPeerProgramSettings(io, options)
    const change = planMount(await maybeLoadProgramReleases(io, options), mounts, {
      source,
      target,
      process,
      isWritable
    })
    const access = isWritable ? 'writable' : 'read-only'
    await applySettingChange(
      io,
      options,
      change,
      `mounts ${source} at ${target}, ${access} ${describeMountScope(process)}`
    )
  })
}

function addMountRemove(mount: CliCommand): void {
  const command = mount
    .command('remove')
    .argument('<target>', 'the path at which the program sees the mount')
    .summary('remove a mount, and leave its files')
    .description('Removes a mount, and restarts the processes that had it. The files stay on this machine.')
    .option('--process <name>', 'the process for which you have added the mount')
    .examples('instar service mount remove /photos', 'instar service mount remove /exports --process worker')
  addDryRunOption(command).run(async (io, target: string, options: MountOptions) => {
    const change = planUnmount((await loadPeerProgramSettings(io, options)).mounts, target, options.process)
    await applySettingChange(io, options, change, `no longer mounts ${target} ${describeMountScope(options.process)}`)
  })
}
