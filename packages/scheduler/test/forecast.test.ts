import type { Strategy } from '@instar/core'
import { expect, test } from 'vitest'
import { forecastWaves } from '../src/forecast.js'
import { all, canary, eager, firstThen, minimizeStateLoss, rolling, type ScheduleFunction } from '../src/index.js'
import { waves } from '../src/strategies/waves.js'
import { ask, other, self } from './facts.js'

const peers = Array.from({ length: 13 }, (_, i) => ({
  peer: `peer ${10 + i}`,
  place: ((i * 5) % 13) / 13,
  labels: { ring: i % 4 === 1 ? 'early' : 'late' },
  groups: [`group ${i % 3}`]
}))
const early = { labels: { ring: 'early' } }
const staged = { type: 'canary' as const, stages: [{ percent: 1 }, early, { percent: 50 }] }
const pairs = { type: 'rolling', maxUnavailable: 2 } as const

test.each<[Strategy, ScheduleFunction]>([
  [{ type: 'eager' }, eager()],
  [{ type: 'waves' }, waves()],
  [staged, canary(staged)],
  [pairs, rolling(pairs)],
  [{ ...pairs, group: 'group 0' }, rolling({ ...pairs, group: 'group 0' })],
  [{ type: 'minimizeStateLoss' }, minimizeStateLoss()],
  [{ type: 'all', of: [pairs, staged] }, all(rolling(pairs), canary(staged))],
  [
    { type: 'firstThen', peers: early, first: { type: 'eager' }, others: pairs },
    firstThen(early, eager(), rolling(pairs))
  ]
])('the forecast of %j names the peers that the schedule lets go, wave by wave', (strategy, schedule) => {
  const done: string[] = []
  for (const wave of forecastWaves(strategy, peers)) {
    const others = peers.map(each => other(each.peer, done.includes(each.peer) ? 'committed' : 'waiting', each))
    const going = peers
      .filter(({ peer }) => !done.includes(peer))
      .filter(
        me =>
          ask(
            schedule,
            self(me.peer, me),
            others.filter(each => each.peer !== me.peer)
          ).decision === 'upgrade'
      )
    expect(wave.toSorted()).toEqual(going.map(each => each.peer))
    done.push(...wave)
  }
  expect(done).toHaveLength(peers.length)
})

test('the limits of groups split a wave', () => {
  const ids = (...numbers: number[]) => numbers.map(each => `peer ${each}`)
  const limits = [
    { members: ids(10, 11, 12), limit: 2 },
    { members: ids(12, 13), limit: 1 }
  ]
  expect(forecastWaves({ type: 'eager' }, peers.slice(0, 5), limits)).toEqual([ids(10, 11, 14), ids(12), ids(13)])
})
