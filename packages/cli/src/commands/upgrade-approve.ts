import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { parseVersion } from '../options/numbers.js'

export function addUpgradeApprove(upgrade: Command): void {
  const command = upgrade
    .command('approve')
    .argument('<version>', 'the version to upgrade to', parseVersion)
    .summary('approve an upgrade on this peer')
    .description(
      'Approves an upgrade on this peer. An upgrade with the schedule "manual" waits for this approval. With --now, the peer does not wait for any schedule, for a maintenance window, or for other peers to serve the version. If failures at other peers have paused the roll-out, the approval lets this peer upgrade anyway. A halt, a hold (instar upgrade hold) or the policy rule "highest-version" can still block the upgrade. If you approve a version during its trial, the peer turns off the health checks of that trial.'
    )
    .option('--now', 'do not wait for the schedule')
    .examples('instar upgrade approve 2 --data ./one', 'instar upgrade approve 2 --now --data ./one')
    .run(async (io, version: number, options: PeerOptions & WriteOptions & { readonly now?: boolean }) => {
      const { dryRun: isDry = false, now = false } = options
      await withPeer(options, io, async client => (isDry ? client.status() : client.approve(version, { now })))
      const what = `v${version} at this peer${now ? ', without waiting for the schedule' : ''}`
      io.result({ approved: version, now, dryRun: isDry }, () => `${isDry ? 'Would approve' : 'Approved'} ${what}.`)
    })
  addPeerOptions(addDryRunOption(command))
}
