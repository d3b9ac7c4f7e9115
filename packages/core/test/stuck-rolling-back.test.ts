import { describe, expect, it } from 'vitest'
import { classUpgrade, createVersionLog, descriptor, repairDescriptor } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const cause = 'its reverse transform threw'
const log = createVersionLog(2, version => ({ classes: [classUpgrade(version, version > 1 ? { back: 'copy' } : {})] }))

/** Creates a peer whose operator requests a rollback from version 2. The first `failures` rollback attempts fail. */
function rollingBack(failures: number): [Simulation, SimulatedPeer] {
  let failed = 0
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    faults: {
      switch: ({ rollBack }) =>
        rollBack === undefined || failed++ >= failures ? undefined : { cause, stage: 'transforming', restored: true }
    }
  })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { descriptor } of log) simulation.publish(descriptor)
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
  if (failures > 0) simulation.run(() => peer.reasonOf(2)?.includes(cause) === true)
  return [simulation, peer]
}

describe('a rollback that fails', () => {
  it('is announced, and tried again while the version keeps serving', () => {
    const [simulation, peer] = rollingBack(3)
    expect([phaseOf(peer, 2), peer.state.host.status, peer.served()]).toEqual(['rollingBack', 'up', [1, 2]])
    expect(peer.state.announcedWithOutput?.versions[0]).toMatchObject({
      phase: 'rollingBack',
      reason: `an operator requested a rollback; the rollback failed: ${cause}; it is retried`
    })
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    expect([peer.state.running, peer.served()]).toEqual([1, [1, 1]])
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => peer.isSettledAt(2))
  })

  it('keeps the version available to callers, even after a restart', () => {
    const [simulation, peer] = rollingBack(Infinity)
    peer.kill()
    peer.boot()
    simulation.run(() => peer.state.host.status === 'up')
    expect([phaseOf(peer, 2), peer.served()]).toEqual(['rollingBack', [1, 2]])
    expect(peer.state.host.plan?.rollback).toEqual({ by: 'copy', to: 1 })
  })

  it('on every attempt does not block a superseding version, even after a restart', () => {
    const [simulation, peer] = rollingBack(Infinity)
    simulation.publish(repairDescriptor(log, 1))
    simulation.run(() => phaseOf(peer, 3) !== undefined)
    peer.kill()
    peer.boot()
    simulation.run(() => peer.isSettledAt(3))
    expect(peer.disk.journal.flatMap(each => (each.type === 'running' ? [each.version] : []))).toEqual([2, 3])
  })

  it('stops a later version that does not supersede the failed one', () => {
    const [simulation, peer] = rollingBack(5)
    simulation.publish(descriptor(log, { classes: [classUpgrade(3)] }))
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    expect(peer.disk.journal.flatMap(each => (each.type === 'running' ? [each.version] : []))).toEqual([2, 1])
  })

  it('does not make other classes wait for a later version that leaves this class unchanged', () => {
    const [simulation, peer] = rollingBack(Infinity)
    simulation.publish(descriptor(log, { classes: [classUpgrade(1, { newClass: 'Other' })] }))
    // Other peers do not wait for a peer that announces this phase without serving the version.
    simulation.run(() => ['introduced', 'waiting'].includes(phaseOf(peer, 3) ?? ''))
    expect([phaseOf(peer, 2), peer.served()]).toEqual(['rollingBack', [1, 2]])
  })

  it('delays a superseding version until it has been tried once', () => {
    const [simulation, peer] = rollingBack(0)
    simulation.publish(repairDescriptor(log, 1))
    simulation.run(() => peer.isSettledAt(3))
    expect(peer.disk.journal.flatMap(each => (each.type === 'running' ? [each.version] : []))).toEqual([2, 1, 3])
  })
})
