import { rm } from 'node:fs/promises'
import { dataPaths } from '@instar/node/control'
import type { CliCommand } from '../command.js'
import { assertRootAndSystemd, runSystemTool } from '../install/machine.js'
import { addDryRunOption, type DryRunOptions, resolveNewDataDirectory } from '../options/global.js'
import { findInstalledPeer, systemdUnitFile, systemdUnitName } from '../options/installed-peer.js'

export function addPeerUninstallCommand(peer: CliCommand): void {
  const command = peer
    .command('uninstall')
    .summary('remove the installed peer from systemd, and keep its data')
    .description(
      'Undoes --install: stops the peer, and removes its systemd unit. The data directory, its user and the files of Instar stay, so instar peer start --install brings the peer back. The peer remains a member until the authors revoke it.'
    )
    .withoutGlobals('--timeout')
    .examples('instar peer uninstall')
    .run(async (io, options: DryRunOptions & { readonly data?: string }) => {
      const { dryRun } = options
      const data = dataPaths(resolveNewDataDirectory({ ...options, install: true }, io)).root
      if (findInstalledPeer()?.data !== data) {
        io.result(
          { dryRun, uninstalled: false },
          () => `No peer is installed in ${data}, so nothing ${dryRun ? 'would be' : 'was'} removed.`
        )
        return
      }
      if (dryRun === true) {
        io.result({ dryRun, data }, () => `Would stop the peer, and remove ${systemdUnitFile}. ${data} would stay.`)
        return
      }
      assertRootAndSystemd()
      await runSystemTool('systemctl', 'disable', '--now', systemdUnitName)
      // Without `reset-failed`, systemd would keep listing a unit that has failed. Ignore the error that the command returns for a unit
      // that has not failed.
      await runSystemTool('systemctl', 'reset-failed', systemdUnitName).catch(() => undefined)
      await rm(systemdUnitFile)
      await runSystemTool('systemctl', 'daemon-reload')
      io.result({ uninstalled: true, data }, () => [
        `Stopped the peer, and removed ${systemdUnitFile}. Its data stays in ${data}.`,
        `To bring it back: sudo instar peer start --install --data ${data}`
      ])
    })
  addDryRunOption(command)
}
