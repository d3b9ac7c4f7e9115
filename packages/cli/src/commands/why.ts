import type { Command } from 'commander'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { createOutput } from '../output/output.js'
import { resolvePeer } from '../output/peer-name.js'
import { whyText } from '../output/why-text.js'

export function addWhy(program: Command, io: Io): void {
  const command = program
    .command('why')
    .argument('[peer]', 'a peer id, or just the end of it (default: the local peer)')
    .description(
      'Explains for each version what the peer is waiting for. An upgrade must pass four checks, called gates: trust, health, limit and schedule. For each failing (closed) gate, the command shows which rule and which peers block the upgrade. The command also lists methods that have failed since the peer started.'
    )
    .addHelpText('after', '\nExamples:\n  $ instar why\n  $ instar why kWq3xYzA --data ./one')
    .action(async (peer: string | undefined, options: PeerOptions) => {
      const output = createOutput(io, options)
      const why = await withPeer(options, io, async client =>
        client.why(peer === undefined ? undefined : resolvePeer(peer, await client.wholeStatus()))
      )
      output.result(why, () => whyText(why, output, io.now()))
    })
  addPeerOptions(command)
}
