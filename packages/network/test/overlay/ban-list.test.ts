import { expect, test } from 'vitest'
import { BanList } from '../../src/overlay/ban-list.js'
import { banLimits } from '../../src/overlay/limits.js'

test('a ban ends after its time, and the next ban of the same peer lasts twice as long', () => {
  let nowMs = 0
  const bans = new BanList(() => nowMs)
  bans.add('a', 'it lied', 1000)
  expect([bans.has('a'), bans.has('b')]).toEqual([true, false])
  nowMs = 1000
  expect(bans.has('a')).toBe(false)
  bans.add('a', 'it lied again', 1000)
  nowMs = 2999
  expect(bans.all()).toEqual([{ peer: 'a', reason: 'it lied again', sinceMs: 1000, untilMs: 3000 }])
  // If a peer was not banned for an hour, its next ban is short again.
  nowMs = 3001 + banLimits.longestMs
  expect(bans.add('a', 'it lied', 1000).untilMs).toBe(nowMs + 1000)
})

test('a later ban never shortens an earlier one, and a full list drops its oldest ban', () => {
  const bans = new BanList(() => 0)
  bans.add('liar', 'it lied', banLimits.liarMs)
  expect(bans.add('liar', 'it stalled', 1).untilMs).toBe(banLimits.liarMs)
  for (let i = 0; i < banLimits.peersMax; i++) bans.add(`peer ${i}`, 'flood', 1000)
  expect(bans.has('liar')).toBe(false)
  expect(bans.all()).toHaveLength(banLimits.peersMax)
})
