import type { Strategy } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { createAnnouncement, receiveAnnouncement } from '../../packages/core/test/claims.js'
import { asPatch } from '../../packages/formats/test/descriptors.js'
import { phaseOf } from '../../packages/core/test/one-peer.js'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import { propertyRuns } from '../property-budget.js'
import { labelledCanaryStrategy, minute, SimulatedRollOut, testRollOutOrder, waves } from './one-order.js'

describe.each([5, 20])('among %i peers', testRollOutOrder)

it('a good twin at three peers takes three probations and three trials', () => {
  const rollOut = new SimulatedRollOut(3, waves)
  rollOut.until(() => rollOut.count('committed') === 3, 6 * minute + 15_000)
})

it('the only peer of a network starts a patch without a further input', () => {
  const rollOut = new SimulatedRollOut(1, waves, asPatch)
  rollOut.until(() => rollOut.count('trial') === 1, 2000)
})

it.each([
  ['probation', 'rehearsing'],
  ['trial', 'waiting']
] as const)('a peer that goes silent during its %s keeps its place', (phase, before) => {
  const rollOut = new SimulatedRollOut(3, waves)
  rollOut.until(() => rollOut.count(phase) === 1)
  rollOut.pass(5000)
  rollOut.line[0]!.kill()
  rollOut.pass(8 * minute)
  expect(rollOut.line.map(peer => phaseOf(peer, 2))).toEqual([phase, before, before])
})

it('a peer that dies before it has announced its probation keeps its place, but not forever', () => {
  const rollOut = new SimulatedRollOut(3, waves)
  const [first, ...others] = rollOut.line
  rollOut.until(() => rollOut.count('probation') === 1)
  first!.kill()
  for (const peer of others) {
    const { announcement, admission } = peer.state.roster.get(first!.id)!
    const { versions } = createAnnouncement(peer, 'first', 2, 'rehearsing')
    receiveAnnouncement(peer, { ...announcement, seq: announcement.seq + 100, served: [1, 1], versions }, admission)
  }
  rollOut.pass(8 * minute)
  expect(others.map(peer => phaseOf(peer, 2))).toEqual(['rehearsing', 'rehearsing'])
  rollOut.until(() => rollOut.count('committed') === 2)
})

describe('peers that were passed over', () => {
  it('go one after the other when a long first trial has passed', () => {
    const rollOut = new SimulatedRollOut(5, waves, { ...asPatch, stableMs: 15 * minute })
    rollOut.tellFour('hold')
    rollOut.pass(minute)
    rollOut.tellFour('resume')
    for (const places of [
      [0, 4],
      [0, 1, 4],
      [0, 1, 2, 4]
    ]) {
      rollOut.pass(15 * minute)
      expect(rollOut.reached('trial')).toEqual(places)
    }
  })

  it.each(['a slow download', 'a restart'])('wait for the first trial after %s', cause => {
    const slow = new Set<SimulatedPeer>()
    const rollOut = new SimulatedRollOut(
      5,
      waves,
      { ...asPatch, stableMs: 10 * minute },
      { lostBundle: peer => slow.has(peer) }
    )
    const first = rollOut.line[0]!
    if (cause === 'a restart') first.kill()
    else slow.add(first)
    rollOut.until(() => rollOut.count('trial') > 0)
    if (!slow.delete(first)) first.boot()
    rollOut.pass(5 * minute)
    expect([phaseOf(first, 2), rollOut.reached('trial')]).toEqual(['waiting', [1]])
  })

  it('do not try a version that could not start at the peer that took their place', () => {
    const fault = { cause: 'it exited', stage: 'opened' } as const
    const rollOut = new SimulatedRollOut(5, waves, asPatch, {
      switch: plan => (plan.object.version === 2 ? fault : undefined)
    })
    rollOut.tellFour('hold')
    rollOut.pass(minute)
    rollOut.tellFour('resume')
    rollOut.pass(5 * minute)
    expect(rollOut.reached('failed')).toEqual([4])
  })
})

it('a failed rehearsal at the last peer does not stop the others', () => {
  let rehearsals = 0
  const rehearse = () => (++rehearsals === 5 ? 'a library is missing' : undefined)
  const lostBundle = (peer: SimulatedPeer): boolean =>
    peer.state.running > 0 && 'ring' in peer.state.config.labels && rehearsals < 4 && peer.state.log.length > 1
  const rollOut = new SimulatedRollOut(5, waves, {}, { rehearse, lostBundle })
  rollOut.until(() => rollOut.count('committed') === 4)
  expect(rollOut.reached('introduceFailed')).toEqual([4])
})

it('a busy peer under whenIdle gives its place to the next', () => {
  const rollOut = new SimulatedRollOut(5, { type: 'whenIdle', callsPerSecond: 1 }, asPatch)
  rollOut.line[0]!.input({ fact: 'load', callsPerSecond: 100 })
  rollOut.pass(minute)
  expect(rollOut.reached('trial')).toEqual([1])
})

it('a bad patch under a condition and the limit of one group reaches one peer', () => {
  const of = [
    { type: 'at', time: '2026-01-01T00:02:00.000Z' },
    { type: 'rolling', maxUnavailable: 1, group: 'north' }
  ] as const
  const rollOut = new SimulatedRollOut(5, { type: 'all', of: [...of] }, asPatch)
  rollOut.crashIn('trial')
  expect(rollOut.reached('trial')).toEqual([0])
})

describe('the introduction', () => {
  it('pauses when the canary fails its probation, until a person lets a peer go on', () => {
    const rollOut = new SimulatedRollOut(5, labelledCanaryStrategy)
    rollOut.crashIn('probation')
    rollOut.pass(150 * minute)
    expect([phaseOf(rollOut.last, 2), rollOut.count('rehearsing')]).toEqual(['introduceFailed', 4])
    rollOut.line[1]!.input({ fact: 'operator', word: 'approve', version: 2 })
    rollOut.pass(5 * minute)
    expect(rollOut.reached('introduced')).toEqual([1])
    for (const peer of rollOut.line) peer.trust({ fact: 'resume', version: 2, order: '2026-01-01T03:00:00.000Z' })
    rollOut.until(() => rollOut.count('committed') === 5)
  })

  it('waits for a canary that is down, but only until the deadline', () => {
    const rollOut = new SimulatedRollOut(5, labelledCanaryStrategy)
    rollOut.last.kill()
    rollOut.pass(119 * minute)
    expect(rollOut.count('rehearsing')).toBe(4)
    rollOut.until(() => rollOut.count('waiting') === 4)
  })
})

it.each([[[10]], [[10, 50]]])(
  'rolling within the stages %j upgrades one peer at a time, and passes over none',
  percents => {
    const stages = percents.map(percent => ({ percent }))
    // Another trial length changes the version's hash, and so the places.
    for (let stableMs = minute; stableMs < minute + propertyRuns(3, 12); stableMs++) {
      const strategy: Strategy = {
        type: 'all',
        of: [
          { type: 'canary', stages },
          { type: 'rolling', maxUnavailable: 1 }
        ]
      }
      const rollOut = new SimulatedRollOut(8, strategy, { ...asPatch, stableMs })
      rollOut.until(() => rollOut.count('trial') > 1 || rollOut.count('committed') === 8, 9 * minute)
      expect(rollOut.count('committed')).toBe(8)
    }
  }
)

it('a peer whose rehearsal is inconclusive gives its place to the next, and stays behind after the deadline', () => {
  const doubt = { doubt: 'bothFail', skipped: 'a typo' } as const
  const untested = (peer: SimulatedPeer) => (peer === rollOut.line[0] ? doubt : undefined)
  const rollOut: SimulatedRollOut = new SimulatedRollOut(3, waves, { transform: 'whole', back: 'copy' }, { untested })
  rollOut.until(() => rollOut.count('committed') === 2)
  expect(rollOut.simulation.nowMs).toBeLessThan(8 * minute)
  rollOut.simulation.run(() => rollOut.simulation.nowMs > 180 * minute, 200 * minute)
  expect(rollOut.reached('preparing')).toEqual([1, 2])
})
