import type { HostProcessStats } from '@instar/host'
import { pino } from 'pino'
import { expect, onTestFinished, test, vi } from 'vitest'
import { HostStatsCache } from '../../../src/operator/status/host-stats-cache.js'

test('polls an idle host rarely, and a host with a running call every second', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  let calls = { running: 0, total: 0, cut: 0, resent: 0 }
  const held = { calls: 0, bytes: 0, total: 0, refused: 0 }
  const stats = async (): Promise<HostProcessStats> => ({ facades: [], serving: true, switching: false, calls, held })
  let polls = 0
  const cache = new HostStatsCache({
    host: { stats, callCount: () => calls.total },
    onUpdate: () => polls++,
    now: () => Date.now(),
    log: pino({ level: 'silent' })
  })
  const pollsWithin = async (ms: number): Promise<number> => {
    polls = 0
    await vi.advanceTimersByTimeAsync(ms)
    return polls
  }
  await pollsWithin(10_000)
  expect(await pollsWithin(60_000)).toBe(6)
  calls = { ...calls, running: 1, total: 1 }
  expect(await pollsWithin(60_000)).toBe(60)
  cache.close()
})
