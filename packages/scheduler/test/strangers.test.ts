import { phases, timeIn, type PeerFacts, type Strategy } from '@instar/core'
import fc from 'fast-check'
import { expect, it } from 'vitest'
import { evaluate, factsOf } from '../src/index.js'
import { other, self, version } from './facts.js'

// Tests that untrusted peers can delay an upgrade but never speed it up (docs/internals/protocol/claims.md).

const time = '2030-01-01T00:00:00.000Z'
const strategies: readonly Strategy[] = [
  { type: 'eager' },
  { type: 'at', time },
  { type: 'manual' },
  { type: 'rolling', maxUnavailable: 2 },
  { type: 'window', days: ['mon'], from: '01:00', to: '02:00', zone: 'UTC' },
  { type: 'gradual', overMs: 3_600_000 },
  { type: 'canary', stages: [{ percent: 10 }, { labels: { region: 'eu' } }] },
  { type: 'bigFlip', time },
  { type: 'afterClass', class: 'Server' },
  { type: 'whenIdle', callsPerSecond: 0 },
  { type: 'minimizeStateLoss' },
  { type: 'firstThen', peers: { percent: 50 }, first: { type: 'eager' }, others: { type: 'gradual', overMs: 1000 } },
  {
    type: 'all',
    of: [
      { type: 'gradual', overMs: 1000 },
      { type: 'afterClass', class: 'Server' }
    ]
  }
]

const peer = (vouched: boolean): fc.Arbitrary<PeerFacts> =>
  fc
    .record({
      name: fc.integer({ min: 0, max: 9999 }),
      phase: fc.constantFrom(...phases),
      place: fc.constantFrom(0.04, 0.3, 0.8),
      class: fc.constantFrom('Set', 'Server'),
      reachable: fc.boolean(),
      region: fc.constantFrom('eu', 'us')
    })
    .map(({ name, phase, region, ...facts }) =>
      other(`${vouched ? 'v' : 's'}${name}`, phase, { ...facts, vouched, labels: { region }, groups: ['g'] })
    )

it('unvouched peers cannot make a built-in strategy upgrade earlier, whatever they claim', () => {
  const many = (vouched: boolean) => fc.uniqueArray(peer(vouched), { maxLength: 12, selector: each => each.peer })
  const me = fc.record({ place: fc.constantFrom(0.04, 0.3, 0.8), callsPerSecond: fc.constantFrom(0, 9) })
  fc.assert(
    fc.property(
      many(true),
      many(false),
      me,
      fc.integer({ min: 0, max: 10_000 }),
      (vouched, strangers, facts, nowMs) => {
        const decide = (strategy: Strategy, members: readonly PeerFacts[]): boolean => {
          const mine = self('m', { ...facts, groups: ['g'] })
          const rest = { version, nowMs, approved: false, stableMs: 1000, isWholeClass: true, counts: [] }
          return evaluate(strategy, { ...rest, self: mine, members }, timeIn).decision === 'upgrade'
        }
        for (const strategy of strategies)
          if (decide(strategy, [...vouched, ...strangers]))
            expect(decide(strategy, vouched), JSON.stringify(strategy)).toBe(true)
      }
    )
  )
})

it('only vouched peers can report successes, but any peer can report what stops an upgrade', () => {
  const members = [
    other('a', 'committed'),
    other('b', 'introduced'),
    other('c', 'committed', { vouched: false }),
    other('d', 'failed', { vouched: false }),
    other('e', 'trial', { reachable: false }),
    other('f', 'introduced', { reachable: false })
  ]
  const { peers } = factsOf(
    { version, nowMs: 0, approved: false, stableMs: 0, isWholeClass: true, self: self(), members, counts: [] },
    timeIn
  )
  expect(peers.count('committed')).toBe(1)
  expect(peers.share('committed')).toBeCloseTo(1 / 3)
  expect(peers.count('failed')).toBe(1)
  expect(peers.share('failed')).toBeCloseTo(1 / 4)
  // A peer that became silent during its upgrade still counts as upgrading (R18).
  expect(peers.count('upgrading')).toBe(1)
  expect(peers.share('committed', { region: 'eu' })).toBe(0)
})
