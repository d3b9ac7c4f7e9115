import { expect, it } from 'vitest'
import type { Announcement } from '@instar/formats'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from './claims.js'
import { createVersionLog } from '../../formats/test/descriptors.js'
import { Simulation } from './simulation.js'

const minute = 60_000

// With 10,000 peers and 1 % churn per hour, a peer starts every 36 seconds. A new peer needs several minutes before it serves the new
// version, so there is never a moment at which all peers serve that version.
it('an upgrade begins although peers keep starting', () => {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  const [first, second] = createVersionLog(2)
  simulation.publish(first!.descriptor)
  simulation.run(() => peer.isSettledAt(1))
  simulation.publish(second!.descriptor)
  simulation.run(() => peer.state.log.length === 2)
  for (let i = 0; i < 40; i++)
    receiveAnnouncement(peer, createAnnouncement(peer, `old ${i}`, 2, 'introduced'), certifiedAdmission)
  const readyMs = simulation.nowMs

  for (let i = 0; i < 100; i++) {
    const name = `new ${i}`
    const announce = (afterMs: number, content: () => Partial<Announcement>): void =>
      simulation.always(peer, i * 36_000 + afterMs, () => {
        const run = { id: 'a'.repeat(16), startedMs: simulation.wallMs() - afterMs, chosen: 0, refusesCommands: false }
        receiveAnnouncement(
          peer,
          { ...createAnnouncement(peer, name, 2, 'introducing', 1 + afterMs), run, ...content() },
          certifiedAdmission
        )
      })
    announce(0, () => ({ served: [1, 1] }))
    announce(3 * minute, () => ({ versions: [] }))
  }
  simulation.run(() => peer.state.running === 2, 30 * minute)
  expect(simulation.nowMs - readyMs).toBeLessThan(15 * minute)
})
