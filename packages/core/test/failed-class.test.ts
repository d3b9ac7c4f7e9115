import { describe, expect, it } from 'vitest'
import { openAdmission, type Admission, type Phase } from '../src/index.js'
import { certificate, claim, hear } from './claims.js'
import { classUpgrade, versions } from './descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation } from './simulation.js'

const store = { ...certificate, class: 'Store' } as Admission

/** Starts a peer of the class `Counter`. Version 2 also changes the class `Store`, whose peers announce these phases. */
function withStores(phases: readonly Phase[], admission = store) {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  const [first, second] = versions(2, version => ({
    classes: [
      classUpgrade(version),
      classUpgrade(version, { newClass: 'Store', ...(version > 1 && { oldClass: 'Store' }) })
    ]
  }))
  peer.boot()
  simulation.publish(first!.descriptor)
  simulation.run(() => peer.isSettledAt(1))
  simulation.publish(second!.descriptor)
  simulation.run(() => peer.state.log.length === 2)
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
  return { peer, announce, wait }
}

const twoFailed: readonly Phase[] = ['introduceFailed', 'introduceFailed']

describe('if another class has failed to load a version, although only locally,', () => {
  it('a peer loads the version, but upgrades only once a peer of that class has loaded it', () => {
    const { peer, announce, wait } = withStores(twoFailed)
    expect([phaseOf(peer, 2), peer.state.versions.get(2)?.reason]).toEqual([
      'waiting',
      expect.stringContaining('2 peers of another class')
    ])
    announce(0, 'probation', 2)
    wait()
    expect(peer.state.running).toBe(2)
  })

  it('the operator can let a peer go on', () => {
    const { peer, wait } = withStores(twoFailed)
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    wait()
    expect(peer.state.running).toBe(2)
  })

  it.each<[string, readonly Phase[], Admission]>([
    ['only one peer has failed', ['introduceFailed'], store],
    ['a third peer has loaded the version', [...twoFailed, 'waiting'], store],
    ['the failed peers are not trusted', twoFailed, openAdmission]
  ])('a peer does not wait if %s', (_, phases, admission) => {
    expect(withStores(phases, admission).peer.state.running).toBe(2)
  })
})
