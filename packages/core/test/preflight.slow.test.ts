import { describe, expect, it } from 'vitest'
import { type ClassUpgrade, satisfiesNodeRequirement } from '@instar/formats'
import type { MachineMeasurement } from '../src/index.js'
import { classUpgrade, createVersionLog, twinUpgrade } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const mebibyte = 1024 * 1024
const roomy: Partial<MachineMeasurement> = {
  freeDiskBytes: 900 * mebibyte,
  stateBytes: 100 * mebibyte,
  freeMemoryBytes: 900 * mebibyte
}

/** Creates a peer on a machine with these resources, and publishes versions 1 and 2. */
function peerOn(machine: () => Partial<MachineMeasurement>, upgrade: ClassUpgrade): [Simulation, SimulatedPeer] {
  const simulation = new Simulation({ peers: 1, seed: 1, faults: { machine } })
  const peer = simulation.peers[0]!
  peer.boot()
  const log = createVersionLog(2, version => ({ classes: [version === 1 ? classUpgrade(1) : upgrade] }))
  for (const { descriptor } of log) simulation.publish(descriptor)
  return [simulation, peer]
}

const reasonOf = (peer: SimulatedPeer): string => peer.reasonOf(2) ?? ''
const effects = (peer: SimulatedPeer): number => peer.state.lastEffect

describe('an upgrade on a machine that lacks a resource', () => {
  it.each([
    [
      'disk space for a second state, before the introduction of a twin',
      twinUpgrade(2),
      { freeDiskBytes: 90 * mebibyte },
      'rehearsing',
      /its disk has 90 MiB free, but it needs 108 MiB/
    ],
    [
      'disk space for a second state, before an upgrade that copies it',
      classUpgrade(2, { transform: 'none', back: 'copy' }),
      { freeDiskBytes: 90 * mebibyte },
      'waiting',
      /its disk has 90 MiB free, but it needs 108 MiB/
    ],
    [
      'the disk space that its rehearsal used',
      classUpgrade(2),
      { freeDiskBytes: 8.1 * mebibyte },
      'waiting',
      /its disk has 8\.1 MiB free, but it needs 8\.2 MiB/
    ],
    [
      'the disk space that its author declared',
      twinUpgrade(2, { needs: { diskBytes: 4096 * mebibyte } }),
      {},
      'rehearsing',
      /has 900 MiB free, but it needs 4 GiB/
    ],
    [
      'memory for one more host',
      classUpgrade(2),
      { freeMemoryBytes: 20 * mebibyte },
      'rehearsing',
      /it has 20 MiB of memory free, but it needs 64 MiB/
    ],
    [
      'the memory that its author declared',
      classUpgrade(2, { needs: { memoryMiB: 2000 } }),
      {},
      'rehearsing',
      /but it needs 2 GiB/
    ],
    [
      'the required platform',
      classUpgrade(2, { needs: { platforms: ['linux-arm64', 'darwin-arm64'] } }),
      {},
      'known',
      /it runs on linux-arm64, darwin-arm64, and this is linux-x64/
    ],
    [
      'the required release of Node',
      classUpgrade(2, { needs: { node: '>=26' } }),
      {},
      'known',
      /it needs Node >=26, and this is 24\.0\.0/
    ]
  ] as const)('waits for %s, announces the reason, and then continues by itself', (_, upgrade, lack, phase, words) => {
    let machine: Partial<MachineMeasurement> = { ...roomy, ...lack }
    const [simulation, peer] = peerOn(() => machine, upgrade)
    simulation.run(() => reasonOf(peer).includes('this machine cannot'))
    expect(phaseOf(peer, 2)).toBe(phase)
    expect(reasonOf(peer)).toMatch(words)
    expect(peer.announced?.versions[0]?.reason).toBe(reasonOf(peer))

    // The peer checks its machine less and less often. It starts nothing until the machine has enough resources.
    const before = effects(peer)
    const until = simulation.nowMs + 600_000
    simulation.run(() => simulation.nowMs >= until, 700_000)
    expect(phaseOf(peer, 2)).toBe(phase)
    // Allow at most one resource check every two seconds, plus one schedule evaluation per minute.
    expect(effects(peer) - before).toBeLessThan(600_000 / 2000 + 600_000 / 60_000 + 10)

    machine = { ...roomy, freeDiskBytes: 9000 * mebibyte, freeMemoryBytes: 9000 * mebibyte, node: '26.1.0' }
    if (phase === 'known') machine = { ...machine, platform: 'linux-arm64' }
    simulation.run(() => peer.isSettledAt(2))
  })

  it('does not wait if it builds no second state, or if resources cannot be measured', () => {
    const [simulation, peer] = peerOn(
      () => ({ ...roomy, freeDiskBytes: 50 * mebibyte }),
      classUpgrade(2, { transform: 'none' })
    )
    simulation.run(() => peer.isSettledAt(2))
    const [other, unmeasured] = peerOn(() => ({}), twinUpgrade(2))
    other.run(() => unmeasured.isSettledAt(2))
  })
})

it('fetches a bundle again that was lost before the upgrade, and then upgrades', () => {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  const log = createVersionLog(2)
  for (const { descriptor } of log) simulation.publish(descriptor)
  simulation.run(() => phaseOf(peer, 2) === 'introduced' || phaseOf(peer, 2) === 'waiting')
  const [bundle] = [...peer.state.bundles.keys()].slice(-1)
  peer.input({ fact: 'bundleLost', bundle: bundle! })
  simulation.run(() => peer.isSettledAt(2))
})

it.each([
  ['24.1.0', '>=24', true],
  ['24.1.0', '>=24.1', true],
  ['24.1.0', '>=24.1.1', false],
  ['24.1.0', '>=25', false],
  ['25.0.0-nightly', '>=24.12', true],
  ['nonsense', '>=1', false]
])('Node %s satisfies %s: %s', (node, needed, can) => {
  expect(satisfiesNodeRequirement(node, needed)).toBe(can)
})
