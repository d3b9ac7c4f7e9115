// The set-up and the steps that the tests of rollback modes share.

import type { LocalPeer } from '@instar/cli/testing'
import { createClassLedgerCallers } from '../fixtures/ledger/callers.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

export const isVersionInPhase =
  (version: number, phase: string) => (status: Awaited<ReturnType<LocalPeer['status']>>) =>
    status.versions.some(each => each.version === version && each.phase === phase)

/** Publishes a patch of the ledger and starts its trial, while five clients write continuously. */
export async function patchUnderLoad(first: string, patch: string) {
  await createNetwork({ classes: [fixtureModule(first)] })
  const peer = network.addPeer('peer')
  await peer.start()
  const known = createClassLedgerCallers(true)
  const clients = await Promise.all(Array.from({ length: 5 }, () => network.client()))
  const writing = known.start(peer, clients.length, clients)
  const stop = (): Promise<void> => writing.stop()
  try {
    await network.upgrade(peer, {
      modules: [fixtureModule(patch)],
      schedule: 'manual',
      retireAfter: '1h',
      health: 'min-calls:20',
      stable: '1h'
    })
    await peer.until('waits for its operator', isVersionInPhase(2, 'waiting'))
    await peer.control.approve(2)
    await peer.until('is on trial', isVersionInPhase(2, 'trial'))
  } catch (thrown) {
    await stop()
    throw thrown
  }
  return { peer, known, stop }
}

export const reasonOf = ({ versions }: Awaited<ReturnType<LocalPeer['status']>>): string =>
  versions.find(each => each.version === 2)?.reason ?? ''
