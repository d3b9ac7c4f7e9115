// These tests run the real core and the default schedule on ten peers, in simulated time. They check the rules of docs/concepts/health.md.
// The tests that use `bad-releases.ts` repeat the most important cases with real peers.
import { findMonitoredVersion, type PeerState } from '@instar/core'
import { type ClassUpgrade, createFailureReason, type Phase, reportsFailure, toLocalTime } from '@instar/formats'
import { evaluate } from '@instar/scheduler'
import { describe, expect, it } from 'vitest'
import { computeRollOutPosition } from '../../packages/formats/src/schedule/roll-out-position.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from '../../packages/core/test/claims.js'
import {
  classUpgrade,
  createVersionLog,
  descriptor,
  repairDescriptor
} from '../../packages/formats/test/descriptors.js'
import { phaseOf } from '../../packages/core/test/one-peer.js'
import { Simulation, type SimulatedPeer, type SimulationOptions } from '../../packages/core/test/simulation.js'
import { listRollOutProblems } from '../../packages/node/src/operator/status/roll-out-problems.js'
import { buildWhyReport } from '../../packages/node/src/operator/status/why.js'
import { localPeer, otherPeer, runSchedule } from '../../packages/scheduler/test/facts.js'
import { inWaves } from '../../packages/scheduler/src/strategies/waves.js'

const seed = 1
const minute = 60_000
const pastDeadline = 30 * minute
const call = { caller: 'http:(local)', method: 'add', revision: 1 }
const resume = { fact: 'resume', version: 2, order: '2026-01-01T00:30:00.000Z' } as const
/** A patch whose deadline passes after 25 minutes. */
const patch = {
  ...({ compatible: true, future: undefined, past: undefined, transform: 'none', back: 'exact' } as const),
  stableMs: minute,
  schedule: { strategy: { type: 'waves' }, deadline: '2026-01-01T00:25:00.000Z', deadlineSpreadMs: minute }
} satisfies Partial<ClassUpgrade>

/** Ten peers that have just learned of version 2. */
class RollOut {
  readonly simulation: Simulation
  /** The peers in the order of the roll-out. */
  readonly line: readonly [SimulatedPeer, SimulatedPeer, SimulatedPeer, ...SimulatedPeer[]]
  /** What the callers of a peer do every five seconds, while the peer runs a new version. */
  traffic: (peer: SimulatedPeer) => void = peer => this.answer(peer, 0)

  constructor(over: Partial<ClassUpgrade> = {}, options: Partial<SimulationOptions> = {}) {
    const simulation = new Simulation({
      peers: 10,
      seed,
      timing: { lookEveryMs: 5 * minute },
      evaluate: ({ schedule, inputs }) => evaluate(schedule.strategy, inputs, toLocalTime),
      ...options
    })
    const { peers } = simulation
    const [first, second] = createVersionLog(2, version => ({
      classes: [classUpgrade(version, version === 1 ? {} : { ...patch, ...over })]
    }))
    for (const peer of peers) peer.boot()
    simulation.publish(first!.descriptor)
    simulation.run(() =>
      peers.every(peer => peer.state.host.status === 'up' && peer.state.roster.size === peers.length - 1)
    )
    for (const peer of peers) peer.learn(second!.descriptor, 0)
    simulation.run(() => peers.every(peer => peer.state.log.length === 2))
    this.simulation = simulation
    const line = peers.toSorted(
      (a, b) => computeRollOutPosition(a.id, second!.chainId) - computeRollOutPosition(b.id, second!.chainId)
    )
    this.line = line as unknown as RollOut['line']
  }

  /** The peers that have ever run version 2, as their places in the line. */
  get ran(): number[] {
    return this.placesWhere(peer => peer.disk.journal.some(each => each.type === 'running' && each.version === 2))
  }

  committed(version = 2): number {
    return this.line.filter(peer => peer.state.running === version && phaseOf(peer, version) === 'committed').length
  }

  placesWhere(matches: (peer: SimulatedPeer) => boolean): number[] {
    return this.line.flatMap((peer, place) => (matches(peer) ? [place] : []))
  }

  pass(ms: number): void {
    const { simulation, line } = this
    for (let leftMs = ms; leftMs > 0; leftMs -= 5000) {
      let isDue = false
      simulation.always(line[0], 5000, () => (isDue = true))
      simulation.run(() => isDue)
      for (const peer of line) {
        const { running, host } = peer.state
        if (running > 1 && host.status === 'up' && host.switching === undefined) this.traffic(peer)
      }
    }
  }

  /** Reports 25 more calls to a trial. Each fails with this chance in percent. */
  answer(peer: SimulatedPeer, percent: number, percentBefore = 0): void {
    const version = peer.state.running
    const trial = peer.state.versions.get(version)?.trial
    if (trial === undefined) return
    const errorsAmong = (length: number, chance: number) =>
      Array.from({ length }).filter(() => this.simulation.random(100) < chance).length
    const { calls = 0, errors = 0 } = trial.figures ?? {}
    const figures = { calls: calls + 25, errors: errors + errorsAmong(25, percent) }
    const before = { calls: 300, errors: errorsAmong(300, percentBefore) }
    const answered = figures.calls - figures.errors
    peer.input({ fact: 'health', version, round: trial.round, figures, answered, before, lastError: call })
  }

  /** Supersedes version 2. */
  repair(over: Partial<ClassUpgrade> = {}): void {
    this.simulation.publish(repairDescriptor(this.line[0].state.log, 1, () => ({ ...patch, ...over })))
  }
}

function crash(peer: SimulatedPeer): void {
  const { plan, object } = peer.state.host.plan!
  peer.input({
    fact: 'hostExited',
    plan,
    cause: createFailureReason('hostEnded', 'it exited'),
    crash: true,
    suspect: object.revision,
    by: call
  })
}

/** The core's sources and its build declare the same type twice. */
const stateOf = (peer: SimulatedPeer) => peer.state as unknown as PeerState
const problemsAt = (peer: SimulatedPeer) =>
  listRollOutProblems(stateOf(peer), peer.now)
    .map(each => each.text)
    .join(' ')

function expectStoppedAtFirstPeer(rollOut: RollOut, cause: RegExp): void {
  rollOut.pass(pastDeadline)
  expect(rollOut.ran).toEqual([0])
  expect(rollOut.placesWhere(peer => peer.state.running !== 1)).toEqual([])
  for (const peer of rollOut.line.slice(1)) expect(problemsAt(peer)).toMatch(cause)
}

describe(`a good version (seed ${seed})`, () => {
  it.each([true, false])('is committed in waves of 1, 2, 2, 2, 2 and 1 peers (with traffic: %s)', hasTraffic => {
    const rollOut = new RollOut()
    if (!hasTraffic) rollOut.traffic = () => undefined
    rollOut.pass(minute / 2)
    const counts = Array.from({ length: 6 }, () => {
      rollOut.pass(minute)
      return rollOut.committed()
    })
    expect(counts).toEqual([1, 3, 5, 7, 9, 10])
    expect(rollOut.line.map(problemsAt).join('')).toBe('')
  })

  it.each([2, 10, 30, 80])('is committed if %i in a hundred calls fail, as before', percent => {
    const rollOut = new RollOut()
    rollOut.traffic = peer => rollOut.answer(peer, percent, percent)
    rollOut.pass(10 * minute)
    expect(rollOut.committed()).toBe(10)
  })

  it.each<[string, (peer: SimulatedPeer) => void]>([
    ['its peer is killed', peer => peer.boot()],
    [
      'its host is killed',
      peer =>
        peer.input({
          fact: 'hostExited',
          plan: peer.state.host.plan!.plan,
          cause: createFailureReason('hostEnded', 'SIGKILL')
        })
    ],
    ['the disk is full', peer => peer.input({ fact: 'machineFault' })]
  ])('neither fails nor commits while %s again and again', (_, fault) => {
    const rollOut = new RollOut()
    rollOut.traffic = fault
    rollOut.pass(2 * minute)
    expect([rollOut.committed(), rollOut.line[0].announced!.versions.some(reportsFailure)]).toEqual([0, false])
    rollOut.traffic = () => undefined
    rollOut.pass(10 * minute)
    expect(rollOut.committed()).toBe(10)
  })

  it.each(['silent', 'on hold', 'out of disk space'])('passes a first peer that is %s', kind => {
    const full = new Set<SimulatedPeer>()
    const rollOut = new RollOut({}, { faults: { machine: peer => (full.has(peer) ? { freeDiskBytes: 0 } : {}) } })
    const [first] = rollOut.line
    if (kind === 'silent') first.kill()
    else if (kind === 'on hold') first.input({ fact: 'operator', word: 'hold' })
    else full.add(first)
    rollOut.pass((kind === 'silent' ? 17 : 7) * minute)
    expect([rollOut.committed(), first.state.running]).toEqual([9, 1])
  })
})

describe('a bad version runs at one peer only, even after its deadline,', () => {
  it('if it throws on three in ten calls of its only caller', () => {
    const rollOut = new RollOut()
    rollOut.traffic = peer => rollOut.answer(peer, 30)
    expectStoppedAtFirstPeer(rollOut, /% of its calls failed/)
  })

  it('if calls crash it, and the old version serves at once after the second crash', () => {
    const rollOut = new RollOut()
    const [first] = rollOut.line
    rollOut.traffic = crash
    rollOut.pass(10_000)
    rollOut.simulation.run(() => first.state.running === 1 && first.state.host.status === 'up', 200)
    expectStoppedAtFirstPeer(rollOut, /it crashed 2 times/)
  })

  it.each(['OutOfContract', 'DeadlineExceeded'] as const)('if it has no traffic, and its probe ends with %s', code => {
    const rollOut = new RollOut(
      { health: { probe: { method: 'size', everyMs: minute } } },
      {
        probe: (_, { version }) =>
          version === 2 ? { of: 'probe', ok: false, code, cause: createFailureReason('probe', code) } : undefined
      }
    )
    rollOut.traffic = () => undefined
    expectStoppedAtFirstPeer(rollOut, /missed 3 probes/)
  })

  it('if its operator rolls it back', () => {
    const rollOut = new RollOut()
    rollOut.traffic = peer => peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
    expectStoppedAtFirstPeer(rollOut, /an operator requested a rollback/)
  })

  it('if the holds of all peers end at the same moment', () => {
    const rollOut = new RollOut()
    rollOut.traffic = crash
    for (const word of ['hold', 'resume'] as const) {
      for (const peer of rollOut.line) peer.input({ fact: 'operator', word })
      rollOut.pass(12 * minute)
    }
    expectStoppedAtFirstPeer(rollOut, /crashed/)
  })

  it('if the first peer was away, and returns after the second has failed', () => {
    const rollOut = new RollOut()
    rollOut.traffic = crash
    rollOut.line[0].kill()
    rollOut.pass(pastDeadline)
    rollOut.line[0].boot()
    rollOut.pass(15 * minute)
    expect(rollOut.ran).toEqual([1])
  })

  it('if the other peers restart during the pause', () => {
    const rollOut = new RollOut()
    rollOut.traffic = crash
    rollOut.pass(pastDeadline)
    for (const peer of rollOut.line) peer.boot()
    expectStoppedAtFirstPeer(rollOut, /crashed/)
  })
})

it('a version that cannot start interrupts the old one once, at one peer', () => {
  let stops = 0
  const fault = { cause: 'it exited', stage: 'opened' } as const
  const rollOut = new RollOut(
    {},
    { faults: { switch: plan => (plan.object.version === 2 && ++stops > 0 ? fault : undefined) } }
  )
  rollOut.pass(pastDeadline)
  expect([stops, rollOut.ran, rollOut.placesWhere(peer => peer.state.host.status !== 'up')]).toEqual([1, [], []])
})

describe('a pause', () => {
  function paused(over?: Partial<ClassUpgrade>): RollOut {
    const rollOut = new RollOut(over)
    rollOut.traffic = peer => rollOut.answer(peer, peer === rollOut.line[0] ? 100 : 0)
    rollOut.pass(pastDeadline)
    expect(rollOut.ran).toEqual([0])
    return rollOut
  }

  it('is explained with the peer and the kind of its failure, but without its caller', () => {
    const [first, , third] = paused().line
    const { versions } = buildWhyReport(stateOf(third), third.now, [], certifiedAdmission, {
      peer: undefined,
      limit: 3
    })
    expect(versions.at(-1)?.gates.at(-1)?.chain).toMatchObject([
      { peer: first.id, reason: expect.stringMatching(/^[\d.]+ % of its calls failed$/) as string }
    ])
  })

  it.each(['exact', 'none'] as const)(
    'ends with a resume, although the first peer fails again (rollback: %s)',
    back => {
      const rollOut = paused({ back })
      for (const peer of rollOut.line) peer.trust(resume)
      rollOut.pass(10 * minute)
      expect([rollOut.committed(), problemsAt(rollOut.line[1])]).toEqual([9, ''])
    }
  )

  it('follows a loss at the first peer, which a resume then leaves behind (R28)', () => {
    const count = {
      counted: {},
      findings: [{ check: 'rows', subject: 'comments', result: '9 rows before, 0 after' }]
    } as const
    const untested = (peer: SimulatedPeer) => (peer === rollOut.line[0] ? { count } : undefined)
    const rollOut: RollOut = new RollOut({ transform: 'whole', back: 'copy' }, { faults: { untested } })
    rollOut.pass(5 * minute)
    expect(rollOut.ran).toEqual([])
    for (const peer of rollOut.line) peer.trust(resume)
    rollOut.pass(10 * minute)
    expect([rollOut.committed(), rollOut.line[0].state.running]).toEqual([9, 1])
  })

  it('begins again if the version fails at the next peer too', () => {
    const rollOut = new RollOut()
    rollOut.traffic = crash
    rollOut.pass(minute)
    for (const peer of rollOut.line) peer.trust(resume)
    rollOut.pass(pastDeadline)
    expect(rollOut.ran).toEqual([0, 1])
  })

  it('ends at one peer with an approval, but not with an earlier approval or the end of a hold', () => {
    const rollOut = new RollOut()
    const [first, second, third] = rollOut.line
    rollOut.traffic = peer => rollOut.answer(peer, peer === first ? 100 : 0)
    for (const word of ['approve', 'hold'] as const) second.input({ fact: 'operator', word, version: 2 })
    rollOut.pass(minute)
    second.input({ fact: 'operator', word: 'resume', version: 2 })
    third.input({ fact: 'operator', word: 'approve', version: 2 })
    rollOut.pass(15 * minute)
    expect([rollOut.ran, rollOut.committed()]).toEqual([[0, 2], 1])
    expect(problemsAt(third)).toContain('Version 2 has failed')
  })

  it('that a stranger keeps causing ends with a version whose health checks are off', () => {
    const rollOut = new RollOut()
    rollOut.traffic = peer => {
      rollOut.answer(peer, 50)
      if (peer.state.host.switching === undefined) crash(peer)
    }
    rollOut.pass(minute)
    rollOut.repair({ health: { off: true } })
    rollOut.pass(10 * minute)
    expect([rollOut.ran, rollOut.committed(3)]).toEqual([[0], 10])
  })

  it('begins when committed peers keep crashing, and ends with a repair', () => {
    const rollOut = new RollOut()
    rollOut.traffic = peer => peer.isCommittedAt(2) && crash(peer)
    rollOut.pass(30 * minute)
    expect(rollOut.ran).toEqual([0, 1, 2])
    for (const peer of rollOut.line) expect(problemsAt(peer)).toContain('keeps crashing')
    rollOut.repair()
    rollOut.pass(10 * minute)
    expect([rollOut.committed(3), rollOut.line.map(problemsAt).join('')]).toEqual([10, ''])
  })
})

describe.each<Phase>(['committed', 'trial', 'rolledBack'])('the false claim `%s`', phase => {
  it.each([1, 2, 5, 9])('of the peer in place %i changes nothing about the first wave', place => {
    const rollOut = new RollOut()
    const liar = rollOut.line[place]!
    liar.kill()
    for (const peer of rollOut.line)
      receiveAnnouncement(peer, { ...createAnnouncement(peer, '', 2, phase, 1000), peer: liar.id }, certifiedAdmission)
    rollOut.pass(50_000)
    expect(rollOut.ran).toEqual([0])
    rollOut.pass(10 * minute)
    if (place >= 5) expect(rollOut.committed()).toBe(9)
  })

  it('of 1,000 peers that are not admitted has no effect', () => {
    const rollOut = new RollOut()
    const lies = Array.from({ length: 1000 }, (_, i) => createAnnouncement(rollOut.line[0], `liar ${i}`, 2, phase))
    for (const peer of rollOut.line)
      for (const lie of lies)
        receiveAnnouncement(peer, lie, { by: 'nothing', code: 'NoCertificate', reason: 'no certificate' })
    rollOut.pass(50_000)
    expect(rollOut.ran).toEqual([0])
    rollOut.pass(6 * minute)
    expect([rollOut.committed(), rollOut.line.map(problemsAt).join('')]).toEqual([10, ''])
  })
})

describe('among 1,000 peers', () => {
  it('the failure of that one peer is a problem at the others', () => {
    const rollOut = new RollOut()
    const [first] = rollOut.line
    const placeAt = (peer: string) => computeRollOutPosition(peer, first.state.log[1]!.chainId)
    const others = Array.from({ length: 2000 }, (_, i) => createAnnouncement(first, `other ${i}`, 2, 'waiting'))
    for (const each of others.filter(({ peer }) => placeAt(peer) > placeAt(first.id)).slice(0, 990))
      for (const peer of rollOut.line) receiveAnnouncement(peer, each, certifiedAdmission)
    rollOut.traffic = peer => rollOut.answer(peer, 30)
    expect(first.state.roster.size).toBe(999)
    expectStoppedAtFirstPeer(rollOut, /% of its calls failed/)
  })
})

/** Reports 100 calls, if the peer wants figures. The previous version has accepted 100 of 100, unless `wasBad` is set. */
function report(peer: SimulatedPeer, kind: 'accepts' | 'refuses' | 'throws', wasBad = false): void {
  const judged = findMonitoredVersion(stateOf(peer))
  if (judged === undefined) return
  const errors = kind === 'throws' ? 100 : 0
  const answers = (isAccepted: boolean) => ({ count: 100, accepted: isAccepted ? 100 : 0, timed: 100, medianMs: 5 })
  peer.input({
    fact: 'health',
    ...judged,
    figures: { calls: 100, errors },
    answered: 100 - errors,
    answers: answers(kind === 'accepts'),
    before: { calls: 100, errors: wasBad ? 100 : 0 },
    answersBefore: answers(!wasBad)
  })
}

describe(`an inconclusive trial (seed ${seed})`, () => {
  /** Lets the deadline pass, and the time after which a slow peer is passed over. The peers before `place` get no calls. */
  function inconclusiveAt(place: number): RollOut {
    const rollOut = new RollOut()
    rollOut.traffic = peer => (peer === rollOut.line[place] ? report(peer, 'refuses') : undefined)
    rollOut.pass(2 * pastDeadline)
    return rollOut
  }

  it('holds later waves past the deadline, and is a problem at every peer, until the figures recover', () => {
    const rollOut = inconclusiveAt(0)
    expect(rollOut.ran).toEqual([0])
    for (const peer of rollOut.line.slice(1))
      expect(problemsAt(peer)).toMatch(/inconclusive at .*accepted only 0 of 100.*`instar resume 2`/)
    rollOut.traffic = peer => report(peer, 'accepts')
    rollOut.pass(3 * minute)
    expect([rollOut.committed(), rollOut.line.map(problemsAt).join('')]).toEqual([10, ''])
  })

  it('is not outvoted by idle peers, but by one peer that passes with real calls', () => {
    const rollOut = inconclusiveAt(5)
    expect(rollOut.ran).toEqual([0, 1, 2, 3, 4, 5, 6])
    expect(problemsAt(rollOut.line[0])).toContain('inconclusive at')
    report(rollOut.line[0], 'accepts')
    rollOut.pass(3 * minute)
    expect([rollOut.committed(), problemsAt(rollOut.line[0])]).toEqual([9, ''])
  })

  it('holds nobody after a signed resume, although the next inconclusive result does', () => {
    const rollOut = inconclusiveAt(0)
    rollOut.traffic = peer => report(peer, 'refuses')
    for (const peer of rollOut.line) peer.input(resume)
    rollOut.pass(pastDeadline)
    const { ran } = rollOut
    expect(ran.length).toBeLessThan(4)
    expect(problemsAt(rollOut.line[9]!)).toContain('inconclusive at')
    for (const peer of rollOut.line) peer.input({ ...resume, order: '2026-01-01T02:00:00.000Z' })
    rollOut.traffic = () => undefined
    rollOut.pass(5 * minute)
    expect([ran.length > 1, rollOut.committed()]).toEqual([true, 10 - ran.length])
  })

  it('holds no peer whose operator approves, and nobody once it is silent', () => {
    const rollOut = inconclusiveAt(0)
    rollOut.line[9]!.input({ fact: 'operator', word: 'approve', version: 2 })
    rollOut.pass(3 * minute)
    expect(rollOut.ran).toEqual([0, 9])
    rollOut.traffic = () => undefined
    rollOut.line[0].kill()
    rollOut.pass(10 * minute)
    expect(rollOut.ran).toHaveLength(10)
  })

  it('cannot be claimed by a peer of a later wave to stop the earlier waves', () => {
    const passed = Array.from({ length: 6 }, (_, i) => otherPeer(`peer ${i}`, 'committed', { place: i / 10 }))
    const members = [
      ...passed,
      otherPeer('peer 7', 'waiting', { place: 0.85 }),
      otherPeer('peer 8', 'trial', { place: 0.9, isInconclusive: true })
    ]
    const decide = (place: number) =>
      runSchedule(inWaves([{ type: 'rolling', maxUnavailable: 2 }]), localPeer('m', { place }), members)
    expect(decide(0.8)).toMatchObject({ decision: 'upgrade' })
    expect(decide(0.95)).toMatchObject({ decision: 'wait', kind: 'failures', waitsFor: ['peer 8'] })
  })
})

describe.each([false, true])('a version that an idle peer has committed (compacted journal: %s)', compact => {
  /** Returns the first peer after its commit, while the second wave is on trial. */
  function idle(over: Partial<ClassUpgrade> = {}, peers = 1) {
    const rollOut = new RollOut(over, { compact, peers })
    rollOut.traffic = () => undefined
    rollOut.pass(1.5 * minute)
    const [peer] = rollOut.line
    expect(phaseOf(peer, 2)).toBe('committed')
    const restart = (): void => {
      peer.kill()
      peer.boot()
      rollOut.pass(5000)
    }
    const verdict = () => {
      const { untested, tested, versions } = peer.announced!
      return { untested, tested, bad: versions.find(each => each.failsCalls && each.hasFailed)?.version }
    }
    return { rollOut, peer, restart, verdict }
  }

  it('is untested, and no problem, until enough calls have succeeded', () => {
    const { peer, restart, verdict } = idle()
    restart()
    peer.input({ fact: 'health', version: 2, round: 0, figures: { calls: 19, errors: 0 }, answered: 19 })
    expect([verdict(), peer.announced?.versions, problemsAt(peer)]).toEqual([{ untested: 2 }, [], ''])
    report(peer, 'accepts')
    restart()
    expect([verdict(), findMonitoredVersion(stateOf(peer))]).toEqual([{ tested: 2 }, undefined])
  })

  it.each(['throws', 'refuses'] as const)('is a problem while it %s, also after a restart, and keeps running', kind => {
    const { peer, restart, verdict } = idle()
    restart()
    report(peer, kind)
    restart()
    expect([verdict(), peer.state.running]).toEqual([{ bad: 2 }, 2])
    expect(problemsAt(peer)).toContain('Version 2 is committed here, and then failed with real calls')
    report(peer, 'accepts')
    expect([verdict(), problemsAt(peer)]).toEqual([{ tested: 2 }, ''])
  })

  it.each([
    ['resume', { untested: 2 }],
    ['approve', {}]
  ] as const)('loses its bad verdict by the command %s', (word, expected) => {
    const { peer, restart, verdict } = idle()
    report(peer, 'throws')
    peer.input({ fact: 'operator', word, version: 2 })
    restart()
    expect(verdict()).toEqual(expected)
  })

  it('is not judged with --health off', () => {
    const { peer, verdict } = idle({ health: { off: true } })
    expect([verdict(), findMonitoredVersion(stateOf(peer))]).toEqual([{}, undefined])
  })

  it('is still judged under a later version that does not change the class', () => {
    const { rollOut, peer, restart, verdict } = idle()
    rollOut.simulation.publish(descriptor(peer.state.log, { classes: [classUpgrade(1, { newClass: 'Other' })] }))
    rollOut.pass(minute)
    restart()
    report(peer, 'throws')
    expect([peer.state.running, verdict()]).toEqual([3, { bad: 2 }])
  })

  it.each([
    ['accepts', { tested: 3 }],
    ['throws', { bad: 3 }]
  ] as const)('is followed by a plain release that %s, which must be better to end the alarm', (kind, expected) => {
    const { rollOut, peer, verdict } = idle()
    report(peer, 'throws')
    rollOut.traffic = () => (peer.state.running === 3 ? report(peer, kind, true) : undefined)
    rollOut.simulation.publish(descriptor(peer.state.log, { classes: [classUpgrade(3, patch)] }))
    rollOut.pass(3 * minute)
    expect([rollOut.committed(3), verdict()]).toEqual([1, expected])
  })

  it('pauses later waves past the deadline with a bad verdict, and a plain release still reaches every peer', () => {
    const { rollOut, peer } = idle({}, 10)
    report(peer, 'throws')
    rollOut.pass(pastDeadline)
    expect(rollOut.ran).toEqual([0, 1, 2])
    expect(problemsAt(rollOut.line[9]!)).toMatch(/Version 2 has failed at .*`--supersedes 2`/)
    rollOut.simulation.publish(descriptor(peer.state.log, { classes: [classUpgrade(3, patch)] }))
    rollOut.pass(2 * pastDeadline)
    expect(rollOut.committed(3)).toBe(10)
  })
})
