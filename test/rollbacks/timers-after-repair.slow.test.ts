import { buildRoutingTable } from '../../packages/core/src/index.js'
import { expect, it } from 'vitest'
import { repairDescriptor } from '../../packages/formats/test/descriptors.js'
import { phaseOf, simulateOnePeer } from '../../packages/core/test/one-peer.js'
import { findTimerRoute } from '../../packages/gateway/src/timer-runner.js'

const patch = { compatible: true, future: undefined, past: undefined, transform: 'none' } as const

it.each([
  ['keeps', patch, 3],
  ['extends', { ...patch, compatible: false, adds: 'a field', future: 'direct', past: 'direct' } as const, 3],
  ['changes', {}, undefined]
])(
  'the timers of an undone version run at a repair that accepts their calls (%s the contract)',
  (_, fields, version) => {
    const [simulation, peer] = simulateOnePeer(2, () => ({ back: 'copy', stableMs: 3_600_000 }))
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    simulation.publish(repairDescriptor(peer.state.log, 1, from => (from === 2 ? fields : {})))
    simulation.run(() => peer.isCommittedAt(3))
    expect(findTimerRoute({ state: peer.state, routes: () => buildRoutingTable(peer.state) }, 2)?.version).toBe(version)
  }
)
