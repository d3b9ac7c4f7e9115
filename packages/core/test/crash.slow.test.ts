import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { HostPlan } from '@instar/formats'
import { propertyRuns } from '../../../test/property-budget.js'
import type { Effect } from '../src/index.js'
import { createVersionLog } from '../../formats/test/descriptors.js'
import { crashHost } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const rebootMs = 30

/** Kills the peer process once, before or after the first effect that matches. Restarts it a little later. */
function killOnce(
  simulation: Simulation,
  peer: SimulatedPeer,
  when: 'before' | 'after',
  isIt: (effect: Effect) => boolean
): { happened: boolean } {
  const kill = { happened: false }
  peer.killAt = (at, effect) => {
    if (kill.happened || at !== when || !isIt(effect)) return false
    kill.happened = true
    simulation.rebootLater(peer, rebootMs)
    return true
  }
  return kill
}

/** Asserts that the peer has run each version exactly once and in order, despite all crashes (R4, R13). */
function expectInOrder(peer: SimulatedPeer, from: number, to: number): void {
  const runs = peer.disk.journal.flatMap(entry => (entry.type === 'running' ? [entry.version] : []))
  expect(runs).toEqual(Array.from({ length: to - from }, (_, i) => from + 1 + i))
}

describe('a process that crashes', () => {
  const journalled = [
    'joined',
    'introducing',
    'introduced',
    'preparing',
    'draining',
    'transforming',
    'activating',
    'trial',
    'committed',
    'retired'
  ]

  for (const word of journalled) {
    for (const when of ['before', 'after'] as const) {
      it(`${when} the record "${word}" was written completes the upgrade after its restart`, () => {
        const simulation = new Simulation({ peers: 1, seed: 7 })
        const peer = simulation.peers[0]!
        const kill = killOnce(
          simulation,
          peer,
          when,
          effect =>
            effect.effect === 'persist' &&
            effect.entries.some(entry => entry.type === word || (entry.type === 'phase' && entry.phase === word))
        )
        peer.boot()
        for (const { descriptor } of createVersionLog(2)) simulation.publish(descriptor)
        simulation.run(() => peer.isSettledAt(2))
        expect(kill.happened).toBe(true)
        expectInOrder(peer, 1, 2)
        expect(peer.disk.meta?.current).toBe(2)
      })
    }
  }

  /** Runs three peers through three versions. Their processes crash at random moments, and restart. */
  function dieAtRandom(seed: number, oneIn: number): Simulation {
    const simulation = new Simulation({ peers: 3, seed })
    let deaths = 0
    for (const peer of simulation.peers) {
      peer.killAt = () => {
        if (deaths >= 25 || simulation.random(oneIn) !== 0) return false
        deaths++
        simulation.rebootLater(peer, simulation.random(500))
        return true
      }
      peer.boot()
    }
    const log = createVersionLog(3)
    for (const { descriptor } of log) simulation.publish(descriptor)
    // Wait until every peer serves, because a peer that has just restarted must first start its host process.
    simulation.run(() => simulation.peers.every(peer => peer.isSettledAt(3) && peer.served() !== undefined), 3_600_000)
    for (const peer of simulation.peers) {
      expect(peer.disk.meta?.current).toBe(3)
      expect(peer.served()).toEqual([3, 3])
    }
    return simulation
  }
  const seeds = fc.integer({ min: 1, max: 1_000_000 })
  const rates = fc.integer({ min: 2, max: 40 })

  it('restarts and serves, even if the other peers are already done', () => {
    dieAtRandom(111885, 39)
  })

  it('repeatedly, at any step and at any of three peers, still reaches the newest version', async () => {
    await fc.assert(
      fc.property(seeds, rates, (seed, oneIn) => {
        for (const peer of dieAtRandom(seed, oneIn).peers) {
          const joined = peer.disk.journal.find(entry => entry.type === 'joined')
          expectInOrder(peer, joined?.type === 'joined' ? joined.version : 0, 3)
        }
      }),
      { numRuns: propertyRuns(40, 2000) }
    )
  })

  it('reports damage if its journal lacks the records of the upgrade (negative control)', () => {
    const simulation = new Simulation({ peers: 1, seed: 7 })
    const peer = simulation.peers[0]!
    killOnce(
      simulation,
      peer,
      'after',
      effect => effect.effect === 'persist' && effect.entries.some(entry => entry.type === 'running')
    )
    peer.boot()
    for (const { descriptor } of createVersionLog(2)) simulation.publish(descriptor)
    simulation.run(() => !peer.isUp)
    peer.disk.journal = peer.disk.journal.filter(
      entry => entry.type !== 'running' && !(entry.type === 'phase' && entry.version === 2)
    )
    simulation.run(() => peer.isUp)
    expect(peer.state.damage).toContain('they do not belong together')
  })
})

describe('a faulty version', () => {
  const isUpgradeTo = (plan: HostPlan, version: number): boolean =>
    plan.object.version === version && plan.steps.length > 0

  it('is not introduced if its module throws in the rehearsal, and the old version keeps serving', () => {
    const simulation = new Simulation({
      peers: 1,
      seed: 1,
      faults: { rehearse: version => (version === 2 ? 'it throws' : undefined) }
    })
    const peer = simulation.peers[0]!
    peer.boot()
    for (const { descriptor } of createVersionLog(2)) simulation.publish(descriptor)
    simulation.run(() => peer.state.versions.get(2)?.phase === 'introduceFailed')
    expect(peer.served()).toEqual([1, 1])
    expect(peer.state.announcedWithOutput?.versions).toMatchObject([
      { version: 2, phase: 'introduceFailed', reason: 'it throws' }
    ])
  })

  it('is retried with backoff if its transform fails, then abandoned until the operator resumes it', () => {
    let broken = true
    const simulation = new Simulation({
      peers: 1,
      seed: 1,
      faults: {
        switch: plan =>
          broken && isUpgradeTo(plan, 2) ? { cause: 'the transform threw', stage: 'transforming' } : undefined
      }
    })
    const peer = simulation.peers[0]!
    peer.boot()
    for (const { descriptor } of createVersionLog(2)) simulation.publish(descriptor)
    simulation.run(() => peer.state.versions.get(2)?.phase === 'failed')
    expect(peer.served()?.[0]).toBe(1)
    expect(peer.state.running).toBe(1)
    expect(peer.disk.meta?.current).toBe(1)
    broken = false
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => peer.isSettledAt(2))
  })

  it('is withdrawn if the host crashes on probation, and the old version keeps serving (P2)', () => {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const peer = simulation.peers[0]!
    peer.boot()
    for (const { descriptor } of createVersionLog(2)) simulation.publish(descriptor)
    simulation.run(() => peer.state.versions.get(2)?.phase === 'probation')
    for (let times = 0; times < 2; times++) crashHost(peer)
    expect(peer.served(), 'at once, before the next host runs').toEqual([1, 1])
    simulation.run(() => peer.state.host.status === 'up')
    expect(peer.state.versions.get(2)?.phase).toBe('introduceFailed')
    expect(peer.state.host.plan?.future).toEqual([])
    expect(peer.served()).toEqual([1, 1])
  })

  it('remains the running version if the host crashes after the switch was recorded (R13)', () => {
    let deaths = 1
    const simulation = new Simulation({
      peers: 1,
      seed: 1,
      faults: {
        switch: plan =>
          isUpgradeTo(plan, 2) && deaths-- > 0
            ? { cause: 'exit code 9', stage: 'activated', restored: false, moved: true }
            : undefined
      }
    })
    const peer = simulation.peers[0]!
    peer.boot()
    for (const { descriptor } of createVersionLog(2)) simulation.publish(descriptor)
    simulation.run(() => peer.isSettledAt(2))
    expectInOrder(peer, 1, 2)
  })

  it('rolls back when the operator orders it, if its author provided a rollback', () => {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const peer = simulation.peers[0]!
    const log = createVersionLog(2, version =>
      version === 2 ? { classes: [{ ...createVersionLog(2)[1]!.descriptor.classes[0]!, back: 'copy' }] } : {}
    )
    peer.boot()
    for (const { descriptor } of log) simulation.publish(descriptor)
    simulation.run(() => peer.state.versions.get(2)?.phase === 'trial')
    peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
    simulation.run(() => peer.state.versions.get(2)?.phase === 'rolledBack')
    expect(peer.state.running).toBe(1)
    expect(peer.disk.meta?.current).toBe(1)
    expect(peer.announced).toMatchObject({
      running: { version: 1 },
      versions: [{ version: 2, phase: 'rolledBack', reason: 'an operator requested a rollback' }]
    })
  })
})

describe('a peer that is too old for a version', () => {
  it('keeps serving the old version, and announces which release it needs (§16)', () => {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const peer = simulation.peers[0]!
    peer.boot()
    for (const { descriptor } of createVersionLog(2, version => (version === 2 ? { runtime: '>=9.0.0' } : {})))
      simulation.publish(descriptor)
    simulation.run(() => peer.reasonOf(2) !== undefined && peer.served() !== undefined)
    expect(peer.served()).toEqual([1, 1])
    expect(peer.announced?.versions).toMatchObject([
      { version: 2, phase: 'known', reason: expect.stringContaining('needs Instar >=9.0.0') as string }
    ])
  })
})

describe('the health gate', () => {
  it('prevents the introduction of a version that has failed at two other peers (§1)', () => {
    const simulation = new Simulation({ peers: 4, seed: 3 })
    const [a, b, c, d] = simulation.peers as [SimulatedPeer, SimulatedPeer, SimulatedPeer, SimulatedPeer]
    const log = createVersionLog(2)
    for (const peer of simulation.peers) {
      peer.boot()
      peer.learn(log[0]!.descriptor, 1)
    }
    simulation.run(() => simulation.peers.every(peer => peer.served() !== undefined))
    for (const peer of [a, b]) {
      peer.learn(log[1]!.descriptor, 1)
      simulation.run(() => peer.state.versions.get(2)?.phase === 'probation')
      for (let times = 0; times < 2; times++) crashHost(peer)
    }
    simulation.run(
      () =>
        d.state.roster.size === 3 &&
        [...d.state.roster.values()].filter(({ announcement }) => announcement.versions[0]?.phase === 'introduceFailed')
          .length === 2
    )
    for (const peer of [c, d]) peer.learn(log[1]!.descriptor, 1)
    simulation.run(() => [c, d].every(peer => peer.reasonOf(2)?.includes('failed at 2 of') === true))
    expect(d.served()).toEqual([1, 1])
  })
})
