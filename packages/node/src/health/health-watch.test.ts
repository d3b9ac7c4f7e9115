import {
  toTimerCaller,
  appendVersion,
  createPeerState,
  defaultTiming,
  findLineage,
  type CallErrorCode,
  type ClassUpgrade,
  type Descriptor,
  type Fact,
  type PeerState,
  type VersionProgress
} from '@instar/core'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { HostCallHeader } from '../host/host-port.js'
import { HealthWatch } from './health-watch.js'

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
  state.lineage = findLineage(state.log, 'Counter', 1)
  state.running = 1
  return state
}

type Health = Extract<Fact, { fact: 'health' }>

let state: PeerState
let reports: Health[]
let watch: HealthWatch
beforeEach(() => {
  vi.useFakeTimers()
  state = stateOfNetwork()
  reports = []
  watch = new HealthWatch({
    state: () => state,
    input: fact => void reports.push(fact as Health),
    isVouched: caller => caller.startsWith('trusted'),
    now: () => Date.now()
  })
  watch.changed()
})
afterEach(() => {
  watch.stop()
  vi.useRealTimers()
})

function runs(version: number, trial: { round: number } | undefined): void {
  state.running = version
  state.versions.set(version, { version, phase: 'trial', trial } as unknown as VersionProgress)
  watch.changed()
}

const headerOf = (change: Partial<HostCallHeader>): HostCallHeader => ({
  version: 1,
  revision: 1,
  className: 'Counter',
  method: 'add',
  seq: 0,
  doneBelow: 0,
  remainingMs: 1000,
  caller: 'a',
  ...change
})

function call(change: Partial<HostCallHeader> = {}, code?: CallErrorCode): void {
  watch.answered(watch.accountsOf(headerOf(change)), code)
}

describe('watching the health of a trial', () => {
  it('counts trusted callers on their own too, however many strangers call', () => {
    call({ caller: 'trusted' })
    runs(2, { round: 0 })
    call({ caller: 'trusted' }, 'OutOfContract')
    for (let i = 0; i < 1000; i++) call({ caller: `stranger ${i}` })
    vi.advanceTimersByTime(100)
    expect(reports.at(-1)).toMatchObject({
      before: { trusted: { calls: 1, errors: 0 } },
      figures: { calls: 1001, trusted: { calls: 1, failing: [{ caller: 'trusted', errors: 1 }] } }
    })
  })

  it('counts forwarded calls and timers of a trusted caller, but not as direct calls', () => {
    const calls = [{ caller: 'trusted' }, { caller: 'trusted', hops: 1 }, { caller: toTimerCaller('trusted') }, {}]
    for (const each of calls) call(each)
    runs(2, { round: 0 })
    for (const each of calls) call(each, 'OutOfContract')
    vi.advanceTimersByTime(100)
    const counts = { calls: 4, trusted: { calls: 3 }, direct: { calls: 1 } }
    expect(reports.at(-1)).toMatchObject({ before: counts, figures: counts })
  })

  it('does not count built-in methods, because they run no code of the version', () => {
    runs(2, { round: 0 })
    for (const method of ['$open', '$contract']) call({ method })
    vi.advanceTimersByTime(1000)
    expect(reports.at(-1)).toMatchObject({ answered: 0, figures: { calls: 0 } })
  })

  it('reports the call statistics of the old version, and then those of the new one', () => {
    for (let i = 0; i < 9; i++) call()
    call({}, 'OutOfContract')
    runs(2, { round: 0 })
    vi.advanceTimersByTime(0)
    expect(reports).toMatchObject([{ version: 2, figures: { calls: 0 }, before: { calls: 10, errors: 1 } }])
    call({ revision: 2 })
    call({ revision: 1, caller: 'b' }, 'OutOfContract')
    vi.advanceTimersByTime(100)
    expect(reports[1]).toMatchObject({
      round: 0,
      answered: 1,
      figures: { calls: 2, errors: 1, callers: 2, failing: [{ caller: 'b', calls: 1, errors: 1 }] },
      before: { calls: 10 }
    })
    vi.advanceTimersByTime(60_000)
    expect(reports).toHaveLength(2)
  })

  it('reports nothing while no version is on trial', () => {
    call({}, 'OutOfContract')
    vi.advanceTimersByTime(60_000)
    expect(reports).toEqual([])
  })

  it('counts errors of the class, and only calls that the class has answered (§15)', () => {
    runs(2, { round: 0 })
    const answered: CallErrorCode[] = ['OutOfContract', 'OutgoingCallInCommand', 'Failed']
    const nothing: CallErrorCode[] = ['InvalidInput', 'Disallowed', 'NotAdmitted', 'DeadlineExceeded', 'UnknownMethod']
    for (const code of [...answered, ...nothing, 'Upgrading', 'Busy'] as CallErrorCode[]) call({}, code)
    vi.advanceTimersByTime(1000)
    expect(reports.at(-1)).toMatchObject({ answered: 1, figures: { calls: 3, errors: 2 } })
  })

  it.each([
    [500, 0],
    [502, 1],
    [503, 1],
    [504, 1]
  ])("counts a program's status %i as an error, and %i times as an overload", (status, uncertain) => {
    runs(2, { round: 0 })
    watch.answered(watch.accountsOf(headerOf({})), 'Failed', status)
    vi.advanceTimersByTime(1000)
    expect(reports.at(-1)?.figures.failing).toEqual([{ caller: 'a', calls: 1, errors: 1, uncertain }])
  })

  it('does not count probes and calls to simulation objects of newer versions', () => {
    runs(2, { round: 0 })
    expect(watch.accountsOf(headerOf({ revision: 2, isProbe: true }))).toEqual([])
    expect(watch.accountsOf(headerOf({ revision: 3 }))).toEqual([])
    expect(watch.accountsOf(headerOf({ revision: 2 }))).toHaveLength(1)
  })

  it('counts an answer for the version that received the call', () => {
    const accounts = watch.accountsOf(headerOf({}))
    runs(2, { round: 0 })
    watch.answered(accounts, 'OutOfContract')
    vi.advanceTimersByTime(1000)
    expect(reports.at(-1)).toMatchObject({ figures: { calls: 0, errors: 0 } })
  })

  it("starts from zero in each trial round, and keeps the old version's statistics until a restart", () => {
    call()
    runs(2, { round: 0 })
    call({}, 'OutOfContract')
    runs(2, { round: 1 })
    vi.advanceTimersByTime(1000)
    expect(reports.at(-1)).toMatchObject({ round: 1, figures: { calls: 0 }, before: { calls: 1 } })
    watch.stop()
    watch = new HealthWatch({
      isVouched: () => false,
      state: () => state,
      input: fact => void reports.push(fact as Health),
      now: () => Date.now()
    })
    watch.changed()
    vi.advanceTimersByTime(1000)
    expect(reports.at(-1)).not.toHaveProperty('before')
  })

  it("starts counting only after the policy's waiting time", () => {
    runs(3, { round: 0 })
    call({}, 'OutOfContract')
    vi.advanceTimersByTime(5000)
    call()
    vi.advanceTimersByTime(1000)
    expect(reports.at(-1)).toMatchObject({ figures: { calls: 1, errors: 0 } })
  })
})
