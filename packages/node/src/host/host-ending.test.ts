import type { HostPlan, SimulationPlan } from '@instar/core'
import type { FacadeDescription } from '@instar/simulator-runtime/host'
import { describe, expect, it } from 'vitest'
import type { CalledBy } from './caller-history.js'
import { didCrashHost, isUnrelatedToBuild, judge } from './host-ending.js'
import type { ProcessExit } from './process-exit.js'
import type { ServedCall } from './served-call.js'
import type { StackSnapshot } from './watch-report.js'

const code = { bundle: 'b'.repeat(64), entry: 'code.mjs' }
const simulation = (revision: number): SimulationPlan => ({ ...code, revision, model: 'direct' })
const limits = { loadMs: 1, drainMs: 1, transformMs: 1, heapMiB: 1 }

const planOf = (object: number, over: Partial<HostPlan> = {}): HostPlan => ({
  format: 1,
  plan: 1,
  className: 'Counter',
  object: { ...code, version: object, chainId: '0'.repeat(16), revision: object },
  past: [],
  future: [],
  steps: [],
  rollBack: undefined,
  durability: 'os',
  limits,
  ...over
})
const facade = (revision: number, role: FacadeDescription['role']): FacadeDescription => ({
  revision,
  role,
  className: 'Counter',
  implementation: '',
  methods: [{ name: 'add', kind: 'command' }]
})
const running = (revision: number, caller = 'me') => [{ className: 'Counter', revision, method: 'add', caller }]

const exited: ProcessExit = { code: 9, signal: null, lastStderr: '', uptimeMs: 1 }
const stalled: ProcessExit = {
  ...exited,
  code: null,
  signal: 'SIGKILL',
  watch: { type: 'stalled', silentMs: 3000, frames: [] }
}
const endedFor = (call: ServedCall | null): ProcessExit => ({ ...exited, watch: { type: 'ending', frames: [], call } })
const served = (revision: number, hops = 0): ServedCall => ({ caller: 'me', revision, method: 'add', hops })

describe('a process that exited and reported which call it was running', () => {
  const others = [...running(1, 'other'), ...running(2, 'another')]
  const both = [facade(1, 'object'), facade(2, 'future')]

  it('causes a ban of that call, and of no other running call', () => {
    const ending = judge(endedFor(served(1)), planOf(1), [facade(1, 'object')], [...running(1), ...others])
    expect(ending).toMatchObject({
      cause: 'it exited with code 9, while Counter version 1, add ran',
      blame: { revision: 1, role: 'object' },
      by: { caller: 'me', revision: 1 },
      refused: { caller: 'me', revision: 1, method: 'add' }
    })
    expect([...running(1), ...others].map(call => didCrashHost(ending, call))).toEqual([true, false, false])
  })

  it('marks a call that came through other objects', () => {
    expect(judge(endedFor(served(1, 2)), planOf(1), [facade(1, 'object')], []).by).toMatchObject({ isForwarded: true })
  })

  it("does not take an object's call to itself for the probe of the same method", () => {
    const probe = { ...running(1)[0]!, isProbe: true } as const
    const ending = judge(endedFor(served(1, 1)), planOf(1), [facade(1, 'object')], [probe])
    expect(ending.by).toMatchObject({ isForwarded: true })
    expect(didCrashHost(ending, probe)).toBe(false)
  })

  it('blames a newer simulation object that has a shadow, and bans no call of the older version (P2)', () => {
    const plan = planOf(1, { future: [{ ...simulation(2), model: 'shadowed' }] })
    const ending = judge(endedFor(served(1)), plan, both, [...running(1), ...others])
    expect(ending).toMatchObject({ blame: { revision: 2, role: 'future' }, by: { revision: 1 }, refused: undefined })
    expect(didCrashHost(ending, running(1)[0]!)).toBe(false)
  })

  it('names no caller if the code ran outside any call or for a health probe', () => {
    const ownEnding = judge(endedFor(null), planOf(1), both, others)
    expect(ownEnding).toMatchObject({ kind: 'crashed', blame: undefined, by: undefined, refused: undefined })
    expect(ownEnding.cause).toBe('it exited with code 9')
    const probe = { ...running(2)[0]!, isProbe: true as const }
    expect(judge(endedFor(served(2)), planOf(1), both, [probe])).toMatchObject({ by: undefined, refused: undefined })
  })
})

it('names no cause if memory runs out outside any call, because earlier calls may have filled it', () => {
  const snapshots: StackSnapshot[] = [
    { frames: [], call: null },
    { frames: [{ function: 'processTimers', of: 'process' }] }
  ]
  for (const snapshot of snapshots)
    for (const underWay of [[], running(1)]) {
      const full: ProcessExit = { ...stalled, watch: { type: 'memory', usedMiB: 2, limitMiB: 1, ...snapshot } }
      const ending = judge(full, planOf(1), [facade(1, 'object')], underWay)
      expect(ending).toMatchObject({ blame: undefined, by: 'unknown', refused: undefined })
    }
})

describe('a failure that another caller can have caused is no evidence', () => {
  const probe = { ...running(1)[0]!, isProbe: true as const }
  const causeOf = (watch: NonNullable<ProcessExit['watch']>, underWay: Parameters<typeof judge>[3]) =>
    judge({ ...stalled, watch }, planOf(1), [facade(1, 'object')], underWay).by

  it('if the memory is full while calls of other callers wait', () => {
    const full = { type: 'memory', usedMiB: 2, limitMiB: 1, frames: [], call: served(1) } as const
    expect(causeOf(full, [...running(1), ...running(1, 'other')])).toMatchObject({ caller: 'me', isUncertain: true })
    expect(causeOf(full, [probe, ...running(1, 'other')])).toBe('unknown')
    expect(causeOf(full, running(1))).toEqual({ caller: 'me', revision: 1 })
  })

  it('if the memory is full during a probe, because earlier calls may have filled it', () => {
    expect(causeOf({ type: 'memory', usedMiB: 2, limitMiB: 1, frames: [], call: served(1) }, [probe])).toBe('unknown')
  })

  it('if native code crashes, because the code of an earlier call may still be running', () => {
    const crashed: ProcessExit = { ...exited, code: null, signal: 'SIGSEGV' }
    const endingOf = (underWay: Parameters<typeof judge>[3]) =>
      judge(crashed, planOf(1), [facade(1, 'object')], underWay)
    expect(endingOf([])).toMatchObject({ kind: 'crashed', by: 'unknown' })
    expect(endingOf([probe])).toMatchObject({ by: 'unknown', refused: undefined })
    expect(endingOf(running(1))).toMatchObject({ by: { caller: 'me', isUncertain: true }, refused: { caller: 'me' } })
  })

  it("and does not fail the probe if another call of the probe's method may have blocked the host", () => {
    const [other] = running(1, 'other')
    const ending = judge(stalled, planOf(1), [facade(1, 'object')], [probe, other!])
    expect([probe, other!].map(call => didCrashHost(ending, call))).toEqual([false, true])
  })

  it('if the host is blocked outside any call, because an earlier call may have queued the work', () => {
    const watch = { type: 'stalled', silentMs: 1, frames: [], call: null } as const
    const causes = (['trusted', 'nobody'] as const).map(
      calledBy => judge({ ...stalled, watch }, planOf(1), [], [], calledBy).by
    )
    expect(causes).toEqual(['unknown', undefined])
  })

  it("if a stranger has called, because a running call may wait for a batch with the stranger's input", () => {
    const mayBeByStrangers = (call: ServedCall | null, calledBy: CalledBy) =>
      judge({ ...exited, watch: { type: 'ending', frames: [], call } }, planOf(1), [], [], calledBy).mayBeByStrangers
    expect(mayBeByStrangers(null, 'stranger')).toBe(true)
    expect(mayBeByStrangers({ ...served(1), isAnswered: true }, 'stranger')).toBe(true)
    expect(mayBeByStrangers(null, 'forwarder')).toBe(true)
    expect(mayBeByStrangers(null, 'trusted')).toBe(false)
    expect(mayBeByStrangers(served(1), 'stranger')).toBe(true)
  })

  it('and fails no waiting call if an answered call of the same caller has started the work', () => {
    const watch = { type: 'stalled', silentMs: 1, frames: [], call: { ...served(1), isAnswered: true } } as const
    const ending = judge({ ...stalled, watch }, planOf(1), [facade(1, 'object')], running(1), 'forwarder')
    expect(didCrashHost(ending, running(1)[0]!, true, 'forwarder')).toBe(false)
  })

  it.each<[string, ProcessExit['watch']]>([
    ['blocks the host', { type: 'stalled', silentMs: 1, frames: [], call: { ...served(1), hops: 1, session: 's' } }],
    ['crashes the host', { type: 'ending', frames: [], call: { ...served(1), hops: 1, session: 's' } }],
    ['blocks the host in native code', { type: 'stalled', silentMs: 1, frames: [] }],
    [
      'fills the memory',
      { type: 'memory', usedMiB: 2, limitMiB: 1, frames: [], call: { ...served(1), hops: 1, session: 's' } }
    ]
  ])('and fails a queued call that %s only if it had the host to itself', (_, watch) => {
    const queued = { ...running(1)[0]!, hops: 1, session: 's' }
    const ending = judge({ ...exited, watch: watch! }, planOf(1), [facade(1, 'object')], [queued], 'forwarder')
    const fails = (hasSharedHost: boolean) => didCrashHost(ending, { ...queued, hasSharedHost }, true, 'forwarder')
    expect([fails(true), fails(false)]).toEqual([false, true])
  })

  it('if the watchdog could not see which call blocked the host', () => {
    const unseen = { type: 'stalled', silentMs: 1, frames: [] } as const
    expect([causeOf(unseen, []), causeOf(unseen, [probe])]).toEqual(['unknown', 'unknown'])
    expect(causeOf(unseen, running(1))).toMatchObject({ isUncertain: true })
  })
})

describe('a process that exited without a report', () => {
  const before = [facade(1, 'object'), facade(2, 'future')]

  it('is blamed on its only running call', () => {
    expect(judge(exited, planOf(1), [facade(1, 'object')], running(1))).toMatchObject({
      blame: { revision: 1 },
      by: { caller: 'me' }
    })
    const plan = planOf(1, { future: [simulation(2)] })
    expect(judge(exited, plan, before, running(2)).blame).toMatchObject({ revision: 2, role: 'future' })
  })

  it('has an unknown cause if several callers had running calls', () => {
    const ending = judge(exited, planOf(1), before, [...running(1), ...running(1, 'other')])
    expect(ending).toMatchObject({ by: 'unknown', refused: undefined })
    expect(didCrashHost(ending, running(1)[0]!)).toBe(false)
  })

  it('has an unknown cause if a call was running during a health probe', () => {
    const probe = { ...running(2, 'self')[0]!, isProbe: true as const }
    expect(judge(exited, planOf(1), before, [probe, ...running(2)])).toMatchObject({
      by: 'unknown',
      refused: undefined
    })
  })

  it('is blamed on the caller of all running calls, but none of the calls is banned', () => {
    expect(judge(exited, planOf(1), before, [...running(1), ...running(2)])).toMatchObject({
      by: { caller: 'me', revision: 1 },
      refused: undefined
    })
  })

  it('is blamed on the call in an earlier memory report only if it ran out of memory', () => {
    const seen: ProcessExit = { ...exited, watch: { type: 'seen', frames: [], call: served(1) } }
    expect(judge(seen, planOf(1), before, running(1, 'other')).by).toMatchObject({ caller: 'other' })
    const full = { ...seen, lastStderr: 'FATAL ERROR: Reached heap limit' }
    expect(judge(full, planOf(1), before, running(1, 'other')).by).toMatchObject({ caller: 'me' })
  })

  it('is not blamed on its code if it was killed from outside', () => {
    const killed: ProcessExit = { ...exited, code: null, signal: 'SIGKILL' }
    expect(judge(killed, planOf(1), before, running(1))).toMatchObject({
      kind: undefined,
      by: 'unknown',
      refused: undefined
    })
  })
})

it('a blocked event loop is blamed on the only method that was running', () => {
  const plan = planOf(1, { future: [simulation(2)] })
  const facades = [facade(1, 'object'), facade(2, 'future')]
  expect(judge(stalled, plan, facades, running(1)).blame).toMatchObject({ revision: 1, role: 'object' })
})

describe('the end of a host that builds a new state', () => {
  const isUnrelated = (exit: ProcessExit) =>
    isUnrelatedToBuild(judge(exit, planOf(1), [facade(1, 'object')], running(1)))

  it('counts against the upgrade if the memory filled up outside any call', () => {
    const watch = { type: 'seen', frames: [], call: null } as const
    expect(isUnrelated({ ...exited, watch, lastStderr: 'FATAL ERROR: Reached heap limit' })).toBe(false)
  })

  it('does not count against the upgrade if a call or an outside kill caused it', () => {
    expect(isUnrelated(endedFor(served(1)))).toBe(true)
    expect(isUnrelated({ ...exited, code: null, signal: 'SIGKILL' })).toBe(true)
  })
})
