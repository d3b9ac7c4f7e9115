import { createPeerState, type CoreEvent, type PeerState, type VersionProgress } from '@instar/core'
import {
  appendVersion,
  defaultTiming,
  findClassLineage,
  type ClassUpgrade,
  type Descriptor,
  type HostPlan
} from '@instar/formats'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import type { HostCallHeader } from '../src/driver.js'
import { CallHealthMonitor, type CallFailure } from '../src/health-monitor.js'

const network = 'ab'.repeat(32)

function upgradeTo(version: number): ClassUpgrade {
  return {
    ...(version === 1 ? {} : { oldClass: 'Counter' }),
    newClass: 'Counter',
    bundle: network,
    entry: 'index.js',
    compatible: false,
    transform: 'none',
    state: 'managed',
    durability: 'os',
    back: 'none',
    schedule: { strategy: { type: 'eager' }, deadline: '2100-01-01T00:00:00.000Z', deadlineSpreadMs: 0 },
    probationMs: 0,
    stableMs: 0,
    health: { waitMs: version === 3 ? 5000 : 0 },
    retirement: { quietMs: 0 }
  }
}

function stateOfNetwork(): PeerState {
  const config = {
    peer: 'me',
    className: undefined,
    groups: [],
    instar: '0.0.0',
    alone: true,
    namedPeers: new Set(),
    timing: defaultTiming
  }
  const state = createPeerState(config as unknown as PeerState['config'])
  for (const version of [1, 2, 3]) {
    const descriptor = {
      format: 1,
      network,
      version,
      previous: state.log.at(-1)?.chainId ?? network,
      title: '',
      notes: '',
      createdAt: '2026-01-01T00:00:00.000Z',
      runtime: '>=0.0.0',
      supersedes: [],
      classes: [upgradeTo(version)]
    } as Descriptor
    state.log = appendVersion(state.log, descriptor)
  }
  state.lineage = findClassLineage(state.log, 'Counter', 1)
  state.running = 1
  return state
}

const call = { revision: 1, method: 'add', caller: 'ada' }
const threw = { code: 'OutOfContract' } as const

let state: PeerState
let facts: CoreEvent[]
let isDiskAtFault: boolean
let watch: CallHealthMonitor
beforeEach(() => {
  vi.useFakeTimers()
  state = stateOfNetwork()
  facts = []
  isDiskAtFault = false
  watch = new CallHealthMonitor({
    state: () => state,
    input: fact => facts.push(fact),
    isDiskAtFault: () => isDiskAtFault,
    now: () => Date.now()
  })
  watch.onStateChanged()
})
afterEach(() => {
  watch.stop()
  vi.useRealTimers()
})

type TimedFailure = CallFailure & { readonly elapsedMs?: number }

function answer(failure?: TimedFailure, over: Partial<HostCallHeader> = {}): void {
  watch.recordResponse(watch.selectWindow({ ...call, ...over }), { ...call, ...over }, failure?.elapsedMs ?? 1, failure)
}

function beginTrial(version: number, round = 0): void {
  state.running = version
  state.versions.set(version, { version, phase: 'trial', trial: { round } } as VersionProgress)
  watch.onStateChanged()
}

function lastReport(): CoreEvent | undefined {
  vi.advanceTimersByTime(1000)
  return facts.at(-1)
}

it('reports a trial with the calls of the old version, and with the last failed call', () => {
  answer()
  answer(threw)
  expect(lastReport()).toBeUndefined()
  const begunBefore = watch.selectWindow(call)
  beginTrial(2)
  watch.recordResponse(begunBefore, call, 1)
  answer(threw)
  const before = { calls: 2, errors: 1 }
  expect(lastReport()).toMatchObject({ version: 2, figures: { calls: 1, errors: 1 }, before, lastError: call })
  beginTrial(2, 1)
  expect(lastReport()).toMatchObject({ round: 1, figures: { calls: 0 }, before })
})

it.each<[TimedFailure, number, number]>([
  [threw, 1, 1],
  [{ code: 'Failed' }, 1, 0],
  [{ code: 'Failed', status: 503 }, 1, 1],
  [{ code: 'Failed', status: 501 }, 1, 0],
  [{ code: 'Failed', status: 505 }, 1, 0],
  [{ code: 'InvalidInput' }, 0, 0],
  [{ code: 'Disallowed' }, 0, 0],
  [{ code: 'DeadlineExceeded', elapsedMs: 100 }, 0, 0],
  [{ code: 'DeadlineExceeded', elapsedMs: 10_000 }, 1, 1]
])('counts %j as %i calls and %i errors', (failure, calls, errors) => {
  beginTrial(2)
  answer(failure)
  expect(lastReport()).toMatchObject({ figures: { calls, errors } })
})

it.each<[TimedFailure | undefined, number, number, number]>([
  [undefined, 1, 1, 1],
  [{ code: 'Failed', status: 304 }, 1, 1, 1],
  [{ code: 'Failed', status: 403 }, 1, 0, 1],
  [{ code: 'Failed', status: 501 }, 1, 0, 1],
  [{ code: 'Failed' }, 1, 0, 1],
  [{ code: 'InvalidInput' }, 1, 0, 1],
  [threw, 1, 0, 1],
  [{ code: 'Disallowed' }, 0, 0, 0],
  [{ code: 'DeadlineExceeded', elapsedMs: 100 }, 0, 0, 0],
  [{ code: 'DeadlineExceeded', elapsedMs: 3000 }, 0, 0, 1]
])('counts %j as %i answers, %i accepted calls and %i times', (failure, count, accepted, timed) => {
  beginTrial(2)
  answer(failure)
  expect(lastReport()).toMatchObject({ answers: { count, accepted, timed } })
})

it.each([
  [[0, 0.2, 60_000], 1],
  [[3, 1000, 60_000], 1000],
  [[3, 1001, 60_000], 1091],
  [[3, 1e9, 1e9], 1_024_000]
])('reports the median of %j as %i ms, also for the old version', (times, medianMs) => {
  for (const ms of times) watch.recordResponse(watch.selectWindow(call), call, ms)
  beginTrial(2)
  expect(lastReport()).toMatchObject({ answers: { timed: 0 }, answersBefore: { timed: 3, medianMs } })
})

it('counts neither probes, nor built-in methods, nor errors on a full disk', () => {
  beginTrial(2)
  answer(threw, { isProbe: true })
  answer(undefined, { method: '$contract' })
  isDiskAtFault = true
  answer(threw)
  expect(lastReport()).toMatchObject({ figures: { calls: 0 } })
  expect(facts).toContainEqual({ fact: 'machineFault' })
})

it('compares the calls of a simulation object with those of the running version', () => {
  state.versions.set(2, { version: 2, phase: 'waiting' } as VersionProgress)
  watch.onStateChanged()
  answer()
  answer(threw, { revision: 2 })
  expect(lastReport()).toMatchObject({ version: 2, figures: { calls: 1, errors: 1 }, before: { calls: 1, errors: 0 } })
})

it("starts counting only after the policy's waiting time", () => {
  beginTrial(3)
  answer(threw)
  vi.advanceTimersByTime(5000)
  answer()
  expect(lastReport()).toMatchObject({ figures: { calls: 1, errors: 0 } })
})

it('counts outgoing calls apart, for the version and the host that have made them', () => {
  const lastError = { receiver: 'bob', method: 'keep', code: 'InvalidInput' }
  const made = (plan: number, version: number, calls: number) =>
    watch.recordOutgoingCalls(plan, { version, calls, errors: 1, lastError })
  const before = { calls: 100, errors: 1 }
  state.host.plan = { plan: 7 } as HostPlan
  state.versions.set(2, { version: 2, phase: 'waiting' } as VersionProgress)
  watch.onStateChanged()
  made(7, 1, 100)
  made(7, 2, 3)
  expect(lastReport()).toMatchObject({ version: 2, outgoing: { figures: { calls: 3, errors: 1 }, before } })
  state.host.plan = { plan: 8 } as HostPlan
  beginTrial(2)
  made(7, 1, 50)
  // The past simulation object belongs to the release on trial.
  made(8, 1, 4)
  made(8, 2, 5)
  expect(lastReport()).toMatchObject({
    figures: { calls: 0 },
    outgoing: { figures: { calls: 9, errors: 2 }, before, lastError }
  })
})

function fail(method: string, count = 5): void {
  for (let i = 0; i < count; i++) answer(threw, { method })
}

it('reports a method that worked before the switch, and has five errors without one success', () => {
  for (const method of ['broken', 'flaky', 'rare', 'brokenBefore']) answer(undefined, { method })
  fail('brokenBefore')
  beginTrial(2)
  answer(undefined, { method: 'flaky' })
  for (const method of ['broken', 'flaky', 'new', 'brokenBefore']) fail(method)
  fail('rare', 4)
  for (const status of [302, 404]) answer({ code: 'Failed', status }, { method: 'broken' })
  expect(lastReport()).toMatchObject({ failingRoutes: ['broken'] })
  answer(undefined, { method: 'broken' })
  expect(lastReport()).toMatchObject({ failingRoutes: [] })
})

const invalid = { code: 'InvalidInput' } as const

function refuse(
  count: number,
  failure: CallFailure = invalid,
  over: Partial<typeof call & { route: string }> = {}
): void {
  for (let i = 0; i < count; i++) answer(failure, over)
}

it.for([invalid, { code: 'Failed', status: 400 }, { code: 'Failed', status: 422 }] as const)(
  'reports a method that accepted calls before the switch, and refuses 20 with %o, until one success',
  failure => {
    answer()
    beginTrial(2)
    refuse(19, failure)
    expect(lastReport()).toMatchObject({ failingRoutes: [] })
    refuse(1, failure)
    expect(lastReport()).toMatchObject({ failingRoutes: ['add'], refusingRoutes: ['add'] })
    answer()
    refuse(20, failure)
    expect(lastReport()).toMatchObject({ failingRoutes: [] })
  }
)

it.for([
  ['a route whose recent calls were mostly invalid before', 25, invalid, {}],
  ['a declared error', 0, { code: 'Failed' }, {}],
  ['a refused login', 0, { code: 'Failed', status: 401 }, {}],
  ['a route that no contract declares', 0, { code: 'Failed', status: 400 }, { method: 'GET', route: 'GET /a' }]
] as const)('does not report the refusals of %s', ([, refusedBefore, failure, over]) => {
  for (let i = 0; i < 100; i++) answer(undefined, over)
  refuse(refusedBefore, failure, over)
  beginTrial(2)
  refuse(50, failure, over)
  expect(lastReport()).toMatchObject({ failingRoutes: [] })
})

it('reports the refusals of an old contract, but not those of the new one', () => {
  answer()
  beginTrial(2)
  refuse(50, invalid, { revision: 2 })
  expect(lastReport()).toMatchObject({ failingRoutes: [] })
  refuse(20)
  expect(lastReport()).toMatchObject({ failingRoutes: ['add'] })
})

it('goes on with the failing route of an inconclusive result after a restart', () => {
  state.running = 2
  state.versions.set(2, { version: 2, phase: 'trial', trial: { round: 0, doubt: { route: 'add' } } } as VersionProgress)
  watch.onStateChanged()
  expect(lastReport()).toMatchObject({ failingRoutes: ['add'] })
  answer()
  expect(lastReport()).toMatchObject({ failingRoutes: [] })
})

it.for([
  ['a repair', 'trial', ['add']],
  ['no release after a version that was kept', 'committed', []]
] as const)('blames %s for a method that still fails', ([, phase, failingRoutes]) => {
  answer()
  beginTrial(2)
  fail('add')
  if (phase === 'committed') state.versions.set(2, { version: 2, phase } as VersionProgress)
  watch.onStateChanged()
  beginTrial(3)
  vi.advanceTimersByTime(5000)
  fail('add')
  expect(lastReport()).toMatchObject({ version: 3, failingRoutes })
})
