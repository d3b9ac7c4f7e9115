import { describe, expect, it } from 'vitest'
import {
  defined,
  isFailurePhase,
  reportsFailure,
  sha256Hex,
  toTimerCaller,
  type CallFigures,
  type CausedBy,
  type ClassUpgrade
} from '../src/index.js'
import { classUpgrade, twinUpgrade, versions } from './descriptors.js'
import { onePeer, phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

// Untrusted callers can make a version fail at the peers that they call. These tests check how such failures affect the other peers
// (decision 103).

const cause = 'an entry took too long'
type Attack = (victim: SimulatedPeer) => void

function wait(simulation: Simulation): void {
  const untilMs = simulation.nowMs + 120_000
  simulation.run(() => simulation.nowMs >= untilMs, 600_000)
}

/** Makes version 2 fail at two of three peers, and restarts those two. Then lets the third peer upgrade, and returns it. */
function afterAttack(attack: Attack, upgrade: (version: number) => ClassUpgrade, compact = false): SimulatedPeer {
  const config = () => ({ programs: { platform: 'linux-x64' } })
  const faults = { roundTrip: () => ['an answer differs'] }
  const simulation = new Simulation({ peers: 3, seed: 1, compact, config, faults })
  const [other, ...victims] = simulation.peers as [SimulatedPeer, ...SimulatedPeer[]]
  for (const peer of simulation.peers) peer.boot()
  other.input({ fact: 'operator', word: 'hold' })
  for (const { descriptor } of versions(2, version => ({ classes: [upgrade(version)] }))) {
    simulation.publish(descriptor)
    simulation.run(() => victims.every(victim => victim.state.host.status === 'up'))
  }
  simulation.run(() => {
    for (const victim of victims) attack(victim)
    return victims.every(victim => victim.announced?.versions.some(reportsFailure))
  })
  wait(simulation)
  for (const victim of victims) {
    victim.kill()
    victim.boot()
  }
  wait(simulation)
  other.input({ fact: 'operator', word: 'resume' })
  wait(simulation)
  return other
}

const vouchedCallers = ({ state }: SimulatedPeer) => [...state.roster.values()].map(each => each.announcement.peer)

function reportCalls(peer: SimulatedPeer, failingCallers: readonly string[], uncertain = 0): void {
  if (phaseOf(peer, 2) !== 'trial') return
  const before = { calls: 90, errors: 0, callers: 3, shares: 0, failing: [] }
  const failing = failingCallers.map(caller => ({ caller, calls: 30, errors: 30, uncertain }))
  const figures = { ...before, errors: 30 * failing.length, shares: failing.length, failing }
  reportTrusted(peer, figures, before)
}

/** Reports these results for all callers, and also for the trusted callers and their direct calls. The core checks whether a failing caller is trusted. */
function reportTrusted(
  peer: SimulatedPeer,
  figures: CallFigures,
  before: CallFigures,
  allBefore = before,
  direct = figures
): void {
  const results = {
    figures: { ...figures, trusted: figures, direct },
    before: { ...allBefore, trusted: before, direct: before }
  }
  peer.input({ fact: 'health', version: 2, round: 0, answered: figures.calls - figures.errors, ...results })
}

it.each([
  [true, 'committed'],
  [false, 'rehearsing']
])(
  'if two rehearsals fail and overload may be the cause (%s), a third peer ends in phase %s',
  (mayBeByOverload, phase) => {
    const attack: Attack = victim => {
      const progress = victim.state.versions.get(2)
      const outcome = { of: 'rehearse', ok: false, cause, transient: false, mayBeByOverload } as const
      if (progress?.phase === 'rehearsing' && progress.effect !== undefined)
        victim.input({ fact: 'done', id: progress.effect, outcome })
    }
    expect(phaseOf(afterAttack(attack, classUpgrade), 2)).toBe(phase)
  }
)

describe('entries that two peers cannot convert do not stop a third peer', () => {
  it.each([false, true])('if the rehearsal fails (compacted journal: %s)', compact => {
    const attack: Attack = victim => {
      const id = victim.state.versions.get(2)?.rehearsal.effect
      if (id !== undefined)
        victim.input({ fact: 'done', id, outcome: { of: 'rehearseState', ok: false, cause, transient: false } })
    }
    expect(phaseOf(afterAttack(attack, classUpgrade, compact), 2)).toBe('committed')
  })

  it('if the build of a twin fails while its host is starting', () => {
    const attack: Attack = victim => {
      const { switching } = victim.state.host
      if (switching?.plan.future.length === 1)
        victim.input({ fact: 'simulationFailed', plan: switching.plan.plan, revision: 2, cause })
    }
    expect(phaseOf(afterAttack(attack, twinUpgrade), 2)).toBe('committed')
  })

  it.each([
    ['the transform fails after its rehearsal', classUpgrade],
    ['the state of a twin cannot be built during the upgrade', twinUpgrade]
  ])('if %s', (_, upgrade) => {
    const attack: Attack = victim => {
      const { switching } = victim.state.host
      if (switching?.purpose === 'upgrade')
        victim.done(switching.effect, {
          of: 'switchHost',
          ok: false,
          cause,
          stage: 'transforming',
          restored: true,
          stateVersion: 1
        })
    }
    expect(phaseOf(afterAttack(attack, upgrade), 2)).toBe('committed')
  })

  it.each(['simulationFailed', 'hostExited'] as const)('if the build of a twin ends with %s', fact => {
    const attack: Attack = victim => {
      const { building, plan } = victim.state.host
      if (building.size === 0 || phaseOf(victim, 2) !== 'introducing') return
      const failure = { plan: plan!.plan, cause }
      victim.input(fact === 'hostExited' ? { fact, ...failure } : { fact, ...failure, revision: 2 })
    }
    expect(phaseOf(afterAttack(attack, twinUpgrade), 2)).toBe('committed')
  })
})

describe('while callers keep one peer from building the state of a twin, another peer', () => {
  /** Publishes `count` versions, and returns after how many minutes the other peer runs the last one. */
  function minutesUntilUpgrade(count: number, stateBytes: number, attack?: Attack): number {
    const faults = { endlessBuild: ({ index }: SimulatedPeer) => index === 1, machine: () => ({ stateBytes }) }
    const simulation = new Simulation({ peers: 2, seed: 1, faults })
    const [other, victim] = simulation.peers as [SimulatedPeer, SimulatedPeer]
    for (const peer of simulation.peers) peer.boot()
    for (const { descriptor } of versions(count, version => ({ classes: [twinUpgrade(version)] }))) {
      simulation.publish(descriptor)
      simulation.run(() => simulation.peers.every(peer => peer.state.host.status === 'up'))
    }
    let repeatMs = 0
    simulation.run(() => {
      attack?.(victim)
      // Real peers repeat their announcements. Without a repeat, the other peer would stop waiting for a silent peer.
      if (simulation.nowMs > repeatMs) {
        repeatMs += 60_000
        victim.state.announced = undefined
        victim.input({ fact: 'tick' })
      }
      return other.state.running === count
    }, 60 * 60_000)
    return Math.round(simulation.nowMs / 60_000)
  }

  it('upgrades after ten minutes', () => expect(minutesUntilUpgrade(2, 0)).toBe(10))

  it('upgrades to later versions too', () => expect(minutesUntilUpgrade(3, 0)).toBe(10))

  it('waits longer if the state is large', () => expect(minutesUntilUpgrade(2, 60e6)).toBe(20))

  it('does not wait longer if each crash of the host restarts the build', () => {
    const attack: Attack = victim => {
      if (victim.simulation.nowMs > (victim.state.host.crashes + 1) * 180_000)
        crash(victim, 1, { caller: 'stranger', revision: 1 })
    }
    expect(minutesUntilUpgrade(2, 0, attack)).toBe(10)
  })
})

describe.each<[string, Partial<ClassUpgrade>]>([
  ['the upgrade has no rollback', { back: 'none' }],
  ['the health policy says so', { back: 'exact', health: { onFailure: 'hold' } }]
])('after two peers have held a failed trial because %s, a third peer', (_, over) => {
  const upgrade = (version: number) => ({ ...twinUpgrade(version), ...over })
  const byStrangers: Attack = victim => reportCalls(victim, ['a', 'b'])
  const byTrusted: Attack = victim => reportCalls(victim, vouchedCallers(victim))

  it.each([false, true])('does not try a version that is to blame (compacted journal: %s)', compact => {
    const other = afterAttack(byTrusted, upgrade, compact)
    expect(other.state.versions.get(2)).toMatchObject({
      phase: 'waiting',
      reason: expect.stringMatching(/failed at 2 of/) as string
    })
  })

  it('tries the version if strangers may be the cause, and waits for its own callers only if it can roll back', () => {
    const other = afterAttack(byStrangers, upgrade)
    expect(phaseOf(other, 2)).toBe(over.back === 'none' ? 'committed' : 'trial')
    reportCalls(other, [])
    expect(phaseOf(other, 2)).toBe('committed')
  })

  it('does not try the version if the evidence arrives after the failure', () => {
    const attack: Attack = victim => {
      byStrangers(victim)
      byTrusted(victim)
    }
    expect(phaseOf(afterAttack(attack, upgrade), 2)).toBe('waiting')
  })

  it('upgrades after a signed resume, which also makes the two peers check their trials again', () => {
    const { simulation } = afterAttack(byTrusted, upgrade)
    for (const peer of simulation.peers) peer.trust({ fact: 'resume', version: 2, order: '2026-02-01T00:00:00.000Z' })
    simulation.run(() => simulation.peers.every(peer => peer.isCommittedAt(2)))
  })
})

it.each([
  ['strangers', 'trial'],
  ['trusted callers', 'waiting']
])('operators who roll back trials that have failed for %s leave a third peer in the phase %s', (callers, phase) => {
  const upgrade = (version: number) => twinUpgrade(version, { health: { onFailure: 'hold' } })
  const attack: Attack = victim => {
    reportCalls(victim, callers === 'strangers' ? ['a', 'b'] : vouchedCallers(victim))
    if (victim.state.versions.get(2)?.trial?.failure !== undefined)
      victim.input({ fact: 'operator', word: 'rollBack', version: 2 })
  }
  expect(phaseOf(afterAttack(attack, upgrade), 2)).toBe(phase)
})

describe('after callers have made two peers roll back, a third peer', () => {
  const strangers: Attack = victim => reportCalls(victim, ['a', 'b'])

  it('tries the version, and commits it only when its own callers have used it', () => {
    const other = afterAttack(strangers, twinUpgrade)
    expect(phaseOf(other, 2)).toBe('trial')
    reportCalls(other, [])
    expect(phaseOf(other, 2)).toBe('committed')
  })

  it('rolls back too if the version fails for its own callers', () => {
    const other = afterAttack(strangers, twinUpgrade)
    reportCalls(other, ['c', 'd'])
    expect(phaseOf(other, 2)).toBe('rollingBack')
  })

  it('does not try the version if the callers have certificates', () => {
    const vouched: Attack = victim => reportCalls(victim, vouchedCallers(victim))
    expect(phaseOf(afterAttack(vouched, twinUpgrade), 2)).toBe('waiting')
  })

  it.each([
    ['does not try the version if callers with certificates have also met crashes', false, 'waiting'],
    ['tries the version if the old version had the same crashes', true, 'trial']
  ])('%s', (_, crashedBefore, phase) => {
    const withCrashes: Attack = victim => {
      const progress = victim.state.versions.get(2)
      if (progress?.trial === undefined) return
      progress.trial = { ...progress.trial, crashedBefore }
      for (const caller of vouchedCallers(victim)) progress.trial.crashes.witnesses.add(caller)
      strangers(victim)
    }
    expect(phaseOf(afterAttack(withCrashes, twinUpgrade), 2)).toBe(phase)
  })

  it('tries the version if forwarded errors add to a few errors in direct calls', () => {
    const mixed: Attack = victim => {
      if (phaseOf(victim, 2) !== 'trial') return
      const ofEach = (calls: number, errors: number) => ({
        ...{ calls: 2 * calls, errors: 2 * errors, callers: 2, shares: (2 * errors) / calls },
        failing: vouchedCallers(victim).map(caller => ({ caller, calls, errors }))
      })
      const before = { calls: 400, errors: 0, callers: 4, shares: 0, failing: [] }
      reportTrusted(victim, ofEach(32, 31), before, before, ofEach(2, 1))
    }
    expect(phaseOf(afterAttack(mixed, twinUpgrade), 2)).toBe('trial')
  })

  it('tries the version if callers with certificates have only met an overloaded program', () => {
    const overload: Attack = victim => reportCalls(victim, vouchedCallers(victim), 30)
    expect(phaseOf(afterAttack(overload, programUpgrade), 2)).toBe('trial')
  })

  it.each([
    [0, 'trial'],
    [20, 'trial'],
    [1000, 'waiting']
  ])('stops only if the errors are surely new: with a baseline of %i calls, its phase is %s', (calls, phase) => {
    const oldBug: Attack = victim => {
      if (phaseOf(victim, 2) !== 'trial') return
      const failing = vouchedCallers(victim).map(caller => ({ caller, calls: 100, errors: 10 }))
      const before = { calls, errors: 0, callers: Math.min(calls, 2), shares: 0, failing: [] }
      const figures = { calls: 200, errors: 20, callers: 2, shares: 0.2, failing }
      // The successful calls of strangers do not make the baseline of trusted callers longer.
      reportTrusted(victim, figures, before, { ...before, calls: calls + 5000, callers: 10 })
    }
    expect(phaseOf(afterAttack(oldBug, twinUpgrade), 2)).toBe(phase)
  })

  it('tries the version if callers with certificates have seen only a few errors', () => {
    const rare: Attack = victim => {
      if (phaseOf(victim, 2) !== 'trial') return
      const vouched = [...victim.state.roster.values()].map(({ announcement }) => announcement.peer)
      const failing = [
        ...['a', 'b'].map(caller => ({ caller, calls: 1000, errors: 1000 })),
        ...vouched.map(caller => ({ caller, calls: 1000, errors: 1 }))
      ]
      const before = { calls: 2000, errors: 0, callers: 2, shares: 0, failing: [] }
      const figures = { calls: 4000, errors: 2002, callers: 4, shares: 2.002, failing }
      reportTrusted(victim, figures, before)
    }
    expect(phaseOf(afterAttack(rare, twinUpgrade), 2)).toBe('trial')
  })

  const byCopy = (version: number) => classUpgrade(version, { back: version === 1 ? 'none' : 'copy' })

  it('asks its operator first if a rollback would lose writes, and does not blame the two peers', () => {
    const other = afterAttack(strangers, byCopy)
    expect(phaseOf(other, 2)).toBe('waiting')
    expect(other.state.versions.get(2)?.reason).toMatch(/unknown callers.*`instar upgrade resume 2`/)
    other.input({ fact: 'operator', word: 'resume', version: 2 })
    wait(other.simulation)
    expect(phaseOf(other, 2)).toBe('committed')
  })

  it('asks its operator first if a failed round trip has shown that a rollback would lose writes', () => {
    const first = classUpgrade(1, { state: 'directory' })
    const patch: ClassUpgrade = {
      ...first,
      oldClass: first.newClass,
      bundle: classUpgrade(2).bundle,
      compatible: true,
      back: 'exact'
    }
    const other = afterAttack(strangers, version => (version === 1 ? first : patch))
    expect(phaseOf(other, 2)).toBe('waiting')
    expect(other.state.versions.get(2)?.reason).toContain('would lose its writes')
  })

  /** Puts version 2 on trial at three peers, and makes it fail at two of them. Returns the third peer. */
  function onTrialDuringAttack(): SimulatedPeer {
    const simulation = new Simulation({ peers: 3, seed: 1 })
    const [other, ...victims] = simulation.peers as [SimulatedPeer, ...SimulatedPeer[]]
    for (const peer of simulation.peers) peer.boot()
    const trial = { stableMs: 60_000, health: { timeoutMs: 90_000 } }
    for (const { descriptor } of versions(2, version => ({ classes: [{ ...byCopy(version), ...trial }] })))
      simulation.publish(descriptor)
    simulation.run(() => simulation.peers.every(peer => phaseOf(peer, 2) === 'trial'))
    victims.forEach(strangers)
    return other
  }

  it('keeps the writes of a trial that works for its own callers', () => {
    const other = onTrialDuringAttack()
    reportCalls(other, [])
    wait(other.simulation)
    expect(other.simulation.peers.map(peer => phaseOf(peer, 2))).toEqual(['committed', 'rolledBack', 'rolledBack'])
  })

  it('keeps the writes of a trial with few calls, even after the timeout of the trial', () => {
    const other = onTrialDuringAttack()
    wait(other.simulation)
    expect(phaseOf(other, 2)).toBe('trial')
    reportCalls(other, [])
    expect(phaseOf(other, 2)).toBe('committed')
  })
})

function programUpgrade(version: number): ClassUpgrade {
  const program = { files: { any: sha256Hex(`files ${version}`) }, run: ['./serve'], ready: '/', config: [] }
  return classUpgrade(version, { state: 'directory', program, back: version === 1 ? 'none' : 'transform' })
}

function crash(victim: SimulatedPeer, suspect: number, by?: CausedBy): void {
  const { status, switching, plan } = victim.state.host
  if (status === 'up' && switching === undefined)
    victim.input({ fact: 'hostExited', plan: plan!.plan, cause, crash: true, suspect, ...(by && { by }) })
}

function crashOnTrial(suspect: number, by?: CausedBy): Attack {
  return victim => {
    if (phaseOf(victim, 2) === 'trial') crash(victim, suspect, by)
  }
}

/** Makes a host process fail its startup, at the point where it launches the external program. */
function failStart(victim: SimulatedPeer, purpose: 'start' | 'introduce' | 'upgrade'): void {
  const { switching } = victim.state.host
  if (switching?.purpose !== purpose) return
  const { effect: id } = switching
  const stage = 'opened'
  victim.input({ fact: 'switchStage', id, stage })
  victim.done(id, { of: 'switchHost', ok: false, cause, stage, restored: false, stateVersion: victim.state.running })
}

describe('crashes that two peers cannot trace to a caller do not stop a third peer', () => {
  function expectCommit(attack: Attack, upgrade: (version: number) => ClassUpgrade): void {
    const other = afterAttack(attack, upgrade)
    reportCalls(other, [])
    expect(phaseOf(other, 2)).toBe('committed')
  }

  it('if a program ends on trial', () => expectCommit(crashOnTrial(2, 'unknown'), programUpgrade))

  it('if a class crashes on trial', () => expectCommit(crashOnTrial(2, 'unknown'), twinUpgrade))

  it('if the code that serves the old version crashes on trial', () =>
    expectCommit(crashOnTrial(1, 'unknown'), twinUpgrade))

  it.each([
    ['run out of time on a busy host', (caller: string) => ({ caller, isUncertain: true })],
    ['pass on the calls of a stranger', (caller: string) => ({ caller, isForwarded: true })],
    ['have set timers', (caller: string) => ({ caller: toTimerCaller(caller) })]
  ])('if callers with certificates %s', (_, causeBy) => {
    expectCommit(
      victim => {
        const callers = ['stranger', ...[...victim.state.roster.values()].map(each => each.announcement.peer)]
        crashOnTrial(2, { ...causeBy(callers[victim.state.host.crashes % 3]!), revision: 2 })(victim)
      },
      version => twinUpgrade(version, { stableMs: 20_000 })
    )
  })

  it('if a program on trial does not start again', () =>
    expectCommit(victim => {
      if (phaseOf(victim, 2) !== 'trial') return
      crash(victim, 2, 'unknown')
      failStart(victim, 'start')
    }, programUpgrade))

  it('if the old program does not start again while the new version is on probation', () =>
    expectCommit(victim => {
      if (phaseOf(victim, 2) !== 'probation') return
      crash(victim, 1, 'unknown')
      failStart(victim, 'start')
    }, programUpgrade))

  it('if the old program does not start again while the new version is being introduced', () =>
    expectCommit(victim => failStart(victim, 'introduce'), programUpgrade))

  it('if a new program that has no rehearsal does not start on their data', () => {
    const unrehearsed = (version: number): ClassUpgrade => {
      const upgrade = programUpgrade(version)
      return { ...upgrade, transform: 'none', back: 'none', program: { ...upgrade.program!, rehearse: false } }
    }
    expectCommit(victim => failStart(victim, 'upgrade'), unrehearsed)
  })
})

describe('probes that two peers miss on trial', () => {
  const probed = (version: number) => ({ ...programUpgrade(version), health: { probe: { method: 'ping' } } })
  const miss =
    (more: { readonly isUncertain?: true }): Attack =>
    victim => {
      const id = victim.state.versions.get(2)?.probe.effect
      if (phaseOf(victim, 2) !== 'trial' || id === undefined) return
      victim.input({ fact: 'done', id, outcome: { of: 'probe', ok: false, code: 'Failed', cause, ...more } })
    }

  it('do not stop a third peer if callers may have kept the service busy', () => {
    expect(phaseOf(afterAttack(miss({ isUncertain: true }), probed), 2)).toBe('trial')
  })

  it('stop a third peer otherwise', () => {
    expect(phaseOf(afterAttack(miss({}), probed), 2)).toBe('waiting')
  })
})

describe('background work that crashes the hosts of two peers', () => {
  const onProbation = (version: number) => classUpgrade(version, { probationMs: 5000 })
  const cases = [
    ['probation', undefined, onProbation],
    ['probation', 2, onProbation],
    ['trial', undefined, twinUpgrade],
    ['trial', 1, twinUpgrade],
    ['trial', 2, twinUpgrade]
  ] as const

  it.each(cases)(
    'stops a third peer only if no stranger has called them (%s, suspect %s)',
    (phase, suspect, upgrade) => {
      const upgrades = (mayBeByStrangers: boolean): boolean => {
        const attack: Attack = victim => {
          const { status, switching, plan } = victim.state.host
          if (phaseOf(victim, 2) !== phase || status !== 'up' || switching !== undefined) return
          const exit = { plan: plan!.plan, cause, crash: true, mayBeByStrangers, ...defined({ suspect }) } as const
          victim.input({ fact: 'hostExited', ...exit })
        }
        return afterAttack(attack, upgrade).state.running === 2
      }
      expect([upgrades(true), upgrades(false)]).toEqual([true, false])
    }
  )
})

describe('crashes at two peers do stop a third peer', () => {
  it.each([1, 2])('if the code of version %i crashes on trial outside any call', suspect => {
    expect(phaseOf(afterAttack(crashOnTrial(suspect), twinUpgrade), 2)).toBe('waiting')
  })

  it.each([1, 2])('if the code of version %i crashes on trial, and rolling back loses writes', suspect => {
    const byCopy = (version: number): ClassUpgrade => ({
      ...programUpgrade(version),
      back: version === 1 ? 'none' : 'copy'
    })
    expect(phaseOf(afterAttack(crashOnTrial(suspect, 'unknown'), byCopy), 2)).toBe('waiting')
  })
})

describe('a peer announces no failure that stops other peers', () => {
  const stranger = { caller: 'stranger', revision: 1 }

  /** Reports that the host was blocked outside any call, as by an entry on which the build of a twin hangs. */
  function hangOutsideCalls(peer: SimulatedPeer): void {
    peer.input({ fact: 'hostExited', plan: peer.state.host.plan!.plan, cause, crash: true })
  }

  function runUntilBuilding(peer: SimulatedPeer, version: number): void {
    const { host } = peer.state
    peer.simulation.run(() => host.status === 'up' && host.switching === undefined && host.building.has(version))
  }

  function blamedVersions({ announced }: SimulatedPeer): number[] {
    return announced!.versions.filter(each => isFailurePhase(each.phase) && !each.isLocal).map(each => each.version)
  }

  it('of an earlier version, if an entry blocks the build of a later twin after another crash', () => {
    const [simulation, peer] = onePeer(3, twinUpgrade, true)
    runUntilBuilding(peer, 3)
    crash(peer, 1, stranger)
    runUntilBuilding(peer, 3)
    hangOutsideCalls(peer)
    wait(simulation)
    expect(phaseOf(peer, 3)).toBe('introduceFailed')
    expect(blamedVersions(peer)).toEqual([])
  })

  it('of the version on trial, if an entry blocks the build of the next twin', () => {
    const [simulation, peer] = onePeer(3, version => twinUpgrade(version, { stableMs: 60_000 }))
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    runUntilBuilding(peer, 3)
    hangOutsideCalls(peer)
    reportCalls(peer, ['a', 'b'])
    wait(simulation)
    expect(phaseOf(peer, 2)).toBe('rolledBack')
    expect(blamedVersions(peer)).toEqual([])
  })

  it('if a caller crashes a program on trial, and the probe has failed even before the upgrade', () => {
    const probe = () => ({ of: 'probe', ok: false, code: 'Failed', cause: 'its database is down' }) as const
    const simulation = new Simulation({ peers: 1, seed: 1, probe, config: () => ({ programs: { platform: 'any' } }) })
    const [peer] = simulation.peers as [SimulatedPeer]
    peer.boot()
    const health = { probe: { method: 'ping', everyMs: 10 } }
    for (const { descriptor } of versions(2, version => ({ classes: [{ ...programUpgrade(version), health }] })))
      simulation.publish(descriptor)
    simulation.run(() => (peer.state.versions.get(2)?.trial?.probes.missed ?? 0) > 0)
    simulation.run(() => {
      crashOnTrial(2, 'unknown')(peer)
      return phaseOf(peer, 2) === 'rolledBack'
    })
    expect(blamedVersions(peer)).toEqual([])
  })
})
