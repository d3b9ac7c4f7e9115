import { omitUndefined } from '@instar/formats'
import { join } from 'node:path'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { fixtureModule } from '../fixtures/modules.js'
import { isServing } from './recover.js'
import { serviceOf } from './services.js'
import { copyExactly } from './template.js'

/** A stopped peer that runs version 1, and a signed upgrade to version 2 that is not published yet. */
export interface PeerWithProposal {
  readonly network: LocalNetwork
  readonly peer: LocalPeer
  readonly proposal: string
  readonly template: string
}

/**
 * Creates a peer and a signed, unpublished upgrade.
 * @param stays whether the trial lasts an hour, which gives the test time to trigger a rollback
 */
export async function createPeerWithProposal(
  module: string,
  { stays, durability }: { readonly stays: boolean; readonly durability?: 'os' | 'disk' }
): Promise<PeerWithProposal> {
  const { first, words, addSnapshots } = serviceOf(module)
  const network = await createLocalNetwork({
    classes: [first],
    ...omitUndefined({ durability })
  })
  const peer = network.addPeer('peer')
  await peer.start({ words, timing: { retryMinMs: 200, retryMaxMs: 1000 } })
  await peer.until('serves', isServing)
  addSnapshots?.(peer)
  const proposal = await network.buildUpgrade(peer, {
    modules: [fixtureModule(module)],
    schedule: 'manual',
    probation: '500ms',
    stable: stays ? '1h' : '500ms',
    retireAfter: '1h'
  })
  await peer.stop()
  const template = join(network.directory, 'template')
  copyExactly(peer.dataDirectory, template)
  return { network, peer, proposal, template }
}
