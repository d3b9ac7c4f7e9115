import { computeRollOutPosition, toLocalTime, type SimpleStrategy, type Strategy } from '@instar/formats'
import { factsOf, go, rolling as inTurn, wait, type ScheduleFunction } from '@instar/scheduler'
import * as fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import type { RollOutSimulationInit } from '../../src/prediction/planned-peer.js'
import { simulateRollOut, type RollOutPlan } from '../../src/prediction/simulate-roll-out.js'
import { simulateInRounds } from './reference-simulation.js'

const hourMs = 3_600_000
const nowMs = Date.parse('2030-01-01T00:00:00Z')
const time = '2030-01-01T05:00:00Z'
const own: Strategy = { type: 'function', bundle: '0'.repeat(64), entry: 'own.mjs' }
const window: SimpleStrategy = { type: 'window', days: ['wed', 'sat'], from: '02:00', to: '02:05', zone: 'UTC' }
const canary: SimpleStrategy = { type: 'canary', stages: [{ labels: { region: 'r1' } }, { percent: 50 }] }
const rolling: SimpleStrategy = { type: 'rolling', maxUnavailable: 3 }
const gradual: SimpleStrategy = { type: 'gradual', overMs: hourMs }
const exact: Strategy[] = [
  { type: 'eager' },
  { type: 'waves' },
  { type: 'manual' },
  { type: 'at', time },
  { type: 'bigFlip', time },
  { type: 'whenIdle', callsPerSecond: 1 },
  { type: 'afterClass', class: 'Server' },
  { type: 'rolling', maxUnavailable: 1 },
  { ...rolling, group: 'north' },
  window,
  canary,
  rolling,
  gradual,
  { type: 'all', of: [canary, rolling, window] },
  { type: 'all', of: [{ type: 'afterClass', class: 'Server' }, window] },
  { type: 'firstThen', peers: { percent: 30 }, first: rolling, others: { type: 'waves' } },
  { type: 'any', of: [{ type: 'manual' }, rolling] }
]

/** Each trial takes a minute. A quarter of the peers are servers, and each peer has a label of its own. */
function createNetwork(
  strategy: Strategy,
  length: number,
  seed = 0,
  silent: readonly number[] = []
): RollOutSimulationInit {
  const schedule = { strategy, deadline: '2130-01-01T00:00:00Z', deadlineSpreadMs: 0 }
  const upgrade = { schedule, stableMs: 57_000, probationMs: 0 }
  const peers = Array.from({ length }, (_, i) => ({
    upgrade,
    facts: {
      peer: `p${i}`,
      class: i % 4 === 0 ? 'Server' : 'Store',
      groups: i % 3 === 0 ? ['north'] : [],
      labels: { region: `r${i % 5}`, host: `h${i}` },
      running: 1,
      load: 0,
      overstays: false,
      place: computeRollOutPosition(`p${i}`, String(seed)),
      reachable: !silent.includes(i)
    }
  }))
  return {
    version: 2,
    nowMs,
    createdMs: nowMs,
    peers,
    groups: [],
    decide: () => Promise.reject(new Error('no such label'))
  }
}

function toDecide(schedule: ScheduleFunction) {
  return vi.fn<RollOutSimulationInit['decide']>(async (_, inputs) => schedule(factsOf(inputs, toLocalTime)))
}

function withoutWords({ waves, durationMs, approvals, warnings }: RollOutPlan) {
  return {
    waves: waves.map(each => `${each.afterMs} ${each.peers.join()}`),
    durationMs,
    approvals,
    warningsCount: warnings.length
  }
}

test.each(exact)('%j has the same waves as if each peer ran the schedule in each round', async strategy => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 50 }),
      fc.noShrink(fc.nat()),
      fc.array(fc.nat(50)),
      async (count, seed, silent) => {
        const init = createNetwork(strategy, count, seed, silent)
        const expected = withoutWords(await simulateInRounds(init))
        for (const isLarge of [true, false])
          expect(withoutWords(await simulateRollOut(init, isLarge))).toEqual(expected)
      }
    ),
    { numRuns: propertyRuns(5) }
  )
})

const functions: Record<string, ScheduleFunction> = {
  'one host first': ({ self, peers }) =>
    self.labels['host'] === 'h1' || peers.ofClass('Store').count('committed', { host: 'h1' }) > 0 ? go() : wait('h1'),
  'one member of a group at a time': inTurn({ maxUnavailable: 1, group: 'north' }),
  'members in the order of their ids': ({ self, inputs }) =>
    inputs.members.some(each => each.peer < self.peer && each.phase !== 'committed') ? wait('not yet') : go()
}

test.each(Object.entries(functions))(
  'in a small network, a function can choose single peers: %s',
  async (_, schedule) => {
    const init = { ...createNetwork(own, 24), decide: toDecide(schedule) }
    const plan = await simulateRollOut(init)
    expect(plan).toEqual(await simulateInRounds(init))
    expect(plan.waves.length).toBeGreaterThan(1)
  }
)

test.each(exact)('%j is planned for all of 3,000 members', async strategy => {
  const { waves, warnings } = await simulateRollOut(createNetwork(strategy, 3000))
  expect(warnings).toEqual([])
  expect(waves.flatMap(each => each.peers)).toHaveLength(3000)
})

test('a gradual roll-out goes on when a window opens', async () => {
  const init = createNetwork({ type: 'all', of: [{ ...gradual, overMs: 48 * hourMs }, window] }, 1000)
  expect(await simulateRollOut(init)).toMatchObject({ durationMs: 98 * hourMs + 60_000 })
})

test('the members of a large group take turns, and a silent member stops them', async () => {
  const groups = [{ members: Array.from({ length: 500 }, (_, i) => `p${i}`), limit: 1 }]
  const plan = (...silent: number[]) =>
    simulateRollOut({ ...createNetwork({ type: 'eager' }, 1000, 0, silent), groups })
  expect(await plan()).toMatchObject({ durationMs: 500 * 60_000 })
  expect((await plan(7)).warnings).toEqual([expect.stringMatching(/496 more cannot upgrade.*down now: …p7/)])
})

test('a function runs for a few samples, although each host has its own label', async () => {
  const decide = toDecide(({ self, peers }) =>
    self.labels['region'] === 'r1' || peers.share('committed', { region: 'r1' }) === 1 ? go() : wait('r1 goes first')
  )
  const { waves, isSampled } = await simulateRollOut({ ...createNetwork(own, 10_000), decide })
  expect(waves).toMatchObject([
    { peers: { length: 2000 } },
    { afterMs: 60_000, peers: { length: 8000 }, waits: ['r1 goes first'] }
  ])
  expect(isSampled).toBe(true)
  expect(decide.mock.calls.length).toBeLessThan(200)
})

test('a function is asked again as time passes', async () => {
  const decide = toDecide(({ now }) => (new Date(now).getUTCHours() === 22 ? go() : wait('only at night')))
  const { waves } = await simulateRollOut({ ...createNetwork(own, 200), decide })
  expect(waves.map(each => Math.floor(each.afterMs / hourMs))).toEqual([22])
})

test('the warning names the failure of a function, also if most peers wait for their wave', async () => {
  const { warnings } = await simulateRollOut(createNetwork({ type: 'all', of: [own, rolling] }, 200))
  expect(warnings).toEqual([expect.stringMatching(/never lets .* 197 more.*no such label/)])
})
