import type { Command } from 'commander'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { parseVersion } from '../options/numbers.js'
import { createOutput } from '../output/output.js'

export function addUpgradeApprove(upgrade: Command, io: Io): void {
  const command = upgrade
    .command('approve')
    .argument('<version>', 'the version to upgrade to', parseVersion)
    .summary('approve an upgrade on this peer')
    .description(
      'Approves an upgrade on this peer. An upgrade with the schedule "manual" waits for this approval. With --now, the peer does not wait for any schedule, for a maintenance window, or for other peers to serve the version. All safety checks still apply. A hold (instar upgrade hold) or the policy rule "highest-version" can still block the upgrade. If you approve a version during its trial, the peer turns off the health checks of that trial.'
    )
    .option('--now', 'do not wait for the schedule')
    .addHelpText(
      'after',
      '\nExamples:\n  $ instar upgrade approve 2 --data ./one\n  $ instar upgrade approve 2 --now --data ./one'
    )
    .action(async (version: number, options: PeerOptions & WriteOptions & { readonly now?: boolean }) => {
      const output = createOutput(io, options)
      const { dryRun: isDry = false, now = false } = options
      await withPeer(options, io, async client => (isDry ? client.status() : client.approve(version, { now })))
      const what = `v${version} at this peer${now ? ', without waiting for the schedule' : ''}`
      output.result({ approved: version, now, dryRun: isDry }, () => `${isDry ? 'Would approve' : 'Approved'} ${what}.`)
    })
  addPeerOptions(addDryRunOption(command))
}
