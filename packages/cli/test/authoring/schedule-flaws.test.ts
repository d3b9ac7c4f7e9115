import type { Strategy } from '@instar/formats'
import { expect, it } from 'vitest'
import { parseStrategy } from '../../src/options/schedule.js'
import { validateScheduleFeasibility } from '../../src/authoring/build-schedule.js'

const hourMs = 3_600_000
const north = { group: 'north', limit: 1, members: ['a', 'b', 'c'] }
const around = { nowMs: 0, stableMs: hourMs, classes: ['Client', 'Storage'], groups: [] }
const flaw = (text: string, over: Partial<typeof around> | { groups: (typeof north)[] } = {}) => {
  const schedule = {
    strategy: parseStrategy(text, 0) as Strategy,
    deadline: '1970-01-02T00:00:00.000Z',
    deadlineSpreadMs: 0
  }
  return validateScheduleFeasibility(schedule, { ...around, ...over })
}

it.each(['eager', 'at:23h', 'gradual:24h', 'canary:1%,10%,50%', 'afterClass:Storage', 'bigFlip:1h'])(
  '%s can run',
  text => expect(flaw(text)).toBeUndefined()
)

it.each([
  ['at:24h', 'The schedule at begins at 1970-01-02T00:00:00.000Z, and the deadline is'],
  ['gradual:25h', 'The schedule gradual takes 25 h'],
  ['afterClass:Sotrage', 'waits for class Sotrage, and the new version has only Client, Storage.'],
  ['bigFlip:1h and rolling:1', 'rolling only 1 at a time: leave out one of them']
])('%s can never run', (text, message) => expect(flaw(text)).toContain(message))

it('a canary needs time for its trials', () => {
  expect(flaw('canary:1%,10%', { stableMs: 12 * hourMs })).toContain('take at least 24 h before the last one begins')
})

it('the bigFlip strategy cannot run in a group whose limit is too low', () => {
  expect(flaw('bigFlip:1h', { groups: [north] })).toContain('group north allows only 1 of its 3 members')
})
