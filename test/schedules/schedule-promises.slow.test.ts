// These tests run the real core and the real scheduler in simulated time. They check that delays, deadlines and strangers never make
// a peer upgrade earlier than its schedule allows (docs/internals/protocol/claims.md).
import type { PeerState } from '@instar/core'
import { type ClassUpgrade, omitUndefined, type Strategy, toLocalTime } from '@instar/formats'
import { evaluate } from '@instar/scheduler'
import { describe, expect, it } from 'vitest'
import { computeRollOutPosition } from '../../packages/formats/src/schedule/roll-out-position.js'
import {
  certifiedAdmission,
  createAnnouncement,
  receiveAnnouncement,
  strangerAdmission
} from '../../packages/core/test/claims.js'
import {
  classUpgrade,
  createVersionLog,
  descriptor,
  repairDescriptor
} from '../../packages/formats/test/descriptors.js'
import { phaseOf } from '../../packages/core/test/one-peer.js'
import { Simulation, type SimulatedPeer } from '../../packages/core/test/simulation.js'
import { listRollOutProblems } from '../../packages/node/src/operator/status/roll-out-problems.js'
import { buildWhyReport } from '../../packages/node/src/operator/status/why.js'
import { budget } from '../property-budget.js'

const minute = 60_000
const hour = 60 * minute
const eager = { type: 'eager' } as const
const manual = { type: 'manual' } as const
const rolling = { type: 'rolling', maxUnavailable: 1 } as const
/** The simulation begins on a Thursday at midnight. */
const window = (from: string, to: string) => ({
  type: 'window' as const,
  days: ['thu' as const],
  from,
  to,
  zone: 'UTC'
})

/** Starts peers and publishes version 2 with a six-hour deadline. On return, all peers know version 2, but none is ready to upgrade. */
function network(peers: number, strategy: Strategy, over: Partial<ClassUpgrade> = {}, lateMs = 0): Simulation {
  const simulation = new Simulation({
    peers,
    seed: 1,
    timing: { introduceGraceMs: hour, lookEveryMs: 10 * minute },
    evaluate: ({ schedule, inputs }) => evaluate(schedule.strategy, inputs, toLocalTime)
  })
  const schedule = { strategy, deadline: '2026-01-01T06:00:00.000Z', deadlineSpreadMs: 0 }
  const [first, second] = createVersionLog(2, version => ({
    classes: [classUpgrade(version, { schedule, stableMs: minute, probationMs: 0, ...over })]
  }))
  for (const peer of simulation.peers) peer.boot()
  simulation.publish(first!.descriptor)
  simulation.run(() => simulation.peers.every(peer => peer.isSettledAt(1) && peer.state.roster.size === peers - 1))
  if (lateMs > 0) wait(simulation, lateMs)
  for (const peer of simulation.peers) peer.learn(second!.descriptor, 0)
  simulation.run(() => simulation.peers.every(peer => peer.state.log.length === 2))
  return simulation
}

function wait(simulation: Simulation, ms: number): void {
  const untilMs = simulation.nowMs + ms
  simulation.always(simulation.peers[0]!, ms, () => undefined)
  simulation.run(() => simulation.nowMs >= untilMs, ms + 1)
}

/** Runs until these peers have committed. Returns how many of them were in this phase at the same time, at most. */
function mostAtOnce(
  simulation: Simulation,
  phase: 'probation' | 'trial',
  peers: readonly SimulatedPeer[] = simulation.peers
): number {
  let most = 0
  simulation.run(() => {
    most = Math.max(most, peers.filter(peer => phaseOf(peer, 2) === phase).length)
    return peers.every(peer => peer.isCommittedAt(2))
  }, 5 * hour)
  return most
}

/** Makes another peer announce that it does not serve version 2 yet. The upgrade waits until that peer has been silent for an hour. */
function delay(peer: SimulatedPeer): void {
  receiveAnnouncement(
    peer,
    { ...createAnnouncement(peer, 'late', 2, 'fetching'), served: [1, 1], hasStopped: true },
    certifiedAdmission
  )
}

it('a release that is published after its deadline keeps its schedule, and its time until the retirement', () => {
  const retirement = { quietMs: 24 * hour, notAfter: '2026-01-01T03:00:00.000Z' }
  const simulation = network(3, rolling, { retirement }, 7 * hour)
  expect(mostAtOnce(simulation, 'trial')).toBe(1)
  const lowest = () => simulation.peers.map(peer => peer.state.lowest)
  wait(simulation, 2 * hour)
  expect(lowest()).toEqual([1, 1, 1])
  wait(simulation, 2 * hour)
  expect(lowest()).toEqual([2, 2, 2])
})

it('rolling waits for a peer that holds a failed trial, even if the failure is local', () => {
  const simulation = network(3, rolling)
  for (const peer of simulation.peers) {
    const held = createAnnouncement(peer, 'held', 2, 'trial')
    const versions = held.versions.map(each => ({ ...each, isLocal: true, hasFailed: true }) as const)
    receiveAnnouncement(peer, { ...held, versions }, certifiedAdmission)
  }
  wait(simulation, 2 * hour)
  expect(simulation.peers.filter(peer => peer.state.running === 2)).toEqual([])
})

it.each([
  [false, 1],
  [true, 0]
])('a stage pauses if two of its peers hold a failed trial (failed: %s)', (hasFailed, upgraded) => {
  const simulation = network(1, { type: 'canary', stages: [{ percent: 100 }] })
  for (const peer of simulation.peers)
    for (const name of ['first', 'second']) {
      const held = createAnnouncement(peer, name, 2, 'trial')
      const versions = held.versions.map(each => ({
        ...each,
        ...(hasFailed && ({ isLocal: true, hasFailed } as const))
      }))
      receiveAnnouncement(peer, { ...held, versions }, certifiedAdmission)
    }
  wait(simulation, 2 * hour)
  expect(simulation.peers.filter(peer => peer.state.running === 2)).toHaveLength(upgraded)
})

describe('rolling upgrades one peer at a time', () => {
  it('after another peer has delayed all peers', () => {
    const simulation = network(4, rolling)
    simulation.peers.forEach(delay)
    wait(simulation, 50 * minute)
    for (const peer of simulation.peers)
      receiveAnnouncement(peer, createAnnouncement(peer, 'late', 2, 'committed', 2), certifiedAdmission)
    expect(mostAtOnce(simulation, 'trial')).toBe(1)
  })

  it('after all peers have waited for a window', () => {
    const simulation = network(4, { type: 'all', of: [window('01:00', '05:00'), rolling] })
    expect(mostAtOnce(simulation, 'trial')).toBe(1)
  })

  it.each([false, true])('after a halt (unload: %s)', unload => {
    const simulation = network(4, rolling)
    const place = ({ id, state }: SimulatedPeer) => computeRollOutPosition(id, state.log[1]!.chainId)
    const [first] = simulation.peers.toSorted((a, b) => place(a) - place(b))
    first!.input({ fact: 'operator', word: 'hold' })
    wait(simulation, minute)
    for (const peer of simulation.peers)
      peer.trust({ fact: 'halt', version: 2, unload, reason: 'an inconclusive result' })
    first!.input({ fact: 'operator', word: 'resume' })
    wait(simulation, hour)
    for (const peer of simulation.peers) peer.trust({ fact: 'resume', version: 2, order: 'resume' })
    expect(mostAtOnce(simulation, 'trial')).toBe(1)
  })

  it('in a first stage, and does not wait there for peers of the second one', () => {
    const [, , third, fourth] = new Simulation({ peers: 4, seed: 1 }).peers.map(({ id }) => id).sort()
    const peers = { peers: [third!, fourth!] }
    const simulation = network(4, { type: 'firstThen', peers, first: rolling, others: rolling })
    wait(simulation, minute / 2)
    expect(simulation.peers.filter(peer => peer.state.running === 2).map(({ id }) => id)).toBeOneOf([[third], [fourth]])
    expect(mostAtOnce(simulation, 'trial')).toBe(1)
  })
})

describe('peers do not all start together after a long delay', () => {
  function haltForTwoHours(simulation: Simulation): void {
    for (const peer of simulation.peers)
      peer.trust({ fact: 'halt', version: 2, unload: false, reason: 'an inconclusive result' })
    wait(simulation, 2 * hour)
    for (const peer of simulation.peers) peer.trust({ fact: 'resume', version: 2, order: 'resume' })
  }

  function staleForTwoHours(simulation: Simulation): void {
    const untilMs = simulation.peers[0]!.state.freshUntilMs
    for (const peer of simulation.peers) peer.input({ fact: 'freshUntil', untilMs: 0 })
    wait(simulation, 2 * hour)
    for (const peer of simulation.peers) peer.input({ fact: 'freshUntil', untilMs })
  }

  it.each([
    ['a halt', haltForTwoHours],
    ['stale trust', staleForTwoHours],
    ['a late peer', (simulation: Simulation) => simulation.peers.forEach(delay)]
  ])('of a gradual roll-out, caused by %s', (_, disturb) => {
    const simulation = network(6, { type: 'gradual', overMs: hour })
    wait(simulation, 2 * minute)
    disturb(simulation)
    expect(mostAtOnce(simulation, 'trial')).toBeLessThanOrEqual(2)
  })

  const slowProbation = { probationMs: 10 * minute }
  function triedBeforeFirstSuccess(simulation: Simulation): number {
    simulation.run(() => simulation.peers.some(peer => phaseOf(peer, 2) === 'probation'), 5 * hour)
    wait(simulation, 5 * minute)
    return simulation.peers.filter(peer => phaseOf(peer, 2) !== 'rehearsing').length
  }

  it('of an introduction, caused by expired trust', () => {
    const simulation = network(6, eager, slowProbation, minute)
    for (const peer of simulation.peers)
      receiveAnnouncement(peer, createAnnouncement(peer, 'member', 2, 'probation'), certifiedAdmission)
    wait(simulation, minute)
    staleForTwoHours(simulation)
    expect(triedBeforeFirstSuccess(simulation)).toBe(1)
  })
})

describe('a peer that was delayed while its schedule allowed the upgrade', () => {
  it.each<[string, Strategy]>([
    ['its window has closed', window('00:00', '00:30')],
    ['it has become busy', { type: 'whenIdle', callsPerSecond: 1 }]
  ])('does not upgrade after %s', (_, strategy) => {
    const simulation = network(1, strategy)
    const peer = simulation.peers[0]!
    delay(peer)
    wait(simulation, 10 * minute)
    peer.input({ fact: 'load', callsPerSecond: 100 })
    wait(simulation, 2 * hour)
    expect(peer.state.running).toBe(1)
  })
})

describe('after the deadline, a peer upgrades when it has an approval, and not before,', () => {
  const early = { labels: { ring: 'early' } }
  it.each<[string, Strategy]>([
    ['the first stage', { type: 'firstThen', peers: { percent: 1 }, first: manual, others: eager }],
    ['the second stage', { type: 'firstThen', peers: early, first: eager, others: manual }],
    ['one of two conditions', { type: 'all', of: [manual, { type: 'afterClass', class: 'Absent' }] }]
  ])('if %s is manual', (_, strategy) => {
    const simulation = network(1, strategy)
    const peer = simulation.peers[0]!
    wait(simulation, 7 * hour)
    expect(peer.state.running).toBe(1)
    peer.input({ fact: 'operator', word: 'approve', version: 2 })
    wait(simulation, minute)
    expect(peer.state.running).toBe(2)
  })
})

describe('peers without a certificate', () => {
  const canary: Strategy = { type: 'canary', stages: [{ percent: 1 }] }

  describe.each(budget([19], [19, 100, 1000]))('in a network of %i peers', n => {
    const strategies: Strategy[] = [manual, canary, rolling, { type: 'gradual', overMs: 100 * hour }]

    it.each(strategies)(
      'cannot end the wait for $type by claiming success, even if they are a third as many',
      strategy => {
        const simulation = network(1, strategy)
        const peer = simulation.peers[0]!
        for (let i = 1; i < n; i++)
          receiveAnnouncement(peer, createAnnouncement(peer, `member ${i}`, 2, 'trial'), certifiedAdmission)
        wait(simulation, minute)
        for (let k = 1; k <= n / 3; k++) {
          receiveAnnouncement(peer, createAnnouncement(peer, `stranger ${k}`, 2, 'committed'), strangerAdmission)
          wait(simulation, 2000)
          expect(phaseOf(peer, 2), `${k} strangers`).toBe('waiting')
        }
      }
    )
  })
})

describe('the status of a waiting peer', () => {
  // The cast is needed because the simulation imports `core` from source, while `node` imports its compiled output. TypeScript treats the
  // two as different types.
  const problemsOf = ({ state, now }: SimulatedPeer): string =>
    listRollOutProblems(state as unknown as PeerState, now)
      .map(each => each.text)
      .join('\n')

  it("names the one peer in 40 that pauses the roll-out by claiming a stage's label, and says how to end the pause", () => {
    const simulation = network(1, { type: 'canary', stages: [{ labels: { ring: 'early' } }] })
    const peer = simulation.peers[0]!
    for (let i = 0; i < 39; i++)
      receiveAnnouncement(peer, createAnnouncement(peer, `member ${i}`, 2, 'waiting'), certifiedAdmission)
    const lie = { ...createAnnouncement(peer, 'liar', 2, 'failed'), labels: { ring: 'early' } }
    receiveAnnouncement(peer, lie, certifiedAdmission)
    wait(simulation, hour)
    expect(problemsOf(peer)).toContain(lie.peer.slice(-8))
    expect(problemsOf(peer)).toMatch(/has failed at.*instar resume 2.*instar member revoke/)
  })

  it('suggests one command that excludes the peers if they are too many to list', () => {
    const peer = network(1, eager).peers[0]!
    for (let i = 0; i < 21; i++)
      receiveAnnouncement(peer, createAnnouncement(peer, `liar ${i}`, 2, 'failed'), certifiedAdmission)
    expect(problemsOf(peer)).toContain('`instar member revoke --failed 2 --keys <dir>` excludes all of them')
  })

  it.each<[string, Strategy, RegExp]>([
    ['warns of a deadline that will end the wait', window('20:00', '21:00'), /near. At \S+T06:00.*this peer upgrades/],
    ['does not warn if the wait ends before the deadline', { type: 'at', time: '2026-01-01T05:00:00.000Z' }, /^$/]
  ])('%s', (_, strategy, problem) => {
    const simulation = network(1, strategy)
    wait(simulation, hour)
    expect(problemsOf(simulation.peers[0]!)).toBe('')
    wait(simulation, 3 * hour)
    expect(problemsOf(simulation.peers[0]!)).toMatch(problem)
  })
})

/** Returns the peers that `instar why` names, sorted by id. */
function waitedForBy({ simulation, state }: SimulatedPeer): string[] {
  const now = { wallMs: simulation.wallMs(), monoMs: simulation.nowMs }
  const why = buildWhyReport(state as unknown as PeerState, now, [], certifiedAdmission, {
    peer: undefined,
    limit: 1000
  })
  return why.versions.flatMap(({ gates }) => gates.flatMap(gate => gate.waitsFor)).sort()
}

/** Creates a peer that knows 200 honest peers of the first stage, and 100 liars that never get ready. */
function withLiars(strategy: Strategy) {
  const simulation = network(1, strategy)
  const peer = simulation.peers[0]!
  const announce = (name: string, phase: 'known' | 'committed', seq = 1): string => {
    const announcement = createAnnouncement(peer, name, 2, phase, seq)
    receiveAnnouncement(peer, { ...announcement, labels: { ring: 'a' }, served: [1, 2] }, certifiedAdmission)
    return announcement.peer
  }
  const liars = Array.from({ length: 100 }, (_, i) => announce(`liar ${i}`, 'known'))
  for (let i = 0; i < 200; i++) announce(`honest ${i}`, 'committed')
  wait(simulation, 5 * minute)
  return { peer, liars, announce }
}

it.each<Strategy>([
  { type: 'canary', stages: [{ labels: { ring: 'a' } }] },
  { type: 'bigFlip', time: '2026-01-01T00:00:00.000Z' },
  { type: 'all', of: [{ type: 'canary', stages: [{ labels: { ring: 'a' } }] }, window('00:00', '01:00')] }
])('`why` names every peer that blocks the schedule $type, and no other', strategy => {
  const { peer, liars } = withLiars(strategy)
  expect(waitedForBy(peer)).toEqual(liars.toSorted())
})

it('`why` does not name honest peers whose state the liars have claimed since the last decision', () => {
  const { peer, announce } = withLiars({ type: 'canary', stages: [{ labels: { ring: 'a' } }] })
  const before = waitedForBy(peer)
  const sample = new Set(peer.state.versions.get(2)?.schedule?.waitsFor)
  for (let i = 0; i < 100; i++)
    if (sample.has(createAnnouncement(peer, `liar ${i}`, 2, 'known').peer)) announce(`liar ${i}`, 'committed', 2)
  expect(waitedForBy(peer)).toEqual(before)
})

it.each(['trial', 'committed'] as const)(
  'a canary with an unknown later version in phase %s does not start the next stage',
  phase => {
    const simulation = network(1, { type: 'canary', stages: [{ labels: { ring: 'a' } }] })
    const peer = simulation.peers[0]!
    const labels = { ring: 'a' }
    receiveAnnouncement(peer, { ...createAnnouncement(peer, 'canary', 2, 'rolledBack'), labels }, certifiedAdmission)
    wait(simulation, 5 * minute)
    // Version 3 has replaced version 2, but this peer has not received it.
    receiveAnnouncement(
      peer,
      {
        ...createAnnouncement(peer, 'canary', 3, phase, 2),
        running: { version: 3, chainId: 'a'.repeat(16) },
        class: 'Counter2',
        labels
      },
      certifiedAdmission
    )
    wait(simulation, hour)
    expect(phaseOf(peer, 2)).toBe('waiting')
  }
)

it.each([
  [
    'runs a repair',
    (peer: SimulatedPeer) => ({ ...createAnnouncement(peer, 'a', 3, 'committed', 2), class: 'Counter2' })
  ],
  ['knows a repair', (peer: SimulatedPeer) => createAnnouncement(peer, 'a', 2, 'superseded', 2)]
])('a peer waits for newer documents if one of two failed peers %s', (_, later) => {
  const simulation = network(1, eager)
  const peer = simulation.peers[0]!
  for (const name of ['a', 'b'])
    receiveAnnouncement(peer, createAnnouncement(peer, name, 2, 'rolledBack'), certifiedAdmission)
  wait(simulation, 5 * minute)
  receiveAnnouncement(peer, later(peer), certifiedAdmission)
  wait(simulation, hour)
  expect(peer.state.running).toBe(1)
  expect(peer.reasonOf(2)).toContain('2 peers have given up version 2')
  peer.input({ fact: 'operator', word: 'resume', version: 2 })
  simulation.run(() => peer.state.running === 2)
})

it('`why` names the peers that block a peer which catches up over several versions', () => {
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    evaluate: ({ schedule, inputs }) => evaluate(schedule.strategy, inputs, toLocalTime)
  })
  const peer = simulation.peers[0]!
  const schedule = { strategy: rolling, deadline: '2026-01-01T06:00:00.000Z', deadlineSpreadMs: 0 }
  const [first, ...later] = createVersionLog(3, version => ({ classes: [classUpgrade(version, { schedule })] }))
  peer.boot()
  simulation.publish(first!.descriptor)
  simulation.run(() => peer.isSettledAt(1))
  peer.input({ fact: 'operator', word: 'hold' })
  for (const { descriptor } of later) peer.learn(descriptor, 0)
  simulation.run(() => peer.state.log.length === 3)
  const liar = createAnnouncement(peer, 'liar', 3, 'trial')
  receiveAnnouncement(peer, liar, certifiedAdmission)
  // This honest peer catches up too, so it does not serve the versions yet.
  const late = { ...createAnnouncement(peer, 'late', 2, 'known'), served: [1, 1] as [number, number] }
  receiveAnnouncement(peer, late, certifiedAdmission)
  for (const name of ['a', 'b', 'c'])
    receiveAnnouncement(peer, createAnnouncement(peer, name, 3, 'committed'), certifiedAdmission)
  peer.input({ fact: 'operator', word: 'resume' })
  wait(simulation, minute)
  expect(peer.state.walk?.to).toBe(3)
  expect(waitedForBy(peer)).toContain(liar.peer)
  expect(waitedForBy(peer)).not.toContain(late.peer)
})

it('`why` names the peers that keep a version from being loaded', () => {
  const simulation = network(1, eager)
  const peer = simulation.peers[0]!
  const liars = ['a', 'b'].map(name => createAnnouncement(peer, name, 2, 'superseded'))
  for (const liar of liars) receiveAnnouncement(peer, liar, certifiedAdmission)
  wait(simulation, minute)
  expect([phaseOf(peer, 2), waitedForBy(peer)]).toEqual(['rehearsing', liars.map(each => each.peer).sort()])
})

/** The announcement of a peer at which version 2 had failed, and which now knows a repair. */
const afterRepair = (peer: SimulatedPeer, name: string, afterResume?: string) => ({
  ...createAnnouncement(peer, name, 2, 'superseded', 2),
  pastFailures: [{ version: 2, phase: 'rolledBack' as const, ...omitUndefined({ afterResume }) }]
})

describe('failures at peers that already know a repair', () => {
  it('keep a peer from committing the version', () => {
    const simulation = network(1, eager)
    const peer = simulation.peers[0]!
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    for (const name of ['a', 'b']) receiveAnnouncement(peer, afterRepair(peer, name), certifiedAdmission)
    wait(simulation, hour)
    expect(phaseOf(peer, 2)).toBe('trial')
    peer.trust({ fact: 'resume', version: 2, order: '2026-01-01T01:00:00.000Z' })
    simulation.run(() => phaseOf(peer, 2) === 'committed')
  })

  it.each([false, true])('are not outweighed by peers that have skipped the version (repair known: %s)', isKnown => {
    const simulation = network(1, eager)
    const peer = simulation.peers[0]!
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    if (isKnown) {
      peer.input({ fact: 'operator', word: 'hold' })
      peer.learn(repairDescriptor(peer.state.log, 1), 0)
      simulation.run(() => peer.state.log.length === 3)
    }
    for (const name of ['a', 'b']) receiveAnnouncement(peer, afterRepair(peer, name), certifiedAdmission)
    for (let i = 0; i < 20; i++)
      receiveAnnouncement(
        peer,
        { ...createAnnouncement(peer, `p${i}`, 3, 'committed'), class: 'Counter2' },
        certifiedAdmission
      )
    wait(simulation, hour)
    expect(peer.reasonOf(2)).toContain('failed at 2 of 2 peers')
  })

  it('count although the version was resumed before them', () => {
    const simulation = network(1, eager)
    const peer = simulation.peers[0]!
    const order = '2026-01-01T00:00:00.000Z'
    for (const name of ['a', 'b']) receiveAnnouncement(peer, afterRepair(peer, name, order), certifiedAdmission)
    peer.trust({ fact: 'resume', version: 2, order })
    wait(simulation, hour)
    expect(peer.reasonOf(2)).toContain('version 2 failed at 2 of 2 peers')
  })

  it('pause a staged roll-out', () => {
    const simulation = network(1, { type: 'canary', stages: [{ labels: { ring: 'a' } }] })
    const peer = simulation.peers[0]!
    const labels = { ring: 'a' }
    receiveAnnouncement(peer, { ...afterRepair(peer, 'a'), labels }, certifiedAdmission)
    wait(simulation, 5 * minute)
    expect(peer.waitOf(2)?.kind).toBe('failures')
  })
})

it('peers that only claim to know a repair do not delay a commit', () => {
  const simulation = network(1, eager)
  const peer = simulation.peers[0]!
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  for (const name of ['a', 'b'])
    receiveAnnouncement(peer, createAnnouncement(peer, name, 2, 'superseded'), certifiedAdmission)
  simulation.run(() => phaseOf(peer, 2) === 'committed')
})

it('a canary that has committed the other side of a forked later version does not start the next stage', () => {
  const simulation = network(1, { type: 'canary', stages: [{ labels: { ring: 'a' } }] })
  const peer = simulation.peers[0]!
  receiveAnnouncement(
    peer,
    { ...createAnnouncement(peer, 'canary', 2, 'trial'), labels: { ring: 'a' } },
    certifiedAdmission
  )
  peer.learn(descriptor(peer.state.log), 0)
  simulation.run(() => peer.state.log.length === 3)
  peer.trust({ fact: 'forked', version: 3 })
  const running = { version: 3, chainId: 'b'.repeat(16) }
  receiveAnnouncement(
    peer,
    { ...createAnnouncement(peer, 'canary', 3, 'committed', 2), running, versions: [], labels: { ring: 'a' } },
    certifiedAdmission
  )
  wait(simulation, hour)
  expect(phaseOf(peer, 2)).toBe('waiting')
})

it('a canary that has rolled back from an unknown repair does not start the next stage', () => {
  const simulation = network(1, { type: 'canary', stages: [{ labels: { ring: 'a' } }] })
  const peer = simulation.peers[0]!
  const announcement = createAnnouncement(peer, 'canary', 3, 'rolledBack')
  const progress = [{ ...announcement.running, phase: 'superseded' as const }, ...announcement.versions]
  receiveAnnouncement(peer, { ...announcement, versions: progress, labels: { ring: 'a' } }, certifiedAdmission)
  wait(simulation, hour)
  expect(phaseOf(peer, 2)).toBe('waiting')
})
