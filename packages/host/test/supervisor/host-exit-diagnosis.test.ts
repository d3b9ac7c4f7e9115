import type { HostPlan, SimulationPlan } from '@instar/formats'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import { describe, expect, it } from 'vitest'
import {
  diagnoseHostExit,
  didCallCrashHost,
  isExitUnrelatedToStateBuild
} from '../../src/supervisor/host-exit-diagnosis.js'
import type { HostProcessExit, ServedCall, StackSnapshot } from '../../src/protocol/watchdog-report.js'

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

const exited: HostProcessExit = { code: 9, signal: null, lastStderr: '', uptimeMs: 1 }
const stalled: HostProcessExit = {
  ...exited,
  code: null,
  signal: 'SIGKILL',
  watch: { type: 'stalled', silentMs: 3000, frames: [] }
}
const endedFor = (call: ServedCall | null): HostProcessExit => ({
  ...exited,
  watch: { type: 'ending', frames: [], call }
})
const served = (revision: number): ServedCall => ({ caller: 'me', revision, method: 'add' })

describe('a process that exited and reported which call it was running', () => {
  const others = [...running(1, 'other'), ...running(2, 'another')]
  const both = [facade(1, 'object'), facade(2, 'future')]

  it('causes a ban of that call, and of no other running call', () => {
    const ending = diagnoseHostExit(endedFor(served(1)), planOf(1), [facade(1, 'object')], [...running(1), ...others])
    expect(ending).toMatchObject({
      cause: 'it exited with code 9, while Counter version 1, add ran',
      blame: { revision: 1, role: 'object' },
      by: { caller: 'me', revision: 1 },
      culprit: { caller: 'me', revision: 1, method: 'add' }
    })
    expect([...running(1), ...others].map(call => didCallCrashHost(ending, call))).toEqual([true, false, false])
  })

  it('blames a newer simulation object that has a shadow, and bans no call of the older version (P2)', () => {
    const plan = planOf(1, { future: [{ ...simulation(2), model: 'shadowed' }] })
    const ending = diagnoseHostExit(endedFor(served(1)), plan, both, [...running(1), ...others])
    expect(ending).toMatchObject({ blame: { revision: 2, role: 'future' }, by: { revision: 1 }, culprit: undefined })
    expect(didCallCrashHost(ending, running(1)[0]!)).toBe(false)
  })

  it('names no caller if the code ran outside any call', () => {
    const ownEnding = diagnoseHostExit(endedFor(null), planOf(1), both, others)
    expect(ownEnding).toMatchObject({ kind: 'crashed', blame: undefined, by: undefined, culprit: undefined })
    expect(ownEnding.cause).toBe('it exited with code 9')
  })
})

it('names no cause if memory runs out outside any call, because earlier calls may have filled it', () => {
  const snapshots: StackSnapshot[] = [
    { frames: [], call: null },
    { frames: [{ function: 'processTimers', of: 'process' }] }
  ]
  for (const snapshot of snapshots)
    for (const underWay of [[], running(1)]) {
      const full: HostProcessExit = { ...stalled, watch: { type: 'memory', usedMiB: 2, limitMiB: 1, ...snapshot } }
      const ending = diagnoseHostExit(full, planOf(1), [facade(1, 'object')], underWay)
      expect(ending).toMatchObject({ blame: undefined, by: undefined, culprit: undefined })
    }
})

it('fails no waiting call if an answered call of the same caller has started the work', () => {
  const ending = diagnoseHostExit(
    endedFor({ ...served(1), isAnswered: true }),
    planOf(1),
    [facade(1, 'object')],
    running(1)
  )
  expect(didCallCrashHost(ending, running(1)[0]!)).toBe(false)
})

it('does not fail a queued call with its host, so that its sender keeps it', () => {
  const queued = { ...running(1)[0]!, hops: 1, session: 's' }
  expect(
    didCallCrashHost(diagnoseHostExit(endedFor(served(1)), planOf(1), [facade(1, 'object')], [queued]), queued)
  ).toBe(false)
})

describe('a process that exited without a report', () => {
  const before = [facade(1, 'object'), facade(2, 'future')]

  it('is blamed on its only running call', () => {
    expect(diagnoseHostExit(exited, planOf(1), [facade(1, 'object')], running(1))).toMatchObject({
      blame: { revision: 1 },
      by: { caller: 'me' }
    })
    const plan = planOf(1, { future: [simulation(2)] })
    expect(diagnoseHostExit(exited, plan, before, running(2)).blame).toMatchObject({ revision: 2, role: 'future' })
  })

  it('has an unknown cause if several callers had running calls', () => {
    const ending = diagnoseHostExit(exited, planOf(1), before, [...running(1), ...running(1, 'other')])
    expect(ending).toMatchObject({ by: undefined, culprit: undefined })
    expect(didCallCrashHost(ending, running(1)[0]!)).toBe(false)
  })

  it('is blamed on the call in an earlier memory report only if it ran out of memory', () => {
    const seen: HostProcessExit = { ...exited, watch: { type: 'seen', frames: [], call: served(1) } }
    expect(diagnoseHostExit(seen, planOf(1), before, running(1, 'other')).by).toMatchObject({ caller: 'other' })
    const full = { ...seen, lastStderr: 'FATAL ERROR: Reached heap limit' }
    expect(diagnoseHostExit(full, planOf(1), before, running(1, 'other')).by).toMatchObject({ caller: 'me' })
  })

  it('is not blamed on its code if it was killed from outside', () => {
    const killed: HostProcessExit = { ...exited, code: null, signal: 'SIGKILL' }
    expect(diagnoseHostExit(killed, planOf(1), before, running(1))).toMatchObject({
      kind: undefined,
      by: undefined,
      culprit: undefined
    })
  })
})

it('a blocked event loop is blamed on the only method that was running', () => {
  const plan = planOf(1, { future: [simulation(2)] })
  const facades = [facade(1, 'object'), facade(2, 'future')]
  expect(diagnoseHostExit(stalled, plan, facades, running(1)).blame).toMatchObject({ revision: 1, role: 'object' })
})

describe('the end of a host that builds a new state', () => {
  const isUnrelated = (exit: HostProcessExit) =>
    isExitUnrelatedToStateBuild(diagnoseHostExit(exit, planOf(1), [facade(1, 'object')], running(1)))

  it('counts against the upgrade if the memory filled up outside any call', () => {
    const watch = { type: 'seen', frames: [], call: null } as const
    expect(isUnrelated({ ...exited, watch, lastStderr: 'FATAL ERROR: Reached heap limit' })).toBe(false)
  })

  it('does not count against the upgrade if a call or an outside kill caused it', () => {
    expect(isUnrelated(endedFor(served(1)))).toBe(true)
    expect(isUnrelated({ ...exited, code: null, signal: 'SIGKILL' })).toBe(true)
  })
})
