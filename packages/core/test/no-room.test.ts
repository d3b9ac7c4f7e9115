import { describe, expect, it } from 'vitest'
import { createFailureReason, type HostPlan } from '@instar/formats'
import { createVersionLog } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation } from './simulation.js'

const cause = 'No process could be started for the host of Counter 1: spawn EMFILE'

/**
 * Creates a peer on a machine that sometimes cannot start another process. `isShort` selects the hosts that cannot start, and `times` is
 * the number of failed attempts.
 */
function shortOfRoom(isShort: (plan: HostPlan) => boolean, times: number, restored: boolean) {
  let left = times
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    faults: {
      switch: plan => (isShort(plan) && left-- > 0 ? { cause, stage: 'spawned', restored, transient: true } : undefined)
    }
  })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { descriptor } of createVersionLog(2)) simulation.publish(descriptor)
  return { simulation, peer, left: () => left }
}

describe('a machine that cannot start another process', () => {
  it('delays an introduction with backoff, gives the reason, and does not fail the version (§1)', () => {
    const { simulation, peer, left } = shortOfRoom(plan => plan.future.length > 0, 5, true)
    simulation.run(() => left() <= 0)
    simulation.run(() => peer.state.host.switching === undefined)
    expect(phaseOf(peer, 2)).toBe('introducing')
    expect(peer.reasonOf(2)).toContain(cause)
    expect(peer.state.host.retryMonoMs - simulation.nowMs).toBeGreaterThan(500)
    expect(peer.served()).toEqual([1, 1])
    simulation.run(() => peer.isSettledAt(2))
    expect(peer.disk.journal.some(entry => entry.type === 'phase' && entry.phase === 'introduceFailed')).toBe(false)
  })

  it('delays the restart of a host, and keeps introduced versions', () => {
    const { simulation, peer, left } = shortOfRoom(plan => plan.object.version === 1 && isRestart, 4, false)
    let isRestart = false
    peer.input({ fact: 'operator', word: 'hold' })
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    isRestart = true
    peer.input({
      fact: 'hostExited',
      plan: peer.state.host.plan!.plan,
      cause: createFailureReason('hostEnded', 'exit code 1')
    })
    simulation.run(() => left() <= 0 && peer.state.host.status === 'up')
    expect(peer.served()).toEqual([1, 2])
  })

  it('delays an upgrade, and does not fail the version', () => {
    const { simulation, peer, left } = shortOfRoom(plan => plan.object.version === 2, 9, true)
    simulation.run(() => left() <= 0)
    simulation.run(() => peer.isSettledAt(2))
    expect(peer.disk.journal.some(entry => entry.type === 'phase' && entry.phase === 'failed')).toBe(false)
  })
})
