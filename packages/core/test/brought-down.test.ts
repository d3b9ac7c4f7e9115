import { describe, expect, it } from 'vitest'
import { createFailureReason, omitUndefined } from '@instar/formats'
import { phaseOf, simulateOnePeer } from './one-peer.js'
import type { Simulation, SimulatedPeer } from './simulation.js'

const twin = { future: 'twin', past: 'twin', transform: 'mapping', back: 'exact' } as const
const cause = 'its event loop was blocked for 10000 ms, so it was killed, while Counter version 2, add ran'

/** Reports a crash of the host process, and waits until a new one runs. @param suspect the contract revision whose code crashed */
function crashHost(simulation: Simulation, peer: SimulatedPeer, suspect: number | undefined): void {
  const plan = peer.state.host.plan!.plan
  peer.input({
    fact: 'hostExited',
    plan,
    cause: createFailureReason('hostEnded', cause),
    ...omitUndefined({ suspect }),
    crash: true
  })
  expect(peer.state.host.status).toBe('down')
  simulation.run(() => peer.state.host.switching === undefined && peer.state.host.status === 'up')
}

describe('code that crashes its host', () => {
  it('is not introduced again after two crashes, if it is a future simulation object (P2)', () => {
    const [simulation, peer] = simulateOnePeer(3, undefined, true)
    simulation.run(() => phaseOf(peer, 3) === 'introduced')
    crashHost(simulation, peer, 2)
    crashHost(simulation, peer, 2)
    expect(phaseOf(peer, 2)).toBe('introduceFailed')
    expect(peer.state.host.plan!.future).toEqual([])
    expect(peer.served()).toEqual([1, 1])
  })

  it.each([undefined, 2])(
    'is not introduced again after two crashes while its twin is built (suspected revision: %s) (P2)',
    suspect => {
      const [simulation, peer] = simulateOnePeer(2, version => (version === 1 ? {} : twin))
      simulation.run(() => peer.state.host.building.size > 0)
      crashHost(simulation, peer, suspect)
      crashHost(simulation, peer, suspect)
      expect(phaseOf(peer, 2)).toBe('introduceFailed')
      expect(peer.served()).toEqual([1, 1])
    }
  )

  it('is left out until the upgrade after two crashes, if it is a future simulation object whose health checks are off', () => {
    const [simulation, peer] = simulateOnePeer(2, () => ({ health: { off: true } }), true)
    simulation.run(() => phaseOf(peer, 2) === 'probation')
    for (let times = 0; times < 2; times++) crashHost(simulation, peer, 2)
    expect(peer.state.host.plan!.future).toEqual([])
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.isCommittedAt(2))
  })

  it('does not stop the build of a twin, if it is the running object', () => {
    const [simulation, peer] = simulateOnePeer(2, version => (version === 1 ? {} : twin))
    simulation.run(() => peer.state.host.building.size > 0)
    crashHost(simulation, peer, 1)
    simulation.run(() => peer.isSettledAt(2))
  })

  it('does not cancel the introduction of other versions, if it is the running object', () => {
    const [simulation, peer] = simulateOnePeer(2, undefined, true)
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    for (let times = 0; times < 3; times++) crashHost(simulation, peer, 1)
    expect(peer.served()).toEqual([1, 2])
  })

  it('ends its trial after two crashes in a row, if it is the running object', () => {
    const [simulation, peer] = simulateOnePeer(2, () => ({ back: 'copy' }))
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    crashHost(simulation, peer, 2)
    expect(phaseOf(peer, 2)).toBe('trial')
    crashHost(simulation, peer, 2)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    expect(peer.state.running).toBe(1)
  })

  it('ends the trial after two crashes, if it is a past simulation object', () => {
    const [simulation, peer] = simulateOnePeer(2, () => ({ back: 'copy' }))
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    for (let times = 0; times < 2; times++) crashHost(simulation, peer, 1)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
  })

  it('is retired after two crashes, if it is a past simulation object after commit', () => {
    const [simulation, peer] = simulateOnePeer(2, () => ({ retirement: { quietMs: 1_000_000 } }))
    simulation.run(() => phaseOf(peer, 2) === 'committed')
    for (const suspect of [2, 2, 1]) crashHost(simulation, peer, suspect)
    expect(peer.served()).toEqual([1, 2])
    crashHost(simulation, peer, 1)
    expect(peer.served()).toEqual([2, 2])
  })
})
