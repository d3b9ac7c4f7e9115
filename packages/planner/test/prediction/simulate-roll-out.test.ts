import type { Schedule, Strategy } from '@instar/formats'
import { go, wait } from '@instar/scheduler'
import { expect, test } from 'vitest'
import type { RollOutSimulationInit } from '../../src/prediction/planned-peer.js'
import { simulateRollOut } from '../../src/prediction/simulate-roll-out.js'

const hourMs = 3_600_000
/** A Tuesday. */
const nowMs = Date.parse('2030-01-01T00:00:00Z')
const ids = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']
const own: Strategy = { type: 'function', bundle: '0'.repeat(64), entry: 'own.mjs' }

interface Options extends Partial<RollOutSimulationInit> {
  readonly ids?: readonly string[]
  readonly silent?: string
  readonly schedule?: Partial<Schedule>
}

/** Each wave takes a minute. The roll-out positions are in the reverse order of the ids. */
async function simulate(strategy: Strategy, options: Options = {}) {
  const schedule = { strategy, deadline: '2030-01-08T00:00:00Z', deadlineSpreadMs: 0, ...options.schedule }
  const common = { class: 'Store', groups: [], labels: {}, running: 1, load: 0, overstays: false }
  const peers = (options.ids ?? ids).map((peer, i, { length }) => ({
    facts: { ...common, peer, place: (length - i) / (length + 1), reachable: peer !== options.silent },
    upgrade: { schedule, stableMs: 57_000, probationMs: 0 }
  }))
  const decide = () => Promise.reject(new Error('no such label'))
  const plan = await simulateRollOut({ version: 2, nowMs, createdMs: nowMs, peers, groups: [], decide, ...options })
  return { ...plan, order: plan.waves.map(each => each.peers.join('')).join(' ') }
}

test.each<[Strategy, string]>([
  [{ type: 'eager' }, 'abcdefgh'],
  [{ type: 'waves' }, 'h fg de bc a'],
  [{ type: 'whenIdle', callsPerSecond: 1 }, 'h fg de bc a'],
  [{ type: 'rolling', maxUnavailable: 3 }, 'fgh cde ab'],
  [{ type: 'canary', stages: [{ percent: 1 }, { percent: 50 }] }, 'h efg abcd']
])('%j upgrades in the waves %s', async (strategy, order) => {
  expect(await simulate(strategy)).toMatchObject({ order, durationMs: order.split(' ').length * 60_000, warnings: [] })
})

test('a silent peer gives its place to the next', async () => {
  expect(await simulate({ type: 'waves' }, { silent: 'h' })).toMatchObject({ order: 'g f e d bc a', warnings: [] })
})

test('a short window is found days ahead', async () => {
  const { waves } = await simulate({
    type: 'all',
    of: [{ type: 'window', days: ['sat'], from: '02:10', to: '02:15', zone: 'UTC' }, { type: 'eager' }]
  })
  expect(waves).toMatchObject([{ afterMs: 98 * hourMs + 600_000, waits: [expect.stringContaining('opens Saturday')] }])
})

test('approvals are listed, and cause no warning', async () => {
  expect(await simulate({ type: 'manual' })).toMatchObject({ approvals: ids, warnings: [] })
})

test('a function is asked again as time passes', async () => {
  const decide: RollOutSimulationInit['decide'] = (_, inputs) =>
    Promise.resolve(new Date(inputs.nowMs).getUTCHours() === 22 ? go() : wait('not at night'))
  const { waves } = await simulate(own, { decide })
  expect(waves.map(each => Math.floor(each.afterMs / hourMs))).toEqual([22])
})

test('a function that fails never lets a peer upgrade', async () => {
  const plan = await simulate(own)
  expect(plan.durationMs).toBeUndefined()
  expect(plan.warnings).toEqual([expect.stringMatching(/never lets …a.*own.mjs: no such label.*deadline.*after 7 d/)])
})

test('a deadline before the last wave causes a warning', async () => {
  const { warnings } = await simulate({ type: 'waves' }, { schedule: { deadline: '2030-01-01T00:03:00Z' } })
  expect(warnings).toEqual([
    expect.stringMatching(/after 3 min, …a would upgrade regardless of the schedule.*more than 4 min/)
  ])
})

test('the members of a group take turns, and a silent member stops them', async () => {
  const groups = [{ members: ['a', 'b', 'c'], limit: 1 }]
  expect(await simulate({ type: 'eager' }, { groups, schedule: { beforeLast: hourMs } })).toMatchObject({
    order: 'cdefgh b a',
    durationMs: hourMs + 180_000
  })
  expect(await simulate({ type: 'eager' }, { groups, silent: 'c' })).toMatchObject({
    order: 'defgh',
    warnings: [expect.stringMatching(/until the limit of a group allows it.*down now: …c/)]
  })
})

test('a replica outside the signed group of its class waits', async () => {
  const groups = [
    { group: 'etcd', members: ['a', 'b'], limit: 1 },
    { members: ['c'], limit: 0 }
  ]
  const { warnings } = await simulate({ type: 'eager' }, { groups })
  expect(warnings).toEqual([expect.stringContaining('no signed group contains …c,')])
})

test('a function is asked again after a peer has waited for its group', async () => {
  const decide: RollOutSimulationInit['decide'] = (_, inputs) =>
    Promise.resolve(new Date(inputs.nowMs).getUTCHours() === 0 ? go() : wait('only at midnight'))
  const groups = [{ members: ['a', 'b'], limit: 1 }]
  const { waves } = await simulate(own, { ids: ['a', 'b'], decide, groups, schedule: { beforeLast: hourMs } })
  expect(waves.map(each => Math.floor(each.afterMs / hourMs))).toEqual([0, 24])
})

test('the simulation stops when a function has used up its time, and says so', async () => {
  const { warnings } = await simulate(own, { signal: AbortSignal.abort() })
  expect(warnings).toEqual([expect.stringContaining('too large to simulate')])
})
