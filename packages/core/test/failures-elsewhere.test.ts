import { expect, it } from 'vitest'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { crashHost, phaseOf } from './one-peer.js'
import { Simulation } from './simulation.js'

it('a version that failed at two peers is stopped at the others, and one that failed at a single peer is not (§1)', () => {
  const simulation = new Simulation({ peers: 4, seed: 1 })
  const [first, second, ...others] = simulation.peers
  for (const peer of simulation.peers) {
    peer.boot()
    peer.input({ fact: 'operator', word: 'hold' })
  }
  const log = createVersionLog(2, version => ({ classes: [classUpgrade(version)] }))
  for (const { descriptor } of log) simulation.publish(descriptor)
  simulation.run(() => simulation.peers.every(peer => phaseOf(peer, 2) === 'waiting'))
  const fail = (peer = first!): void => {
    for (let times = 0; times < 2; times++) crashHost(peer, 2)
  }
  const hears = (peer = first, of = first): boolean =>
    peer?.state.roster.get(of?.id ?? '')?.announcement.versions[0]?.phase === 'introduceFailed'
  fail()
  simulation.run(() => hears(others[0]))
  others[0]?.input({ fact: 'operator', word: 'resume' })
  simulation.run(() => phaseOf(others[0]!, 2) === 'committed')
  fail(second)
  simulation.run(() => hears(others[1], second))
  others[1]?.input({ fact: 'operator', word: 'resume' })
  simulation.run(() => others[1]?.reasonOf(2)?.includes('failed at 2 of') === true)
  expect(others[1]?.state.running).toBe(1)
})
