import { durationWords, InstarError } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import type { Exclusion } from '@instar/signer'
import type { SignAndPublishOptions } from '../authoring/sign-and-publish.js'
import { addAdmissionOptions, changeAdmission } from '../authoring/change-admission.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { resolvePeer, shortPeer } from '../output/peer-name.js'

export function addGone(program: Command): void {
  const command = program
    .command('gone')
    .argument('<peers...>', 'full peer ids, or the short ids that instar status and instar why show')
    .description(
      'Use this when a machine is lost or switched off for good. The other peers then no longer wait for the lost peer to upgrade, and may stop serving the old version that it ran. The command signs and publishes the next admission document. If the lost peer ever starts again, the other peers automatically stop treating it as gone.'
    )
    .examples('instar gone …vnc6iDEp --keys ./keys')
    .run(async (io, names: readonly string[], options: SignAndPublishOptions) => {
      const status = await withPeer(options, io, async client => client.wholeStatus())
      const peers = [...new Set(names.map(name => resolvePeer(name, status)))]
      for (const { peer, reachable, lastHeardMs } of status.peers)
        if (peers.includes(peer) && reachable)
          io.line(
            `${shortPeer(peer)} sent an announcement ${durationWords(lastHeardMs)} ago. If it is still running, other peers ignore it until it restarts.`
          )
      const exclude = peers.map(peer => lastStartOf(peer, status))
      await changeAdmission(() => ({ exclude }), options, io)
    })
  addAdmissionOptions(command, 'gone.json')
}

/**
 * Builds the admission entry that marks a peer as gone. The entry contains the peer's restart counter (epoch), so it stops applying if the
 * peer starts again.
 *
 * @throws InstarError BadInput if the peer cannot be declared gone
 */
function lastStartOf(peer: string, { peer: self, peers, admission }: PeerStatus): Exclusion {
  if (peer === self) throw new InstarError('BadInput', `${shortPeer(peer)} is the local peer, and it is running.`)
  if (admission.excluded.some(each => each.peer === peer && each.upToEpoch === undefined))
    throw new InstarError('BadInput', `${shortPeer(peer)} is revoked, so no peer waits for it.`)
  const known = peers.find(each => each.peer === peer)
  if (known !== undefined) return { peer, upToEpoch: known.epoch }
  throw new InstarError('BadInput', `${shortPeer(peer)} has never sent an announcement, so no peer waits for it.`)
}
