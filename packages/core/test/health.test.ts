import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { healthPolicyOf, type CallerFigures, type CallFigures, type Health } from '../src/index.js'
import { errorCause, toBefore } from '../src/lifecycle/trial/error-rate.js'
import { countCrash, createTrialWatch, judgeTrial, type Judgement } from '../src/lifecycle/trial/health.js'

function figures(...callers: ReadonlyArray<readonly [calls: number, errors: number]>): CallFigures {
  const all = callers.map(([calls, errors], i): CallerFigures => ({ caller: `caller ${i}`, calls, errors }))
  const sum = (of: (each: CallerFigures) => number): number => all.reduce((total, each) => total + of(each), 0)
  return {
    calls: sum(each => each.calls),
    errors: sum(each => each.errors),
    callers: all.length,
    shares: sum(each => each.errors / each.calls),
    failing: all.filter(each => each.errors > 0)
  }
}

const quiet = figures([1000, 0], [1000, 0])

function judge(now: CallFigures, before: CallFigures = quiet, health: Health = {}): Judgement {
  const watch = createTrialWatch({ wallMs: 0, monoMs: 0 })
  watch.before = toBefore(before)
  watch.figures = now
  watch.answered = now.calls - now.errors
  return judgeTrial(watch, healthPolicyOf({ health }), 0)
}

describe('a trial', () => {
  it('is unhealthy if three in ten calls from three callers fail, and reports the error rate before the switch', () => {
    expect(judge(figures([40, 12], [30, 9], [30, 9]))).toEqual({
      is: 'unhealthy',
      cause: '30 % of its calls failed, 0 % before the switch (30 of 100 calls, 3 of 3 callers)'
    })
  })

  it('is healthy if it fails as often as the previous version', () => {
    const usual = figures([40, 1], [30, 1], [30, 2])
    expect(judge(usual, usual)).toEqual({ is: 'healthy' })
  })

  it.each([
    [8, 20, 'healthy'],
    [8, 100, 'unhealthy'],
    [30, 90, 'unhealthy'],
    [50, 100, 'healthy']
  ])('may double a high error rate: from %i to %i in a hundred calls, it is %s', (before, now, is) => {
    const rate = (errors: number) => figures([1000, 10 * errors], [1000, 10 * errors], [1000, 10 * errors])
    const watch = createTrialWatch({ wallMs: 0, monoMs: 0 })
    Object.assign(watch, { before: toBefore(rate(before)), figures: rate(now), answered: 20 })
    expect(judgeTrial(watch, healthPolicyOf({ health: {} }), 0).is).toBe(is)
  })

  it('is unhealthy if the calls of trusted callers fail, however many calls of strangers succeed', () => {
    const trusted = figures([40, 40], [40, 40])
    expect(judge({ ...figures([40, 40], [40, 40], [5000, 0]), trusted }, { ...quiet, trusted: quiet })).toEqual({
      is: 'unhealthy',
      cause: '100 % of its calls from trusted callers failed, 0 % before the switch (80 of 80 calls, 2 of 2 callers)'
    })
  })

  it('is judged by the errors of trusted callers if only strangers had errors before the switch', () => {
    const failing = figures([40, 40], [40, 40])
    const before = { ...figures([100, 100], [100, 100], [100, 0]), trusted: figures([100, 0]) }
    expect(judge({ ...failing, trusted: failing }, before)).toMatchObject({ is: 'unhealthy' })
  })

  it('waits for more calls of trusted callers after two failed ones, but only for its idle time', () => {
    const watch = createTrialWatch({ wallMs: 0, monoMs: 0 })
    const policy = healthPolicyOf({ health: { idleCommitMs: 60_000 } })
    watch.before = toBefore({ ...quiet, trusted: figures() })
    watch.figures = { ...figures([1, 1], [1, 1], [3000, 0]), trusted: figures([1, 1], [1, 1]) }
    watch.answered = 3000
    expect(judgeTrial(watch, policy, 59_999)).toMatchObject({ is: 'undecided', byOne: true })
    expect(judgeTrial(watch, policy, 60_000)).toEqual({ is: 'healthy' })
  })

  it('is healthy if strangers have hidden an old bug of the trusted callers by successful calls', () => {
    const trusted = figures([80, 10], [80, 10])
    const before = { ...figures([80, 10], [80, 10], ...Array<[number, number]>(12).fill([100, 0])), trusted }
    expect(judge({ ...trusted, trusted }, before)).toEqual({ is: 'healthy' })
  })

  it('allows for chance if the old version had errors too, and the trial has few calls', () => {
    const before = figures([1000, 40], [1000, 40])
    expect(judge(figures([20, 3], [20, 3]), before)).toEqual({ is: 'healthy' })
    expect(judge(figures([400, 60], [400, 60]), before)).toMatchObject({ is: 'unhealthy' })
  })

  it('does not lose the baseline of trusted callers to one stranger with many failing calls', () => {
    const trusted = figures([80, 10], [80, 10])
    const before = { ...figures([80, 10], [80, 10], ...Array<[number, number]>(8).fill([300, 0])), trusted }
    const sample = { figures: { ...figures([80, 10], [80, 10], [1500, 1500]), trusted }, before: toBefore(before) }
    expect(errorCause(sample, healthPolicyOf(undefined))).toBeUndefined()
  })

  it('is not excused for the errors of strangers by those of trusted callers before the switch', () => {
    const before = {
      ...figures([12, 12], [12, 12], ...Array<[number, number]>(8).fill([300, 0])),
      trusted: figures([12, 12], [12, 12])
    }
    expect(judge({ ...figures([40, 40], [40, 40]), trusted: figures() }, before)).toMatchObject({ is: 'unhealthy' })
  })

  it('is healthy if the calls of trusted callers fail as often as before the switch', () => {
    const usual = { ...figures([40, 10], [40, 10], [5000, 0]), trusted: figures([40, 10], [40, 10]) }
    expect(judge(usual, usual)).toEqual({ is: 'healthy' })
  })

  it('is neither failed nor committed while it has fewer calls than its policy requires', () => {
    const some = figures([8, 4], [8, 4], [8, 4])
    expect(judge(some)).toMatchObject({
      is: 'undecided',
      missing: expect.stringMatching(/too many of them failed/) as string
    })
    expect(judge(some, quiet, { minCalls: 16 })).toMatchObject({ is: 'unhealthy' })
  })

  it('is healthy after enough successful calls, or after its idle time', () => {
    const watch = createTrialWatch({ wallMs: 0, monoMs: 0 })
    const policy = healthPolicyOf({ health: { idleCommitMs: 60_000 } })
    expect(judgeTrial(watch, policy, 59_999)).toMatchObject({ is: 'undecided' })
    expect(judgeTrial(watch, policy, 60_000)).toEqual({ is: 'healthy' })
    watch.answered = 20
    expect(judgeTrial(watch, policy, 0)).toEqual({ is: 'healthy' })
  })

  it('is neither failed nor committed on the results of a single caller', () => {
    expect(judge(figures([100, 100]))).toMatchObject({ is: 'undecided', byOne: true })
    expect(judge(figures([100, 100], [20, 0]))).toEqual({ is: 'healthy' })
  })

  it('is judged per call and per caller, so that neither a few busy callers nor a few occasional ones decide', () => {
    const many = Array.from({ length: 40 }, () => [5, 0] as const)
    expect(judge(figures([1000, 500], [1000, 500], ...many)).is).toBe('healthy')
    expect(judge(figures([1, 1], [1, 1], [1000, 0], [1000, 0])).is).toBe('healthy')
  })

  it('is unhealthy after two host crashes outside any call, or three caused by different callers', () => {
    const verdictOf = (...callers: Array<string | undefined>): string => {
      const watch = createTrialWatch({ wallMs: 0, monoMs: 0 })
      watch.answered = 20
      for (const caller of callers) countCrash(watch, 'it exited with code 7', caller)
      return judgeTrial(watch, healthPolicyOf(undefined), 0).is
    }
    expect(verdictOf(undefined)).toBe('healthy')
    expect(verdictOf(undefined, undefined)).toBe('unhealthy')
    expect(verdictOf('a', 'a', 'a', 'a')).toBe('healthy')
    expect(verdictOf('a', 'a', undefined)).toBe('healthy')
    expect(verdictOf('a', 'b', undefined)).toBe('unhealthy')
    expect(verdictOf('a', 'b', 'c')).toBe('unhealthy')
  })

  it('is unhealthy if it misses several probes in a row, unless the previous version missed them too', () => {
    const policy = healthPolicyOf({ health: { probe: { method: 'size', missesMax: 2 } } })
    const watch = createTrialWatch({ wallMs: 0, monoMs: 0 })
    expect(judgeTrial(watch, policy, 0)).toMatchObject({ is: 'undecided' })
    watch.probes.answered = 1
    expect(judgeTrial(watch, policy, 0)).toEqual({ is: 'healthy' })
    watch.probes.missed = 1
    expect(judgeTrial(watch, policy, 0)).toMatchObject({ is: 'undecided' })
    watch.probes.missed = 2
    expect(judgeTrial(watch, policy, 0)).toMatchObject({ is: 'unhealthy' })
    const before = createTrialWatch({ wallMs: 0, monoMs: 0 }, { missed: true })
    before.probes.missed = 9
    expect(judgeTrial(before, policy, 0)).toEqual({ is: 'healthy' })
  })

  it('is healthy once an operator has approved it', () => {
    const watch = createTrialWatch({ wallMs: 0, monoMs: 0 })
    watch.crashes.own = 9
    watch.approved = true
    expect(judgeTrial(watch, healthPolicyOf({ health: { idleCommitMs: 1000 } }), 0)).toEqual({ is: 'healthy' })
  })
})

const calls = fc.integer({ min: 1, max: 10_000 })
/** Creates random numbers of calls and errors for a caller. At most this share of the calls fails. */
const callerUpTo = (share: number) =>
  calls.chain(count => fc.tuple(fc.constant(count), fc.integer({ min: 0, max: Math.floor(count * share) })))
const anyCaller = callerUpTo(1)
const policy = fc.record({ minCalls: fc.integer({ min: 1, max: 500 }), errorPercent: fc.integer({ min: 1, max: 50 }) })
const runs = { numRuns: 300 }

describe('the error rate check', () => {
  it('never fails a version because of one caller, if the others have few errors', () => {
    const property = fc.property(
      fc.array(callerUpTo(0.05), { maxLength: 8 }),
      anyCaller,
      fc.nat(8),
      policy,
      (others, bad, at, health) => {
        const all = [...others]
        all.splice(Math.min(at, all.length), 0, bad)
        // The other callers have error rates of up to 5 %, so the health policy must tolerate at least 5 %.
        expect(
          judge(figures(...all), quiet, { ...health, errorPercent: Math.max(health.errorPercent, 5) }).is
        ).not.toBe('unhealthy')
      }
    )
    fc.assert(property, runs)
  })

  it('never fails a version that has the same errors as before the switch', () => {
    const usual = fc.array(anyCaller, { minLength: 1, maxLength: 8 })
    fc.assert(
      fc.property(usual, policy, (same, health) => {
        expect(judge(figures(...same), figures(...same), health).is).not.toBe('unhealthy')
      }),
      runs
    )
  })

  it('still fails a version when a caller without errors is left out', () => {
    fc.assert(
      fc.property(fc.array(anyCaller, { minLength: 2, maxLength: 8 }), calls, policy, (all, well, health) => {
        if (judge(figures(...all, [well, 0]), quiet, health).is !== 'unhealthy') return
        expect(judge(figures(...all), quiet, { ...health, minCalls: 1 }).is).toBe('unhealthy')
      }),
      runs
    )
  })

  it('fails a version if every caller has far more errors than before', () => {
    const failing = calls.chain(count =>
      fc.tuple(fc.constant(count + 100), fc.integer({ min: Math.ceil((count + 100) * 0.6), max: count + 100 }))
    )
    fc.assert(
      fc.property(fc.array(failing, { minLength: 2, maxLength: 8 }), all => {
        expect(judge(figures(...all), quiet, { minCalls: 100 }).is).toBe('unhealthy')
      }),
      runs
    )
  })

  it('does not depend on the order of callers', () => {
    fc.assert(
      fc.property(fc.array(anyCaller, { minLength: 1, maxLength: 8 }), policy, (all, health) => {
        const judgementOf = (of: CallFigures): string => judge(of, quiet, health).is
        expect(judgementOf(figures(...all.toReversed()))).toBe(judgementOf(figures(...all)))
      }),
      runs
    )
  })
})
