// A check has time limits, which must not decide the outcome of a test.

import { onTestFinished, vi } from 'vitest'
import { checkUpgrade, type CheckReport, type CheckUpgradeInit } from '../src/index.js'

/** Runs `checkUpgrade` without a time limit for its search. The seed is 1, unless `init` has another. */
export function checkWithoutTimeLimit(init: CheckUpgradeInit): Promise<CheckReport> {
  return checkUpgrade({ seed: 1, ...init, budget: { ...init.budget, timeMs: Infinity } })
}

/** Stops the clock of the time limits until the current test ends, so that each shrinking finishes. The test can set the clock. */
export function stopClock(): { nowMs: number } {
  const clock = { nowMs: performance.now() }
  const spy = vi.spyOn(performance, 'now').mockImplementation(() => clock.nowMs)
  onTestFinished(() => spy.mockRestore())
  return clock
}
