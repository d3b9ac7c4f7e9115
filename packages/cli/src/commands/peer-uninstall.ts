import { rm } from 'node:fs/promises'
import { dataPaths } from '@instar/node/control'
import type { Command } from '../command.js'
import { assertMayInstall, runTool } from '../install/machine.js'
import { addDryRunOption, newDirectoryOf, type WriteOptions } from '../options/global.js'
import { findInstalledPeer, unitFile, unitName } from '../options/installed-peer.js'

export function addPeerUninstall(peer: Command): void {
  const command = peer
    .command('uninstall')
    .summary('remove the installed peer from systemd, and keep its data')
    .description(
      'Undoes --install: stops the peer, and removes its systemd unit. The data directory, its user and the files of Instar stay, so instar peer start --install brings the peer back. The peer remains a member until the authors revoke it.'
    )
    .without('--timeout')
    .examples('instar peer uninstall')
    .run(async (io, options: WriteOptions & { readonly data?: string }) => {
      const { dryRun } = options
      const data = dataPaths(newDirectoryOf({ ...options, install: true }, io)).root
      if (findInstalledPeer()?.data !== data) {
        io.result(
          { dryRun, uninstalled: false },
          () => `No peer is installed in ${data}, so nothing ${dryRun ? 'would be' : 'was'} removed.`
        )
        return
      }
      if (dryRun === true) {
        io.result({ dryRun, data }, () => `Would stop the peer, and remove ${unitFile}. ${data} would stay.`)
        return
      }
      assertMayInstall()
      await runTool('systemctl', 'disable', '--now', unitName)
      // Without `reset-failed`, systemd would keep listing a unit that has failed. Ignore the error that the command returns for a unit
      // that has not failed.
      await runTool('systemctl', 'reset-failed', unitName).catch(() => undefined)
      await rm(unitFile)
      await runTool('systemctl', 'daemon-reload')
      io.result({ uninstalled: true, data }, () => [
        `Stopped the peer, and removed ${unitFile}. Its data stays in ${data}.`,
        `To bring it back: sudo instar peer start --install --data ${data}`
      ])
    })
  addDryRunOption(command)
}
