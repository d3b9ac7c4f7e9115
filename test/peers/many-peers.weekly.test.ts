import { createLocalNetwork, type LocalNetwork } from '@instar/cli/testing'
import { afterEach, expect, test } from 'vitest'
import { fixtureModule, intSetModule } from '../fixtures/modules.js'

let network: LocalNetwork | undefined
afterEach(() => network?.stop())

const count = 20
const patienceMs = 240_000

// All peers in this test share one IP address, which gossipsub penalises by default. With that penalty, gossipsub would stop choosing
// neighbours above ten peers, and drop all messages above fifteen peers.
test('20 peers behind one address receive all announcements of each other, and a version that one publishes reaches all', async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  // Start four peers at a time, because each start creates two processes, and the machine may have only two cores.
  for (let i = 0; i < count; i += 4) await network.startPeers([i, i + 1, i + 2, i + 3].map(each => `peer-${each + 1}`))
  const { peers } = network
  const ids = peers.map(peer => peer.id).sort()
  const metAll = peers.map(async peer => {
    const { peers: others } = await peer.until(
      `hears ${count - 1} others say what they serve`,
      ({ peers }) => peers.length === count - 1 && peers.every(({ served }) => served !== undefined),
      patienceMs
    )
    expect(others.map(other => other.peer).sort()).toEqual(ids.filter(id => id !== peer.id))
  })
  await Promise.all(metAll)

  // Publish a class that no peer runs. The peers then only change their version number, and need not start forty new processes.
  await network.upgrade(peers[7]!, { modules: [fixtureModule('counter')] })
  const arrived = peers.map(peer =>
    peer.until(
      `has version 2, and hears ${count - 1} others say that they have committed it`,
      ({ running, peers }) => running.version === 2 && peers.every(({ floor }) => floor === 2),
      patienceMs
    )
  )
  for (const { served, peers: others } of await Promise.all(arrived)) {
    expect(served).toEqual([1, 2])
    expect(others.map(other => [other.running, other.reachable])).toEqual(others.map(() => [2, true]))
  }
}, 600_000)
