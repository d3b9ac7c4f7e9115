// Before an upgrade, a peer rehearses the transform on a copy of its real state (R13). These tests check how the result affects the
// upgrade, and whether the result survives a restart.

import { describe, expect, it } from 'vitest'
import type { HostPlan } from '@instar/formats'
import type { CoreEvent } from '../src/index.js'
import { classUpgrade, createVersionLog, twinUpgrade } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

type Fault = { cause: string; transient: boolean; wasKilled?: boolean } | undefined

/** Creates a peer, and publishes versions 1 and 2. `fault` decides whether a rehearsal fails. */
function start(
  fault: () => Fault,
  shape = classUpgrade
): { simulation: Simulation; peer: SimulatedPeer; plans: HostPlan[] } {
  const plans: HostPlan[] = []
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    faults: {
      rehearseState: plan => {
        plans.push(plan)
        return fault()
      }
    }
  })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { descriptor } of createVersionLog(2, version => ({ classes: [shape(version)] })))
    simulation.publish(descriptor)
  return { simulation, peer, plans }
}

const announcedReason = (peer: SimulatedPeer): string | undefined =>
  peer.state.announcedWithOutput?.versions.find(each => each.version === 2)?.reason

describe('an upgrade with a transform', () => {
  it('does not start if its rehearsal fails: the old version keeps running, and the peer announces the reason', () => {
    let fault: Fault = { cause: 'it stumbles over 13', transient: false }
    const { simulation, peer, plans } = start(() => fault)
    simulation.run(() => phaseOf(peer, 2) === 'failed')
    expect(peer.state).toMatchObject({ running: 1, host: { status: 'up' } })
    expect(announcedReason(peer)).toBe('its rehearsal on a copy of the state failed: it stumbles over 13')
    fault = undefined
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => peer.isSettledAt(2))
    expect(plans).toHaveLength(2)
  })

  it('waits if the rehearsal cannot run, announces the reason, and tries again', () => {
    let left = 3
    const { simulation, peer, plans } = start(() =>
      left-- > 0 ? { cause: 'the disk is full', transient: true } : undefined
    )
    simulation.run(() => announcedReason(peer)?.includes('could not be tried yet: the disk is full') === true)
    expect(phaseOf(peer, 2)).toBe('waiting')
    simulation.run(() => peer.isSettledAt(2))
    expect(plans).toHaveLength(4)
  })

  it.each([
    [4, 'committed'],
    [5, 'failed']
  ])('is rehearsed again if its process is killed, and after %i kills it has %s', (kills, phase) => {
    const killed = { cause: 'SIGKILL', transient: false, wasKilled: true }
    const { simulation, peer, plans } = start(() => (plans.length <= kills ? killed : undefined))
    simulation.run(() => phaseOf(peer, 2) === phase)
    expect(plans).toHaveLength(5)
  })

  it('is rehearsed once: the result and the expected pause survive a restart', () => {
    const { simulation, peer, plans } = start(() => undefined)
    peer.input({ fact: 'operator', word: 'hold' })
    simulation.run(() => announcedReason(peer)?.includes('calls will wait about 40 ms') === true)
    peer.kill()
    peer.boot()
    simulation.run(() => announcedReason(peer)?.includes('calls will wait about 40 ms') === true)
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.isSettledAt(2))
    expect(plans).toHaveLength(1)
  })

  it('cancels its rehearsal when it is halted (P1)', () => {
    const { simulation, peer } = start(() => undefined)
    simulation.run(() => peer.state.versions.get(2)?.rehearsal.effect !== undefined)
    peer.input({ fact: 'halt', version: 2, unload: false, reason: 'it loses orders' })
    expect(peer.state.versions.get(2)?.rehearsal.effect).toBe(undefined)
    expect(peer.state.running).toBe(1)
  })
})

it('a twin is rehearsed on a copy, so that its data is counted', () => {
  const { simulation, peer, plans } = start(() => undefined, twinUpgrade)
  simulation.run(() => peer.isSettledAt(2))
  expect(plans.map(each => each.object.version)).toEqual([2])
})

describe('an upgrade with a reverse transform', () => {
  const byCode = (version: number) =>
    classUpgrade(version, version === 1 ? {} : { transform: 'none', back: 'transform' })

  it('is rehearsed in both directions, even if the forward upgrade transforms nothing', () => {
    const tried: Array<readonly [HostPlan, HostPlan | undefined]> = []
    const faults = { rehearseState: (plan: HostPlan, back?: HostPlan) => void tried.push([plan, back]) }
    const simulation = new Simulation({ peers: 1, seed: 1, faults })
    const peer = simulation.peers[0]!
    peer.boot()
    const log = createVersionLog(2, version => ({ classes: [byCode(version)] }))
    for (const { descriptor } of log) simulation.publish(descriptor)
    simulation.run(() => peer.isSettledAt(2))
    expect(tried).toHaveLength(1)
    const [plan, back] = tried[0]!
    expect(plan.object.version).toBe(2)
    expect(back).toMatchObject({
      object: { version: 1, bundle: log[0]?.descriptor.classes[0]?.bundle },
      rollBack: 'transform',
      steps: [],
      reverse: [{ from: 2, to: 1, bundle: log[1]?.descriptor.classes[0]?.bundle }]
    })
  })

  it('does not start if the rollback fails in the rehearsal', () => {
    const fault = { cause: 'this peer could not roll back to version 1', transient: false }
    const { simulation, peer } = start(() => fault, byCode)
    simulation.run(() => phaseOf(peer, 2) === 'failed')
    expect(announcedReason(peer)).toContain('could not roll back to version 1')
  })
})

describe('a predicted pause of 40 ms, where callers can wait for 30 ms,', () => {
  function publish(pauseMs: number) {
    const simulation = new Simulation({ peers: 1, seed: 1, config: () => ({ holdMs: 30 }) })
    const peer = simulation.peers[0]!
    peer.boot()
    for (const { descriptor } of createVersionLog(2, version => ({
      classes: [classUpgrade(version, { needs: { pauseMs } })]
    })))
      simulation.publish(descriptor)
    simulation.run(() => peer.isSettledAt(2) || announcedReason(peer)?.includes('that callers can wait') === true)
    return { simulation, peer }
  }

  it.each<CoreEvent>([
    { fact: 'operator', word: 'approve', version: 2 },
    {
      fact: 'policy',
      set: { windows: [{ days: ['thu'], from: '00:05', to: '00:40', zone: 'UTC' }] },
      unset: []
    }
  ])('waits for an approval or a maintenance window ($fact)', fact => {
    const { simulation, peer } = publish(39)
    expect(phaseOf(peer, 2)).toBe('waiting')
    peer.input(fact)
    simulation.run(() => peer.isSettledAt(2))
  })

  it('does not wait if the author has allowed it', () => {
    expect(publish(40).peer.state.running).toBe(2)
  })
})
