import type { Strategy } from '@instar/formats'
import type { NeighbourStatus } from '@instar/node/control'
import { expect, it } from 'vitest'
import { listScheduleHarms } from '../../src/draft/schedule-harms.js'
import {
  beta,
  createLog,
  createStatus,
  inBeta,
  peerAt,
  shopAndMail,
  silent,
  update,
  type VersionSpec
} from '../builders.js'

const member = (more?: Partial<NeighbourStatus>) => peerAt(1, { labels: {}, groups: [], ...more })
const primary = member({ labels: { role: 'primary', region: 'eu' }, groups: ['north'] })
const replica = member({ labels: { role: 'replica' } })
const toSchedule = (strategy: Strategy) => ({ strategy, deadline: '2031-01-01T00:00:00.000Z', deadlineSpreadMs: 0 })
const canary = (role: string): Strategy => ({ type: 'canary', stages: [{ percent: 1 }, { labels: { role } }] })

const find = (strategy: Strategy, peers = [primary, replica], release?: VersionSpec) =>
  listScheduleHarms(createLog(shopAndMail, { ...release, schedule: toSchedule(strategy) }), createStatus({ peers }))

it('lists the labels that exist, with the values of the named one first', () => {
  expect(find(canary('master'))).toMatchObject([
    {
      name: 'label:role=master',
      remedy: ['The peers have the labels role=primary, role=replica and region=eu.', expect.anything()]
    }
  ])
})

const south = { type: 'rolling', maxUnavailable: 1, group: 'south' } as const

it.for<[Strategy, string[]]>([
  [{ type: 'waves' }, []],
  [canary('primary'), []],
  [{ ...south, group: 'north' }, []],
  [{ type: 'canary', stages: [{ peers: ['ada'] }, { peers: ['zoe'] }] }, ['peer:zoe']],
  [{ type: 'afterClass', class: 'Shop' }, []],
  [{ type: 'any', of: [{ type: 'afterClass', class: 'Mail' }, south] }, ['group:south', 'class:Mail']],
  [
    { type: 'firstThen', peers: { labels: { a: 'b' } }, first: south, others: { type: 'eager' } },
    ['label:a=b', 'group:south']
  ]
])('finds in %j the harms %j', ([strategy, names]) => {
  expect(find(strategy).map(each => each.name)).toEqual(names)
})

it('counts a silent member, but none that the release does not upgrade', () => {
  expect(find(canary('primary'), [silent(primary), replica])).toEqual([])
  expect(find(canary('primary'), [{ ...primary, class: 'Mail' }, replica])).toHaveLength(1)
  expect(find(canary('primary'), [primary, inBeta(replica)], beta(1))).toHaveLength(1)
})

it('finds no harm if the release upgrades no known member', () => {
  expect(find(canary('master'), [])).toEqual([])
})

it('checks the schedule of an update of Instar against all members', () => {
  const status = createStatus({ peers: [inBeta(primary)] })
  const count = (role: string) => {
    const instar = { ...update().instar!, schedule: toSchedule(canary(role)) }
    return listScheduleHarms(createLog(shopAndMail, { ...update(), instar }), status).length
  }
  expect([count('primary'), count('master')]).toEqual([0, 1])
})
