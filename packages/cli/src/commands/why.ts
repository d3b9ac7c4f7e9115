import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { resolvePeer } from '../output/peer-name.js'
import { whyText } from '../output/why-text.js'

export function addWhy(program: Command): void {
  const command = program
    .command('why')
    .argument('[peer]', 'a peer id, or just the end of it (default: the local peer)')
    .description(
      'Explains for each version what the peer is waiting for. An upgrade must pass four checks, called gates: trust, health, limit and schedule. For each failing (closed) gate, the command shows which rule and which peers block the upgrade. The command also lists methods that have failed since the peer started.'
    )
    .examples('instar why', 'instar why kWq3xYzA --data ./one')
    .run(async (io, peer: string | undefined, options: PeerOptions) => {
      const why = await withPeer(options, io, async client =>
        client.why(peer === undefined ? undefined : resolvePeer(peer, await client.wholeStatus()))
      )
      io.result(why, () => whyText(why, io, io.now()))
    })
  addPeerOptions(command)
}
