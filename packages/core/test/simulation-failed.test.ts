import { describe, expect, it } from 'vitest'
import { createFailureReason } from '@instar/formats'
import { buildRoutingTable } from '../src/index.js'
import { phaseOf, simulateOnePeer } from './one-peer.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const cause = 'the future simulation object of Counter failed in $add: it threw'

const planOf = (peer: SimulatedPeer): number => peer.state.host.plan!.plan
const futures = (peer: SimulatedPeer): number[] => peer.state.host.plan?.future.map(each => each.revision) ?? []
const pasts = (peer: SimulatedPeer): number[] => peer.state.host.plan!.past.map(each => each.revision)

describe('a simulation object that fails', () => {
  it('twice before the upgrade cancels the introduction of its version and later ones, and the peer announces this (P2)', () => {
    const [simulation, peer] = simulateOnePeer(3, undefined, true)
    simulation.run(() => futures(peer).length === 2 && phaseOf(peer, 3) === 'introduced')
    // The host may report one failure twice. After the first failure, the peer loads the simulation object again.
    for (let times = 0; times < 2; times++)
      peer.input({
        fact: 'simulationFailed',
        plan: planOf(peer),
        revision: 2,
        cause: createFailureReason('simulation', cause)
      })
    expect(peer.served()).toEqual([1, 1])
    simulation.run(() => peer.served()?.[1] === 3)
    peer.input({
      fact: 'simulationFailed',
      plan: planOf(peer),
      revision: 2,
      cause: createFailureReason('simulation', cause)
    })
    expect(phaseOf(peer, 2)).toBe('introduceFailed')
    simulation.run(() => peer.state.host.switching === undefined)
    expect(futures(peer)).toEqual([])
    expect(peer.served()).toEqual([1, 1])
    expect(peer.announced?.versions.find(each => each.version === 2)).toMatchObject({
      phase: 'introduceFailed',
      reason: 'it crashed 2 times'
    })
    // When the operator resumes the version, the peer rebuilds the simulation object's state from scratch.
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => peer.served()?.[1] === 3)
  })

  it('because of a disk error does not fail its version, but is rebuilt with backoff (§1, P2)', () => {
    const twin = { future: 'twin', past: 'twin', transform: 'mapping', back: 'exact' } as const
    const [simulation, peer] = simulateOnePeer(2, version => (version === 1 ? {} : twin), true)
    const cause = 'Counter 2 cannot be introduced now: IO error: Input/output error'
    const pauses: number[] = []
    for (let times = 1; times <= 4; times++) {
      simulation.run(() => peer.state.host.building.size > 0)
      expect(phaseOf(peer, 2)).toBe('introducing')
      peer.input({
        fact: 'simulationFailed',
        plan: planOf(peer),
        revision: 2,
        cause: createFailureReason('simulation', cause),
        transient: true
      })
      expect([peer.state.versions.get(2)?.phase, peer.reasonOf(2)]).toEqual([
        'rehearsing',
        `an attempt failed: ${cause}`
      ])
      expect(peer.state.host.switching).toBeUndefined()
      expect(peer.served()).toEqual([1, 1])
      const since = simulation.nowMs
      simulation.run(() => phaseOf(peer, 2) === 'introducing')
      pauses.push(simulation.nowMs - since)
    }
    expect(pauses.map(each => Math.round(each / 50))).toEqual([1, 2, 4, 8])
    simulation.run(() => peer.served()?.[1] === 2)
    expect(peer.disk.journal.some(entry => entry.type === 'phase' && entry.phase === 'introduceFailed')).toBe(false)
    expect(peer.state.versions.get(2)?.attempt).toBe(0)
  })

  it('because of a full disk waits until the machine has enough space for its state', () => {
    let freeDiskBytes = 1e12
    const simulation = new Simulation({
      peers: 1,
      seed: 1,
      faults: { machine: () => ({ freeDiskBytes, stateBytes: 1e6 }) }
    })
    const peer = simulation.peers[0]!
    peer.boot()
    const twin = { future: 'twin', past: 'twin', transform: 'mapping', back: 'exact' } as const
    for (const { descriptor } of createVersionLog(2, v => ({ classes: [classUpgrade(v, v === 1 ? {} : twin)] })))
      simulation.publish(descriptor)
    simulation.run(() => peer.state.host.building.size > 0)
    freeDiskBytes = 1000
    peer.input({
      fact: 'simulationFailed',
      plan: planOf(peer),
      revision: 2,
      cause: createFailureReason('simulation', cause),
      transient: true
    })
    const until = simulation.nowMs + 30_000
    simulation.run(() => simulation.nowMs > until)
    expect(peer.state.versions.get(2)?.phase).toBe('rehearsing')
    expect(peer.reasonOf(2)).toContain('free')
    // The host process that ran out of disk space is replaced by one without the new simulation object.
    peer.input({ fact: 'hostSpent', plan: planOf(peer) })
    simulation.run(() => peer.state.host.switching === undefined)
    expect(futures(peer)).toEqual([])
    freeDiskBytes = 1e12
    simulation.run(() => peer.isSettledAt(2))
  })

  it('is ignored if its host was already replaced, or if the failure was already reported', () => {
    const [simulation, peer] = simulateOnePeer(2, undefined, true)
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    peer.input({
      fact: 'simulationFailed',
      plan: planOf(peer) - 1,
      revision: 2,
      cause: createFailureReason('simulation', cause)
    })
    expect(phaseOf(peer, 2)).toBe('waiting')
    const plan = planOf(peer)
    peer.input({ fact: 'simulationFailed', plan, revision: 2, cause: createFailureReason('simulation', cause) })
    const entries = peer.disk.journal.length
    peer.input({ fact: 'simulationFailed', plan, revision: 2, cause: createFailureReason('simulation', cause) })
    expect(peer.disk.journal.length).toBe(entries)
  })

  it('after commit retires its version and all older ones, and the cause survives a restart', () => {
    const [simulation, peer] = simulateOnePeer(3, () => ({ retirement: { quietMs: 1_000_000 } }))
    simulation.run(() => phaseOf(peer, 3) === 'committed')
    expect(pasts(peer)).toEqual([2, 1])
    peer.input({
      fact: 'simulationFailed',
      plan: planOf(peer),
      revision: 1,
      cause: createFailureReason('simulation', cause)
    })
    simulation.run(() => peer.state.host.switching === undefined)
    expect(pasts(peer)).toEqual([2])
    peer.input({
      fact: 'simulationFailed',
      plan: planOf(peer),
      revision: 2,
      cause: createFailureReason('simulation', cause)
    })
    simulation.run(() => peer.state.host.switching === undefined)
    expect(pasts(peer)).toEqual([])
    peer.kill()
    peer.boot()
    simulation.run(() => peer.served() !== undefined)
    expect(peer.served()).toEqual([3, 3])
    expect(buildRoutingTable(peer.state).entries).toMatchObject([
      { state: 'retired', cause: 'its simulation object failed' },
      { state: 'retired', cause: 'its simulation object failed' },
      { state: 'served' }
    ])
  })

  it('on trial makes the peer roll back, or is retired if there is no rollback', () => {
    for (const back of ['copy', 'none'] as const) {
      const [simulation, peer] = simulateOnePeer(2, () => ({ back }))
      simulation.run(() => phaseOf(peer, 2) === 'trial')
      peer.input({
        fact: 'simulationFailed',
        plan: planOf(peer),
        revision: 1,
        cause: createFailureReason('simulation', cause)
      })
      simulation.run(() => peer.state.host.switching === undefined)
      expect([phaseOf(peer, 2), peer.state.running]).toEqual(back === 'copy' ? ['rolledBack', 1] : ['trial', 2])
      expect(peer.served()).toEqual(back === 'copy' ? [1, 1] : [2, 2])
    }
  })
})

it('a second failure while the peer rolls back does not retire the old version', () => {
  const [simulation, peer] = simulateOnePeer(2, () => ({ back: 'copy' }))
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  const plan = planOf(peer)
  peer.input({ fact: 'simulationFailed', plan, revision: 1, cause: createFailureReason('simulation', cause) })
  expect(phaseOf(peer, 2)).toBe('rollingBack')
  peer.input({ fact: 'simulationFailed', plan, revision: 1, cause: createFailureReason('simulation', cause) })
  simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
  expect(peer.served()).toEqual([1, 1])
  peer.kill()
  peer.boot()
  simulation.run(() => peer.served() !== undefined)
  expect(peer.served()).toEqual([1, 1])
})

describe('a simulation object that would miss calls', () => {
  it('before the upgrade is loaded later, once it can see all calls', () => {
    const [simulation, peer] = simulateOnePeer(3, version => ({ future: version === 3 ? 'shadowed' : 'direct' }), true)
    simulation.run(() => phaseOf(peer, 3) === 'introduced')
    expect(futures(peer)).toEqual([2])
    expect(peer.served()).toEqual([1, 2])
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.state.running === 2 && peer.served()?.[1] === 3)
    expect(futures(peer)).toEqual([3])
    expect(peer.served()).toEqual([1, 3])
  })

  it('before the upgrade is loaded after the past simulation objects that it conflicts with have retired', () => {
    const [simulation, peer] = simulateOnePeer(3, version => ({
      past: 'shadowed',
      ...(version === 3 ? { future: 'interceptor' } : {}),
      retirement: { quietMs: 50_000 }
    }))
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    peer.input({ fact: 'operator', word: 'hold' })
    simulation.run(() => phaseOf(peer, 2) === 'committed' && phaseOf(peer, 3) === 'waiting')
    expect([pasts(peer), futures(peer)]).toEqual([[1], []])
    simulation.run(() => peer.state.lowest === 2 && futures(peer).length === 1)
    expect([pasts(peer), futures(peer)]).toEqual([[], [3]])
  })

  it('after the upgrade is not loaded, and its version counts as retired', () => {
    const [simulation, peer] = simulateOnePeer(3, version => ({
      past: version === 2 ? 'shadowed' : 'direct',
      retirement: { quietMs: 1_000_000 }
    }))
    simulation.run(() => phaseOf(peer, 3) === 'committed')
    expect(pasts(peer)).toEqual([2])
    expect(peer.served()).toEqual([2, 3])
  })
})
