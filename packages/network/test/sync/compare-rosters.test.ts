import { type Admission } from '@instar/core'
import { expect, test } from 'vitest'
import { toSample } from '../../src/sync/compare-rosters.js'

function peersOf(length: number, admission: Admission) {
  return Array.from({ length }, () => ({ admission }))
}

const certified = (name: string): Admission => ({
  by: 'certificate',
  class: name,
  groups: [],
  serial: '0',
  fromMs: 0,
  untilMs: 1
})

test('the sample for a newcomer has each peer once, and a small class near its beginning', () => {
  const small = peersOf(3, certified('Small'))
  const peers = [...peersOf(5000, certified('Large')), ...peersOf(5000, certified('Other')), ...small]
  const sample = toSample(peers, () => true)
  expect([sample.length, new Set(sample).size]).toEqual([peers.length, peers.length])
  expect(sample.slice(0, 43).filter(peer => small.includes(peer))).toHaveLength(3)
})

test('the sample begins with one peer of each class', () => {
  const peers = Array.from({ length: 100 }, (_, i) => peersOf(i + 1, certified(`Class${i}`))).flat()
  expect(
    new Set(
      toSample(peers, () => true)
        .slice(0, 100)
        .map(({ admission }) => admission)
    ).size
  ).toBe(100)
})

test('the sample has the live peers of a class before its silent ones', () => {
  const live = peersOf(30, certified('Large'))
  const sample = toSample([...peersOf(2000, certified('Large')), ...live], peer => live.includes(peer))
  expect(sample.slice(0, 30).every(peer => live.includes(peer))).toBe(true)
})
