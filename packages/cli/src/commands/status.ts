import { Option } from 'commander'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { inPages, peerTable, statusText } from '../output/status-text.js'
import { watchStatus } from '../output/watch-status.js'
import { CheckFailed } from '../refused.js'

export function addStatus(program: Command): void {
  const command = program
    .command('status')
    .description(
      'Shows the state of a peer: the version that it runs, which phase each upgrade is in and why, and problems that need an operator. The command also counts the other peers, and lists the most important ones: peers that fail, delay an upgrade, are upgrading, are silent, or are connected.'
    )
    .option('-w, --watch', 'keep running and show changes')
    .option('--check', 'exit with code 1 if a problem needs an operator')
    .addOption(new Option('--peers', 'list all other known peers instead of the status').conflicts(['watch', 'check']))
    .examples(
      'instar status --data ./one',
      'instar status --watch',
      'instar status --check --json >/dev/null || alert',
      'instar status --json | jq .versions',
      "instar status --peers --json | jq 'select(.reachable | not)'"
    )
    .run(async (io, options: PeerOptions & { readonly watch?: true; readonly check?: true; readonly peers?: true }) => {
      if (options.watch === true) {
        await withPeer(options, io, async client => watchStatus(client, io), 'endless')
        return
      }
      if (options.peers === true) {
        const peers = await withPeer(options, io, async client => client.peers())
        if (io.isJson) for (const peer of peers) io.result(peer, () => '')
        else io.line(inPages(peers, page => peerTable(page, io)))
        return
      }
      const status = await withPeer(options, io, async client => client.status())
      io.result(status, () => statusText(status, io, io.now()))
      const { problems } = status
      if (options.check === true && problems.length > 0)
        throw new CheckFailed(
          `${problems.length === 1 ? '1 problem needs' : `${problems.length} problems need`} an operator.`
        )
    })
  addPeerOptions(command)
}
