import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterEach, expect, test } from 'vitest'
import { intSetModule, twinModule } from '../fixtures/modules.js'

const patience = { timeout: 100_000, interval: 250 }

let network: LocalNetwork | undefined
afterEach(() => network?.stop())

const phaseOf = (peer: LocalPeer, phase: string) =>
  peer.until(`is ${phase}`, ({ versions }) => versions.some(each => each.version === 2 && each.phase === phase))

/** Waits until the waves keep a peer in this phase, because of the other peer. */
async function waitsFor(peer: LocalPeer, phase: string, other: LocalPeer, kind = 'peers'): Promise<void> {
  const look = async () => {
    const version = (await peer.control.why()).versions.find(each => each.version === 2)
    return { phase: version?.phase, ...version?.gates.find(({ gate }) => gate === 'schedule') }
  }
  await expect.poll(look, patience).toMatchObject({ phase, kind, waitsFor: [other.id] })
}

test('the labelled canary loads and upgrades first, and the roll-out pauses when its second stage fails', async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  const timing = { lookEveryMs: 500 }
  const [last] = await network.startPeers(['last'], { timing })
  const [early, second] = await Promise.all(
    ['early', 'second'].map(async ring => {
      const peer = network!.addPeer(ring)
      await peer.start({ timing, words: ['--label', `ring=${ring}`] })
      return peer
    })
  )
  await last!.until('knows the others', ({ peerCounts }) => peerCounts.admitted === 2)
  expect((await early!.status()).labels).toEqual({ ring: 'early' })
  expect((await last!.status()).peers.map(({ labels }) => labels['ring']).sort()).toEqual(['early', 'second'])

  // The others must not load the version while the canary is down.
  await second!.until('knows the others', ({ peerCounts }) => peerCounts.admitted === 2)
  await early!.stop()
  await network.upgrade(last!, {
    modules: [twinModule],
    schedule: 'canary:ring=early,ring=second:soak=5s',
    probation: '1s'
  })
  for (const peer of [second!, last!]) await waitsFor(peer, 'rehearsing', early!)
  await early!.start({ timing, words: ['--label', 'ring=early'] })
  await phaseOf(early!, 'trial')
  await phaseOf(last!, 'waiting')
  const [waiting] = (await last!.control.why()).versions
  expect(waiting?.gates.find(({ gate }) => gate === 'schedule')).toMatchObject({ kind: 'peers' })

  await phaseOf(second!, 'trial')
  expect((await early!.status()).floor).toBe(2)
  await second!.control.rollBack(2)
  await last!.until('is paused', ({ versions }) => versions.some(({ reason }) => reason?.includes('paused') === true))
  const [paused] = (await last!.control.why()).versions
  expect(paused?.gates.find(({ gate }) => gate === 'schedule')).toMatchObject({
    kind: 'failures',
    waitsFor: [second!.id],
    reason: expect.stringContaining('the roll-out is paused, because the version failed at') as unknown
  })
  expect((await last!.status()).running.version).toBe(1)
})

test('four held peers that are resumed during the trial of the fifth wait for it, and pause when it fails', async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  const peers = await network.startPeers(['a', 'b', 'c', 'd', 'e'])
  for (const peer of peers) {
    await peer.until('knows the others', ({ peerCounts }) => peerCounts.admitted === 4)
    await peer.control.hold('all')
  }
  await network.upgrade(peers[0]!, { modules: [twinModule], schedule: 'waves', stable: '1h' })
  const rows = async () => (await peers[0]!.control.rollOut()).peers
  await expect
    .poll(async () => (await rows()).filter(each => each.waitsFor === 'its operator'), patience)
    .toHaveLength(5)
  const lastId = (await rows()).find(({ wave }) => wave === 4)?.peer
  const fifth = peers.find(({ id }) => id === lastId)!
  const held = peers.filter(peer => peer !== fifth)
  await fifth.control.resume('all')
  for (const peer of held) {
    await peer.until('has heard of the trial', status => status.peers.some(each => each.running === 2), 150_000)
    await peer.control.resume('all')
  }
  for (const peer of held) await waitsFor(peer, 'waiting', fifth)
  await fifth.control.rollBack(2)
  for (const peer of held) await waitsFor(peer, 'waiting', fifth, 'failures')
})
