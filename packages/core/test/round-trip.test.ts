import { expect, it } from 'vitest'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation } from './simulation.js'

const program = { files: { any: 'a'.repeat(64) }, run: ['./serve'], ready: '/', config: [] }
const first = classUpgrade(1, { state: 'directory', program })
const patch = {
  ...first,
  oldClass: first.newClass,
  bundle: classUpgrade(2).bundle,
  compatible: true,
  back: 'exact',
  stableMs: 3_600_000
} as const

function start(failures: readonly string[]) {
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    config: () => ({ programs: { platform: 'linux-x64' } }),
    compact: true,
    faults: { roundTrip: () => failures }
  })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { descriptor } of createVersionLog(2, version => ({ classes: [version === 1 ? first : patch] })))
    simulation.publish(descriptor)
  return { simulation, peer }
}

it.each([
  ['exact', []],
  ['copy', ['an answer differs']]
])('keeps the rollback mode %s across a restart if the failures of the round trip are %j', (by, failures) => {
  const { simulation, peer } = start(failures)
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  peer.kill()
  peer.boot()
  simulation.run(() => peer.state.host.status === 'up')
  expect(peer.state.host.plan?.rollback?.by).toBe(by)
  peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
  expect(peer.state.host.switching?.plan.rollBack).toBe(by)
})

it('ignores a round trip that ends after the upgrade has begun', () => {
  const { simulation, peer } = start([])
  simulation.run(() => phaseOf(peer, 2) === 'preparing')
  const rehearsed = {
    ...peer.state.versions.get(2)!.rehearsal.passed!,
    roundTrip: {
      calls: 1,
      unchecked: [],
      findings: [{ check: 'roundTrip', subject: 'list()', result: 'fails' } as const]
    }
  }
  peer.input({ fact: 'stateRehearsed', version: 2, outcome: { of: 'rehearseState', ok: true, rehearsed } })
  simulation.run(() => phaseOf(peer, 2) === 'trial' && peer.state.host.switching === undefined)
  expect(peer.state.host.plan?.rollback?.by).toBe('exact')
})
