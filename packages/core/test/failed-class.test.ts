import { describe, expect, it } from 'vitest'
import { openAdmission, type Admission, type Phase } from '../src/index.js'
import { certificate, claim, hear } from './claims.js'
import { classUpgrade, versions } from './descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation } from './simulation.js'

const store = { ...certificate, class: 'Store' } as Admission

/**
 * Starts a peer of the class `Counter`, and publishes the versions up to `newest`. Each also changes the class `Store`, whose peers announce
 * these phases for version 2.
 */
function withStores(phases: readonly Phase[], admission = store, newest = 2) {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  const [first, ...later] = versions(newest, version => ({
    classes: [
      classUpgrade(version),
      classUpgrade(version, { newClass: 'Store', ...(version > 1 && { oldClass: 'Store' }) })
    ]
  }))
  peer.boot()
  simulation.publish(first!.descriptor)
  simulation.run(() => peer.isSettledAt(1))
  for (const { descriptor } of later) simulation.publish(descriptor)
  simulation.run(() => peer.state.log.length === newest)
  const announce = (i: number, phase: Phase, seq = 1): void => {
    const announcement = claim(peer, `store ${i}`, 2, phase, seq)
    const versions = announcement.versions.map(each => ({
      ...each,
      ...(phase === 'introduceFailed' && { isLocal: true as const })
    }))
    hear(peer, { ...announcement, class: 'Store', versions }, admission)
  }
  const wait = (): void => {
    const untilMs = simulation.nowMs + 30_000
    simulation.always(peer, 30_000, () => undefined)
    simulation.run(() => simulation.nowMs >= untilMs)
  }
  for (const [i, phase] of phases.entries()) announce(i, phase)
  wait()
  return { simulation, peer, announce, wait }
}

const twoFailed: readonly Phase[] = ['introduceFailed', 'introduceFailed']

describe('if another class has failed to load a version, although only locally,', () => {
  it('a peer loads the version, but upgrades only once a peer of that class has passed its probation', () => {
    const { peer, announce, wait } = withStores([...twoFailed, 'introduceFailed'])
    expect([phaseOf(peer, 2), peer.state.versions.get(2)?.reason]).toEqual([
      'waiting',
      expect.stringContaining('3 peers of another class')
    ])
    announce(0, 'probation', 2)
    wait()
    expect(peer.state.running).toBe(1)
    announce(0, 'waiting', 3)
    wait()
    expect(peer.state.running).toBe(2)
  })

  it('a peer does not wait for a healthy peer of that class to upgrade first, because that peer may be waiting too', () => {
    const { peer, wait } = withStores(twoFailed)
    hear(peer, { ...claim(peer, 'healthy store', 2, 'waiting'), class: 'Store', served: [1, 1] }, store)
    wait()
    expect(peer.state.running).toBe(2)
  })

  it('a signed resume does not let a peer go on, because the failed peers try again', () => {
    const { peer, wait } = withStores(twoFailed)
    peer.trust({ fact: 'resume', version: 2, order: '2026-02-01T00:00:00.000Z' })
    wait()
    expect(peer.state.running).toBe(1)
  })

  it('the operator can let a peer go on', () => {
    const { peer, wait } = withStores(twoFailed)
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    wait()
    expect(peer.state.running).toBe(2)
  })

  it('a peer waits again before the next version, which that class cannot load either', () => {
    const { simulation, peer, wait } = withStores(twoFailed, store, 3)
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => peer.isCommittedAt(2))
    wait()
    expect([peer.state.running, peer.state.versions.get(3)?.reason]).toEqual([
      2,
      expect.stringContaining('cannot load version 3')
    ])
  })

  it('a peer does not wait before the next version if the failed peers have been switched off', () => {
    const { simulation, peer } = withStores(twoFailed, store, 3)
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => peer.state.running === 3, 3_600_000)
    expect(peer.state.running).toBe(3)
  })

  it.each<[string, readonly Phase[], Admission]>([
    ['only one peer has failed', ['introduceFailed'], store],
    ['a third peer has loaded the version', [...twoFailed, 'waiting'], store],
    ['the failed peers are not trusted', twoFailed, openAdmission]
  ])('a peer does not wait if %s', (_, phases, admission) => {
    expect(withStores(phases, admission).peer.state.running).toBe(2)
  })
})
