import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { parseVersion } from '../options/numbers.js'

export function addUpgradeBack(upgrade: Command): void {
  const command = upgrade
    .command('back')
    .argument('<version>', 'the version that is on trial', parseVersion)
    .summary('end a trial and roll back to the previous version')
    .description(
      'Use this if a new version misbehaves during its trial at the local peer. The peer then runs the previous version again. A rollback can lose changes that were made during the trial, and it deletes data that only the new version can store. To see which changes would be lost, run instar upgrade plan. The peer does not retry the version until you run instar upgrade resume. A committed version cannot be rolled back.'
    )
    .addHelpText('after', '\nExamples:\n  $ instar upgrade back 2 --data ./one')
    .run(async (io, version: number, options: PeerOptions & WriteOptions) => {
      const isDry = options.dryRun === true
      await withPeer(options, io, async client => (isDry ? client.status() : client.rollBack(version)))
      io.result(
        { back: version, dryRun: isDry },
        () => `This peer ${isDry ? 'would go' : 'goes'} back from v${version}.`
      )
    })
  addPeerOptions(addDryRunOption(command))
}
