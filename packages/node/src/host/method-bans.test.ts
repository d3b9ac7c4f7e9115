import { defined } from '@instar/core'
import { describe, expect, it } from 'vitest'
import { MethodBans } from './method-bans.js'

const minute = 60_000
const certified = 'certified'

function create() {
  let nowMs = 0
  const bans = new MethodBans({ now: () => nowMs, isVouched: caller => caller === certified })
  return {
    pass: (ms: number) => (nowMs += ms),
    clear: () => bans.clear(),
    add: (caller: string | undefined, method = 'spin', revision = 1) =>
      bans.add({ className: 'Counter', revision, method, ...defined({ caller }) }, 'it stood still', revision > 1),
    refuse: (caller: string, method = 'spin', revision = 1, over = {}) =>
      bans.refuse({
        ...{ version: revision, className: 'Counter', seq: 0, doneBelow: 0, remainingMs: 1000, ...over },
        ...{ revision, method, caller }
      })
  }
}

describe('a call that crashed the host process', () => {
  it("counts a caller and its timers as one caller, and never bans a vouched caller's timers because of other callers", () => {
    const { add, refuse } = create()
    for (const caller of ['a', 'timer of a', 'timer of b']) add(caller)
    expect([refuse('timer of a')?.code, refuse('timer of c')]).toEqual(['MethodBanned', undefined])
    add('d')
    expect([refuse('timer of c')?.code, refuse(`timer of ${certified}`)]).toEqual(['Busy', undefined])
  })

  it('bans the method for its caller only, twice as long each time, and for six hours at most', () => {
    const { add, pass, refuse } = create()
    expect(refuse('heavy')).toBeUndefined()
    for (const pauseMin of [0.5, 1, 2, 4, 8, 16, 32, 64, 128, 256, 360, 360]) {
      add('heavy')
      pass(pauseMin * minute - 1)
      expect(refuse('heavy')).toMatchObject({
        code: 'MethodBanned',
        message: 'spin is banned for this caller for 1 s, because its last call ended the host process: it stood still',
        detail: { executed: 'no', retryAfterMs: 1 }
      })
      expect(refuse('other')).toBeUndefined()
      expect(refuse('heavy', 'get')).toBeUndefined()
      expect(refuse('heavy', 'spin', 2)).toBeUndefined()
      expect(refuse('heavy', 'spin', 1, { isProbe: true })).toBeUndefined()
      pass(1)
      expect(refuse('heavy')).toBeUndefined()
    }
  })

  it('bans the method for all callers without a certificate after three callers have crashed the host', () => {
    const { add, pass, refuse } = create()
    add('a')
    add('b')
    expect(refuse('c')).toBeUndefined()
    add('c')
    expect(refuse('d')).toMatchObject({
      code: 'Busy',
      message: expect.stringMatching(/^spin is banned for callers without a certificate for 30 s/) as string,
      detail: { executed: 'no', retryAfterMs: 30_000 }
    })
    expect(refuse('d', 'get')).toBeUndefined()
    expect(refuse(certified)).toBeUndefined()
    // After each ban expires, a new caller crashes the host again. The ban doubles each time, up to ten minutes.
    const pausesMin = Array.from({ length: 6 }, (_, i) => {
      pass(30 * minute)
      expect(refuse('d')).toBeUndefined()
      add(`more ${i}`)
      return (refuse('d')?.detail.retryAfterMs ?? 0) / minute
    })
    expect(pausesMin).toEqual([1, 2, 4, 8, 10, 10])
  })

  it('bans all methods of a version that does not run yet, and for longer', () => {
    const { add, pass, refuse } = create()
    for (const [caller, method] of [
      ['a', 'spin'],
      ['b', 'fill'],
      ['c', 'exit']
    ] as const)
      add(caller, method, 2)
    expect(refuse('d', 'get', 2)?.code).toBe('Busy')
    expect(refuse('d', 'get', 1)).toBeUndefined()
    expect(refuse(certified, 'get', 2)).toBeUndefined()
    for (let i = 0; i < 12; i++) {
      pass(360 * minute)
      add(`more ${i}`, 'get', 2)
    }
    expect(refuse('d', 'get', 2)?.detail.retryAfterMs).toBe(360 * minute)
  })

  it('bans the method for all callers without a certificate at once if the caller is unknown', () => {
    const { add, refuse } = create()
    add(undefined)
    expect(refuse('any caller')?.code).toBe('Busy')
  })

  it('no longer causes a ban after different code was started', () => {
    const { add, clear, refuse } = create()
    for (const caller of ['a', 'b', 'c']) add(caller)
    clear()
    expect(refuse('a')).toBeUndefined()
    expect(refuse('d')).toBeUndefined()
  })
})
