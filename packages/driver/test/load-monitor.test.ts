import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { CallRateMonitor } from '../src/load-monitor.js'

beforeEach(() => vi.useFakeTimers())
afterEach(() => vi.useRealTimers())

it('reports the calls of each second, and only when their number has changed', () => {
  let calls = 0
  const reports: number[] = []
  const watch = new CallRateMonitor({ calls: () => calls, now: () => Date.now(), report: load => reports.push(load) })
  calls += 500
  vi.advanceTimersByTime(10_000)
  calls += 500
  vi.advanceTimersByTime(10_000)
  vi.advanceTimersByTime(10_000)
  watch.stop()
  calls += 500
  vi.advanceTimersByTime(10_000)
  expect(reports).toEqual([50, 0])
})
