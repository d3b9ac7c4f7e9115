import { resolve } from 'node:path'
import { InstarError } from '@instar/core'
import { planUpgrade } from '../authoring/plan-upgrade.js'
import { readProposal } from '../authoring/proposal-file.js'
import { readTrust } from '../authoring/read-trust.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { planText } from '../output/plan-text.js'

export function addUpgradePlan(upgrade: Command): void {
  const command = upgrade
    .command('plan')
    .argument('<proposal>', 'a proposal.json from instar upgrade build')
    .summary('preview what an upgrade does at each peer')
    .description(
      'Shows the effects of an upgrade before you publish it, and changes nothing. For each class, the command shows which versions are served before and after the upgrade, how the state changes, and what a rollback loses. For each known peer, the command shows whether the peer would upgrade, which versions it would serve, and what would delay the upgrade now.'
    )
    .examples('instar upgrade plan upgrade/proposal.json --data ./one')
    .run(async (io, file: string, options: PeerOptions) => {
      const proposal = await readProposal(resolve(io.cwd, file))
      if (proposal.kind !== 'upgrade')
        throw new InstarError(
          'BadInput',
          `${file} is not a proposal for an upgrade: see what it changes with instar proposal show.`
        )
      const { trust, status } = await withPeer(options, io, async client => ({
        trust: await readTrust(client, io.now()),
        status: await client.wholeStatus()
      }))
      const known = trust.upgrades.map(each => each.descriptor)
      const plan = planUpgrade(proposal.change, known, status)
      io.result(plan, () => planText(plan, io))
    })
  addPeerOptions(command)
}
