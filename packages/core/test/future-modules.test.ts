import { expect, it } from 'vitest'
import type { ClassUpgrade } from '../src/index.js'
import { repair, twinUpgrade } from './descriptors.js'
import { onePeer, phaseOf } from './one-peer.js'

// A peer may load a future simulation object only on the state for which its author has written it.

const sameContract = { compatible: true, future: undefined, past: undefined, back: 'copy' } as const

it.each([
  ['a patch', 'none', [1, 3]],
  ['a transform that keeps the contract', 'whole', [1, 2]]
] as const)('a twin behind %s (%s) is served before the upgrade: %j', (_, transform, served) => {
  const over = (version: number): Partial<ClassUpgrade> =>
    version === 2 ? { ...sameContract, transform } : twinUpgrade(version)
  const [simulation, peer] = onePeer(3, over, true)
  simulation.run(() => ['introduced', 'waiting'].includes(phaseOf(peer, 3) ?? ''))
  expect(peer.served()).toEqual(served)
  peer.input({ fact: 'operator', word: 'resume' })
  simulation.run(() => peer.isCommittedAt(3))
})

it('a rollback makes the peer introduce a loaded repair again, with the module for the older version', () => {
  const [simulation, peer] = onePeer(2, () => ({ back: 'copy', stableMs: 3_600_000 }))
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  peer.input({ fact: 'operator', word: 'hold' })
  const fix = repair(peer.state.log, 1)
  simulation.publish(fix)
  simulation.run(() => phaseOf(peer, 3) === 'waiting')
  peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
  simulation.run(() => peer.state.running === 1 && phaseOf(peer, 3) === 'probation')
  expect(peer.state.host.plan?.future).toMatchObject([{ bundle: fix.classes.find(({ from }) => from === 1)?.bundle }])
  peer.input({ fact: 'operator', word: 'resume' })
  simulation.run(() => peer.isCommittedAt(3))
})
