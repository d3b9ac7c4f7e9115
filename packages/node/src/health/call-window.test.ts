import { describe, expect, it } from 'vitest'
import { CallWindow } from './call-window.js'

const minutesMs = 60_000

function call(window: CallWindow, caller: string, calls: number, errors = 0): void {
  const account = window.accountOf(caller)
  account.calls += calls
  account.errors += errors
}

describe('a sliding window of calls', () => {
  it('returns calls and errors of each caller', () => {
    const window = new CallWindow(() => 0)
    call(window, 'a', 10, 5)
    call(window, 'b', 30)
    expect(window.figures()).toEqual({
      calls: 40,
      errors: 5,
      callers: 2,
      shares: 0.5,
      failing: [{ caller: 'a', calls: 10, errors: 5, uncertain: 0 }]
    })
    expect(window.answered()).toBe(35)
  })

  it('does not count a caller without a finished call', () => {
    const window = new CallWindow(() => 0)
    window.accountOf('a')
    expect(window.figures()).toMatchObject({ callers: 0, shares: 0 })
  })

  it('counts a caller once even if it appears in both halves of the window, and drops old calls', () => {
    let now = 0
    const window = new CallWindow(() => now)
    call(window, 'a', 2000, 1000)
    now += 10 * minutesMs
    window.rotate()
    call(window, 'a', 1000)
    expect(window.figures().failing).toEqual([{ caller: 'a', calls: 3000, errors: 1000, uncertain: 0 }])
    now += 10 * minutesMs
    window.rotate()
    expect(window.figures()).toMatchObject({ calls: 1000, errors: 0 })
    expect(window.answered()).toBe(2000)
  })

  it('covers at least a thousand calls, even if that takes long', () => {
    let now = 0
    const window = new CallWindow(() => now)
    call(window, 'a', 999)
    for (let i = 0; i < 100; i++) {
      now += 10 * minutesMs
      window.rotate()
    }
    expect(window.figures().calls).toBe(999)
  })

  it('keeps the totals correct with more callers than it tracks individually', () => {
    const window = new CallWindow(() => 0)
    for (let i = 0; i < 10_000; i++) call(window, `caller ${i}`, 4, i % 2)
    const { failing, ...sums } = window.figures()
    expect(sums).toEqual({ calls: 40_000, errors: 5000, callers: 10_000, shares: 1250 })
    expect(failing).toHaveLength(256)
    expect(window.answered()).toBe(35_000)
  })

  it('starts from zero after a clear, and ignores calls that began before', () => {
    const window = new CallWindow(() => 0)
    const before = window.accountOf('a')
    call(window, 'a', 5)
    window.clear()
    before.calls++
    expect(window.figures().calls).toBe(0)
    expect(window.answered()).toBe(0)
  })
})
