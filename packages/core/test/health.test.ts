import { expect, it } from 'vitest'
import { resolveHealthPolicy } from '@instar/formats'
import {
  createTrialMonitor,
  evaluateHealth,
  findTrialCommitBlocker,
  type TrialMonitor
} from '../src/health/evaluate-health.js'
import { Simulation } from './simulation.js'

const policy = resolveHealthPolicy(undefined)
const watchOf = (over: Partial<TrialMonitor>): TrialMonitor => ({
  ...createTrialMonitor({ wallMs: 0, monoMs: 0 }),
  ...over
})
const withCalls = (errors: number, calls: number, errorsBefore = 0, callsBefore = 1000) =>
  watchOf({ figures: { errors, calls }, before: { errors: errorsBefore, calls: callsBefore } })

it.each([
  [5, 20, 0, 1000, true],
  [5, 100, 0, 0, true],
  [4, 20, 0, 1000, false],
  [19, 19, 0, 1000, false],
  [49, 1000, 0, 1000, false],
  [10, 20, 300, 1000, false],
  [3700, 10_000, 3000, 10_000, true],
  [40, 40, 500, 1000, true],
  [100, 100, 1, 3, true],
  [100, 100, 100, 100, false]
])(
  '%i errors in %i calls, after %i in %i before, make a version fail: %s',
  (errors, calls, errorsBefore, callsBefore, fails) => {
    expect(evaluateHealth(withCalls(errors, calls, errorsBefore, callsBefore), policy) !== undefined).toBe(fails)
  }
)

it.each([1, 3, 10, 30, 70])(
  'an unchanged error rate of %i in a hundred fails at most 10 of 1,000 trials (seed 1)',
  percent => {
    const dice = new Simulation({ peers: 0, seed: 1 })
    const isError = (): boolean => dice.random(100) < percent
    const fails = (): boolean => {
      const watch = withCalls(0, 0, Array.from({ length: 1000 }).filter(isError).length)
      for (let calls = 1, errors = 0; calls <= 300; calls++) {
        watch.figures = { calls, errors: isError() ? ++errors : errors }
        if (evaluateHealth(watch, policy) !== undefined) return true
      }
      return false
    }
    expect(Array.from({ length: 1000 }).filter(fails).length).toBeLessThanOrEqual(10)
  }
)

it.each([
  [1, 0, false],
  [2, 0, true],
  [2, 1, true],
  [2, 2, false],
  [3, 2, true],
  [9, 3, false]
])('%i crashes, after %i of the previous version, make a version fail: %s', (crashes, crashesBefore, fails) => {
  expect(evaluateHealth(watchOf({ crashes, crashesBefore }), policy) !== undefined).toBe(fails)
})

it('one crash in a first start fails a version, even if the previous one has crashed twice', () => {
  const lastCrash = {
    cause: { code: 'crashes', words: 'it exited', withOutput: 'it exited' },
    call: undefined,
    isFirstStart: true
  } as const
  expect(evaluateHealth(watchOf({ crashes: 1, crashesBefore: 2, lastCrash }), policy)?.words).toContain('first start')
})

it('a few errors at a quiet peer delay the commit by ten minutes, and five delay it until more calls come', () => {
  expect(findTrialCommitBlocker(withCalls(1, 2), policy, 599_000)).toMatch(/too few for a verdict/)
  expect(findTrialCommitBlocker(withCalls(1, 2), policy, 600_000)).toBeUndefined()
  expect(findTrialCommitBlocker(withCalls(5, 6), policy, 86_400_000)).toMatch(/too few for a verdict/)
})
