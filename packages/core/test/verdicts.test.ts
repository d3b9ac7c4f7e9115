// A check without a verdict is retried, and then stops the release. A check that does not apply stops nothing.

import { expect, it } from 'vitest'
import { createLossFinding, createUntestedFinding } from '@instar/formats'
import { createEmptyReplay, findLastDataCount, reportOpenLosses } from '../src/index.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { Simulation } from './simulation.js'

const counting = (...findings) => ({ count: { counted: { tables: 2 }, findings } })
const uncounted = kind => createUntestedFinding('count', kind, 'data/shop.db', 'the count has hung')
const results = {
  count: kind => counting(uncounted(kind)),
  replay: kind => ({ replay: createEmptyReplay(kind, 'the disk has no room for a copy') }),
  rehearsal: kind => ({ unrehearsed: createUntestedFinding('rehearsal', kind, '', 'the copy is torn') })
}
const tests = Object.keys(results)
const resume = { fact: 'resume', version: 2, order: '2026-02-01T00:00:00.000Z' } as const

/** Releases version 2. Its rehearsals have these results in turn, and the last one repeats. */
function release(outcomes, shape = {}, over = {}) {
  let attempts = 0
  const untested = () => outcomes[Math.min(attempts++, outcomes.length - 1)]
  const simulation = new Simulation({ peers: 1, seed: 1, faults: { untested } })
  const log = createVersionLog(2, version => (version === 1 ? {} : { classes: [classUpgrade(2, shape)], ...over }))
  const peer = simulation.peers[0]!
  peer.boot()
  simulation.publish(log[0]!.descriptor)
  simulation.run(() => peer.isSettledAt(1))
  simulation.publish(log[1]!.descriptor)
  const settle = (ms = 30_000) => {
    const endMs = simulation.nowMs + ms
    simulation.run(() => simulation.nowMs > endMs)
    return peer.state.running
  }
  const approve = () => peer.input({ fact: 'operator', word: 'approve', version: 2 })
  const announced = () => peer.state.announced?.versions.find(each => each.version === 2)
  return { peer, settle, approve, announced, attempts: () => attempts }
}

it.for(tests)('a %s without a verdict runs twice, and then stops the release until an approval', test => {
  const { peer, settle, approve, announced, attempts } = release([results[test]('undecided')])
  expect([settle(), attempts()]).toEqual([1, 2])
  expect(announced()).toMatchObject({ doubt: `the ${test} has no verdict`, isBlocked: true })
  expect(announced()).not.toHaveProperty('losesData')
  peer.kill()
  peer.boot()
  expect(settle()).toBe(1)
  approve()
  expect(settle()).toBe(2)
})

it.for(tests)('a %s that does not apply stops nothing', test => {
  const { settle, attempts } = release([results[test]('inapplicable')])
  expect([settle(), attempts()]).toEqual([2, 1])
})

it('asks nobody if the retry has a verdict', () => {
  expect(release([results.count('undecided'), counting()]).settle()).toBe(2)
})

it('continues by itself if a later attempt has a verdict', () => {
  const { settle } = release([results.count('undecided'), results.count('undecided'), counting()])
  expect([settle(), settle(180_000)]).toEqual([1, 2])
})

it.for([
  ['count', { drops: ['data/shop.db'] }, 2],
  ['count', { drops: ['comments'] }, 1],
  ['count', { health: { off: true } }, 1],
  ['replay', { health: { replay: false } }, 2],
  ['rehearsal', { health: { off: true } }, 1]
] as const)('a %s without a verdict, in a release with %j, leaves the peer at version %i', ([test, shape, running]) => {
  expect(release([results[test]('undecided')], shape).settle()).toBe(running)
})

it.for([
  ['replay', 2],
  ['count', 1],
  ['rehearsal', 1]
] as const)('a resume after a %s without a verdict leaves the peer at version %i', ([test, running]) => {
  const { peer, settle } = release([results[test]('undecided')])
  settle()
  peer.trust(resume)
  expect(settle()).toBe(running)
})

it.for(tests)('a revert waits for no %s', test => {
  expect(release([results[test]('undecided')], {}, { reverts: true }).settle()).toBe(2)
})

const comments = createLossFinding({ kind: 'rows', name: 'comments', before: 9, after: 8, hint: 'a stored value' })
const error = { check: 'error', subject: 'GET /notes', result: 'answers with status 500' }

it.for([
  ['a loss', counting(comments)],
  ['a failing route', { replay: { reads: 1, findings: [error] } }]
])('stops for %s that a later attempt finds', ([, found]) => {
  const { settle, announced } = release([results.replay('undecided'), results.replay('undecided'), found])
  expect([settle(180_000), announced()?.isCaught]).toEqual([1, true])
})

it('keeps a missing verdict through a restart that empties the sample, until a replay compares reads', () => {
  const [undecided, empty] = [results.replay('undecided'), results.replay('inapplicable')]
  const { peer, settle, attempts } = release([undecided, undecided, empty, { replay: { reads: 1, findings: [] } }])
  settle()
  peer.kill()
  peer.boot()
  expect([settle(), attempts(), settle(180_000)]).toEqual([1, 3, 2])
})

it('reports all losses at once beside a missing verdict, and one approval accepts them', () => {
  const losses = Array.from({ length: 30 }, (_, i) => ({ ...comments, subject: `table${i}` }))
  const { peer, settle, approve, attempts } = release([counting(...losses, uncounted('undecided'))])
  expect([settle(), attempts()]).toEqual([1, 1])
  expect(reportOpenLosses(peer.state)).toEqual(
    losses.map(({ subject }) => ({ version: 2, name: subject, text: `${subject}: 9 rows before, 8 after` }))
  )
  approve()
  expect([settle(), reportOpenLosses(peer.state)]).toEqual([2, undefined])
  expect(findLastDataCount(peer.state)?.findings.every(each => each.acceptedBy === 'approval')).toBe(true)
})

it('lets the operator accept a count without a verdict after a resume has accepted the replay', () => {
  const { peer, settle, approve } = release([
    { ...results.count('undecided'), replay: { reads: 1, findings: [error] } }
  ])
  settle()
  peer.trust(resume)
  expect(settle()).toBe(1)
  approve()
  expect(settle()).toBe(2)
})
