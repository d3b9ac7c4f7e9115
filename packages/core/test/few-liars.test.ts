import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { versionPhases, type Announcement, type Phase } from '@instar/formats'
import { propertyRuns } from '../../../test/property-budget.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from './claims.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const minute = 60_000

// Generates a false announcement of an admitted peer. An upgrade stops only if 5 % of the admitted peers report failures, so 4 dishonest
// peers of 100 cannot stop it.
const lie = fc.record({
  phase: fc.oneof(fc.constantFrom(...versionPhases), fc.constantFrom<Phase>('failed', 'introducing', 'known')),
  class: fc.constantFrom('Counter1', 'Counter2', 'Nonsense'),
  running: fc.constantFrom(1, 2, 9),
  floor: fc.constantFrom(1, 2, 9),
  served: fc.constantFrom<[number, number]>([1, 1], [2, 2], [1, 9])
})

it('an honest peer upgrades, whatever 4 of 100 admitted peers announce', async () => {
  await fc.assert(
    fc.property(fc.tuple(lie, lie, lie, lie), lies => {
      const simulation = new Simulation({ peers: 1, seed: 1 })
      const peer = simulation.peers[0]!
      peer.boot()
      const careful = { probationMs: 5000, stableMs: 5000 }
      const [first, second] = createVersionLog(2, version => ({ classes: [classUpgrade(version, careful)] }))
      simulation.publish(first!.descriptor)
      simulation.run(() => peer.isSettledAt(1))
      for (let i = 0; i < 99; i++)
        receiveAnnouncement(
          peer,
          { ...createAnnouncement(peer, `member ${i}`, 2, 'introduced'), versions: [] },
          certifiedAdmission
        )
      simulation.publish(second!.descriptor)
      simulation.run(() => peer.state.log.length === 2)
      for (let i = 4; i < 99; i++)
        receiveAnnouncement(peer, createAnnouncement(peer, `member ${i}`, 2, 'introduced', 2), certifiedAdmission)
      for (let seq = 2; seq < 10; seq++)
        for (const [i, each] of lies.entries())
          simulation.always(peer, (seq - 2) * 5 * minute, () =>
            receiveAnnouncement(peer, lieOf(peer, i, seq, each), certifiedAdmission)
          )
      simulation.run(() => peer.isCommittedAt(2), 30 * minute)
      expect(peer.state.running).toBe(2)
    }),
    { numRuns: propertyRuns(50) }
  )
})

type Lie = typeof lie extends fc.Arbitrary<infer T> ? T : never

function lieOf(peer: SimulatedPeer, liar: number, seq: number, { phase, running, ...announced }: Lie): Announcement {
  const honest = createAnnouncement(peer, `member ${liar}`, 2, phase, seq)
  const chainId = peer.state.log[running - 1]?.chainId.slice(0, 16) ?? 'a'.repeat(16)
  return { ...honest, ...announced, running: { version: running, chainId } }
}
