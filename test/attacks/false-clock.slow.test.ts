// An upgrade does not wait for peers that started later. So strangers must not be able to move the start time of a peer.
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { afterEach, expect, test } from 'vitest'
import { contentAt, startPeer, stopPeers, until } from '../../packages/network/test/peers.js'
import { intSetModule } from '../fixtures/modules.js'

let network: LocalNetwork
afterEach(async () => {
  await stopPeers()
  await network.stop()
})

test('a stranger with a false clock cannot make a peer announce a later start', async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)], policy: 'open' })
  const [peer] = (await network.startPeers(['peer'])) as [LocalPeer]
  const { network: id } = await peer.status()
  await network.upgrade(peer, { modules: [intSetModule(2)], schedule: 'manual' })
  const stranger = await startPeer({ network: id, bootstrap: [peer.addresses[0]!], now: () => Date.now() + 3_600_000 })
  stranger.announcements.announce(contentAt(1, { served: [1, 2] }))
  const doubting = await peer.until('doubts its clock', ({ clock }) => clock.aheadMs !== undefined)
  expect(doubting.clock.disagreeing).toEqual([stranger.id])
  await peer.control.approve(2)
  await until(() => stranger.statements.get(peer.id)?.running.version === 2, 'the peer announces again', 60_000)
  expect(stranger.statements.get(peer.id)?.run?.startedMs).toBeLessThan(Date.now())
})
