import { expect, it } from 'vitest'
import { CallStatsWindow } from '../src/health-monitor.js'

it('drops an error only after ten more minutes and a thousand more calls', () => {
  const window = new CallStatsWindow(0)
  const errorsAfter = (calls: number, minute: number): number => {
    for (let i = 0; i < calls; i++) window.count(1)
    window.rotate(minute * 60_000)
    return window.figures().errors
  }
  window.count(1, 1)
  expect([
    errorsAfter(1, 20),
    errorsAfter(1, 40),
    errorsAfter(1000, 60),
    errorsAfter(1000, 69),
    errorsAfter(0, 70)
  ]).toEqual([1, 1, 1, 1, 0])
  expect([window.figures().calls, window.answered]).toEqual([1000, 2002])
})
