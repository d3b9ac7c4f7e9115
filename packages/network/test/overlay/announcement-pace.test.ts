import { expect, test } from 'vitest'
import { AnnouncementRateLimiter, defaultRates } from '../../src/overlay/announcement-pace.js'

test('urgent changes go out at once, but at most twelve a minute', () => {
  const pace = new AnnouncementRateLimiter(defaultRates, 0)
  for (let i = 0; i < 12; i++) {
    expect(pace.waitMs(true, i)).toBe(0)
    pace.recordSent(true, i)
  }
  const waitMs = pace.waitMs(true, 12)
  expect(waitMs).toBeGreaterThan(4900)
  expect(waitMs).toBeLessThanOrEqual(5000)
  expect(pace.waitMs(true, 12 + waitMs)).toBe(0)
})

test('other changes go out ten seconds after the last announcement', () => {
  const pace = new AnnouncementRateLimiter(defaultRates, 0)
  expect(pace.waitMs(false, 0)).toBe(0)
  pace.recordSent(true, 1000)
  expect(pace.waitMs(false, 2000)).toBe(9000)
  expect(pace.waitMs(true, 2000)).toBe(0)
  expect(pace.waitMs(false, 11_000)).toBe(0)
})

test('setting the clock back allows no additional announcements', () => {
  const pace = new AnnouncementRateLimiter({ ...defaultRates, urgentPerMinute: 1 }, 10_000)
  pace.recordSent(true, 10_000)
  expect(pace.waitMs(true, 0)).toBe(60_000)
})
