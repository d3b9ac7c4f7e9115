import { describe, expect, it } from 'vitest'
import type { ClassUpgrade } from '@instar/formats'
import { repairDescriptor, twinUpgrade } from '../../formats/test/descriptors.js'
import { phaseOf, simulateOnePeer } from './one-peer.js'

// A peer may load a simulation object only on the state for which its author has written it.

const sameContract = { compatible: true, future: undefined, past: undefined, back: 'copy' } as const

it.each([
  ['a patch', 'none', [1, 3]],
  ['a transform that keeps the contract', 'whole', [1, 2]]
] as const)('a twin behind %s (%s) is served before the upgrade: %j', (_, transform, served) => {
  const over = (version: number): Partial<ClassUpgrade> =>
    version === 2 ? { ...sameContract, transform } : twinUpgrade(version)
  const [simulation, peer] = simulateOnePeer(3, over, true)
  simulation.run(() => ['introduced', 'waiting'].includes(phaseOf(peer, 3) ?? ''))
  expect(peer.served()).toEqual(served)
  peer.input({ fact: 'operator', word: 'resume' })
  simulation.run(() => peer.isCommittedAt(3))
})

/** Returns a peer that has committed version 2, still serves version 1, and has version 3 on trial. */
function onTrialOf3(second: Partial<ClassUpgrade>, third: Partial<ClassUpgrade>) {
  const retirement = { quietMs: 86_400_000 }
  const overs = [{}, { ...second, retirement }, { ...third, retirement, stableMs: 3_600_000 }]
  const [simulation, peer] = simulateOnePeer(3, version => overs[version - 1] ?? {})
  simulation.run(() => phaseOf(peer, 3) === 'trial')
  return [simulation, peer] as const
}

const twin = { future: 'twin', past: 'twin', transform: 'mapping', back: 'exact' } as const

it.each([
  ['none', 1],
  ['whole', 2],
  ['entries', 2]
] as const)(
  'after a twin and an upgrade with the same contract and the transform %s, version %i is the lowest',
  (transform, low) => {
    const [, peer] = onTrialOf3(twin, { ...sameContract, transform })
    expect(peer.served()).toEqual([low, 3])
  }
)

it.each<[string, Partial<ClassUpgrade>, Partial<ClassUpgrade>, number]>([
  ['a twin that has missed the trial is retired', twin, { back: 'transform' }, 2],
  ['a twin behind a transform is retired', twin, { ...sameContract, back: 'transform' }, 2],
  ['a shadowed one that has missed the trial is retired', { past: 'shadowed' }, { back: 'transform' }, 2],
  ['an interceptor that has missed the trial is retired', { past: 'interceptor' }, twin, 2],
  ['a twin is served again from its copy', twin, { back: 'copy' }, 1],
  ['a twin that was served stays', twin, twin, 1],
  ['a direct one is served again', {}, { past: undefined, back: 'transform' }, 1]
])('past simulation objects after a rollback: %s', (_, second, third, low) => {
  const [simulation, peer] = onTrialOf3(second, third)
  peer.input({ fact: 'operator', word: 'rollBack', version: 3 })
  simulation.run(() => phaseOf(peer, 3) === 'rolledBack')
  expect(peer.state.host.plan?.past).toHaveLength(2 - low)
  peer.kill()
  peer.boot()
  simulation.run(() => peer.state.host.status === 'up')
  expect(peer.served()).toEqual([low, 2])
})

it('a rollback makes the peer introduce a loaded repair again, with the module for the older version', () => {
  const [simulation, peer] = simulateOnePeer(2, () => ({ back: 'copy', stableMs: 3_600_000 }))
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  peer.input({ fact: 'operator', word: 'hold' })
  const fix = repairDescriptor(peer.state.log, 1)
  simulation.publish(fix)
  simulation.run(() => phaseOf(peer, 3) === 'waiting')
  peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
  simulation.run(() => peer.state.running === 1 && phaseOf(peer, 3) === 'probation')
  expect(peer.state.host.plan?.future).toMatchObject([{ bundle: fix.classes.find(({ from }) => from === 1)?.bundle }])
  peer.input({ fact: 'operator', word: 'resume' })
  simulation.run(() => peer.isCommittedAt(3))
})

describe.each<[string, Partial<ClassUpgrade>]>([
  ['a version without a future simulation object', { future: undefined, back: 'copy' }],
  ['a transform', { ...sameContract, transform: 'whole' }]
])('a twin that waits behind %s', (_, second) => {
  const probationMs = 60_000

  function waitingPeer() {
    const overs = [{}, { ...second, stableMs: 3_600_000 }, twinUpgrade(3, { probationMs })]
    const [simulation, peer] = simulateOnePeer(3, version => overs[version - 1] ?? {}, true)
    simulation.run(() => phaseOf(peer, 3) === 'introduced')
    return [simulation, peer] as const
  }

  it.each(['no restart', 'a restart'])('is loaded after that upgrade, with a probation of its own (%s)', restart => {
    const [simulation, peer] = waitingPeer()
    if (restart === 'a restart') {
      peer.kill()
      peer.boot()
    }
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.state.running === 2)
    expect(peer.served()).toEqual([1, 2])
    simulation.run(() => phaseOf(peer, 3) === 'probation')
    const startMs = simulation.nowMs
    simulation.run(() => peer.served()?.[1] === 3)
    expect(simulation.nowMs - startMs).toBeGreaterThanOrEqual(probationMs)
  })

  it('repeats a probation that a rollback has interrupted', () => {
    const [simulation, peer] = waitingPeer()
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => phaseOf(peer, 3) === 'probation')
    peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack' && phaseOf(peer, 3) === 'introduced')
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => peer.state.running === 2)
    expect(peer.served()).toEqual([1, 2])
    simulation.run(() => phaseOf(peer, 3) === 'probation')
  })
})
