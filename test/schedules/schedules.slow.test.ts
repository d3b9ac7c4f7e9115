import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { afterAll, expect, test } from 'vitest'
import { intSetModule, twinModule } from '../fixtures/modules.js'

let network: LocalNetwork | undefined
afterAll(() => network?.stop())

const phaseOf = (peer: LocalPeer, phase: string) =>
  peer.until(`is ${phase}`, ({ versions }) => versions.some(each => each.version === 2 && each.phase === phase))

test('a canary follows the labels of the peers, and pauses when its second stage fails', async () => {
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

  await network.upgrade(last!, { modules: [twinModule], schedule: 'canary:ring=early,ring=second:soak=5s' })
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
    reason: expect.stringContaining('canary: the roll-out is paused, because the version failed at') as unknown
  })
  expect((await last!.status()).running.version).toBe(1)
})
