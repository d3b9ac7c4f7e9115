import { describe, expect, it } from 'vitest'
import type { Admission, CausedBy, ClassUpgrade, Fact } from '../src/index.js'
import { classUpgrade, descriptor, versions } from './descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

// These tests check how callers can disrupt an upgrade (§2c, decision 59). Anyone can call a peer, using any number of identities.

const cause = 'its event loop was blocked for 10000 ms, so it was killed, while Counter version 2, add ran'
const minute = 60_000

function network(count: number, over: Partial<ClassUpgrade> = {}): Simulation {
  const simulation = new Simulation({ peers: count, seed: 7 })
  for (const peer of simulation.peers) peer.boot()
  const log = versions(2, version => ({
    classes: [classUpgrade(version, { probationMs: 5000, back: version === 1 ? 'none' : 'copy', ...over })]
  }))
  for (const { descriptor } of log) simulation.publish(descriptor)
  return simulation
}

const serves = (peer: SimulatedPeer, version: number): boolean =>
  peer.state.host.status === 'up' && peer.state.host.switching === undefined && peer.served()?.[1] === version

type Exit = Omit<Extract<Fact, { fact: 'hostExited' }>, 'fact' | 'plan' | 'cause' | 'crash'>

function crashHost(peer: SimulatedPeer, how: Exit): void {
  peer.input({ fact: 'hostExited', plan: peer.state.host.plan!.plan, cause, crash: true, ...how })
}

/**
 * Runs the simulation until all peers have upgraded. Meanwhile, attacks each victim about once a second while that victim serves both
 * versions.
 */
function harass(
  simulation: Simulation,
  victims: readonly SimulatedPeer[],
  strike: (peer: SimulatedPeer) => void
): void {
  const last = new Map<SimulatedPeer, number>()
  const isOver = (): boolean => {
    for (const peer of victims) {
      const isIdle = peer.state.host.status === 'up' && peer.state.host.switching === undefined
      const hasNewCode = (peer.state.host.plan?.future.length ?? 0) > 0
      if (!isIdle || !hasNewCode || simulation.nowMs - (last.get(peer) ?? -Infinity) < 1000) continue
      last.set(peer, simulation.nowMs)
      strike(peer)
    }
    return simulation.peers.every(peer => peer.isSettledAt(2))
  }
  simulation.run(isOver, 60 * minute)
}

const journaled = ({ peers }: Simulation, phase: string): boolean =>
  peers.some(peer => peer.disk.journal.some(entry => entry.type === 'phase' && entry.phase === phase))

let identities = 0
const stranger = (revision: number): CausedBy => ({ caller: `stranger ${++identities}`, revision })

describe('an upgrade reaches all five peers while unknown callers', () => {
  it('keep crashing the hosts of two peers by calls of the new version', () => {
    const simulation = network(5)
    const victims = simulation.peers.slice(0, 2)
    simulation.run(() => victims.every(peer => phaseOf(peer, 2) === 'probation'))
    for (const peer of victims) {
      crashHost(peer, { suspect: 2, by: stranger(2) })
      simulation.run(() => peer.state.host.status === 'up')
      // The peer now refuses this call, and continues to serve the new version.
      expect([phaseOf(peer, 2), peer.state.host.plan!.future.length]).toEqual(['probation', 1])
    }
    harass(simulation, victims, peer => crashHost(peer, { suspect: 2, by: stranger(2) }))
    expect(journaled(simulation, 'introduceFailed')).toBe(false)
  })

  const everywhere: ReadonlyArray<readonly [string, (peer: SimulatedPeer) => void]> = [
    [
      'crash hosts by calls of the old version that the new code processes too',
      peer => crashHost(peer, { suspect: 2, by: stranger(1) })
    ],
    ['crash hosts by calls that are slow in the old version', peer => crashHost(peer, { suspect: 1, by: stranger(1) })],
    ['crash hosts by calls that cannot be identified', peer => crashHost(peer, { by: 'unknown' })],
    [
      'make the new simulation object fail by calls of the old version',
      peer =>
        peer.input({ fact: 'simulationFailed', plan: peer.state.host.plan!.plan, revision: 2, cause, by: stranger(1) })
    ]
  ]
  it.each(everywhere)('%s, at every peer', (_, strike) => {
    const simulation = network(5)
    harass(simulation, simulation.peers, strike)
    expect(journaled(simulation, 'introduceFailed')).toBe(false)
    expect(journaled(simulation, 'rolledBack')).toBe(false)
  })
})

it('a probation starts again when a caller crashes the host, so that the caller cannot hide a slow fault', () => {
  const simulation = network(1, { probationMs: minute })
  const [peer] = simulation.peers as [SimulatedPeer]
  for (let crashes = 0; crashes < 4; crashes++) {
    simulation.run(() => phaseOf(peer, 2) === 'probation' && serves(peer, 1))
    simulation.nowMs += 20_000
    crashHost(peer, { suspect: 1, by: stranger(1) })
  }
  const crashedMs = simulation.nowMs
  simulation.run(() => phaseOf(peer, 2) !== 'probation')
  expect(simulation.nowMs - crashedMs).toBeGreaterThanOrEqual(minute)
})

describe('a simulation object that fails on calls of the old version', () => {
  it('is unloaded at once, loaded again after a pause, and unloaded permanently after three failures', () => {
    const simulation = network(1)
    const [peer] = simulation.peers as [SimulatedPeer]
    peer.input({ fact: 'operator', word: 'hold' })
    const pauses: number[] = []
    for (let times = 0; times < 3; times++) {
      simulation.run(() => serves(peer, 2), 10 * minute)
      const sinceMs = simulation.nowMs
      crashHost(peer, { suspect: 2, by: stranger(1) })
      expect(peer.served()).toEqual([1, 1])
      simulation.run(() => serves(peer, 1))
      expect(peer.state.host.plan!.future).toEqual([])
      if (times < 2) simulation.run(() => phaseOf(peer, 2) === 'introducing', 10 * minute)
      pauses.push(Math.round((simulation.nowMs - sinceMs) / minute))
    }
    expect(pauses).toEqual([1, 2, 0])
    const untilMs = simulation.nowMs + 60 * minute
    simulation.run(() => simulation.nowMs >= untilMs, 61 * minute)
    expect([phaseOf(peer, 2), peer.served()]).toEqual(['waiting', [1, 1]])
    // If the operator resumes the version, the peer serves it again.
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => serves(peer, 2))
  })

  it('does not make other classes wait for a later version that leaves this class unchanged', () => {
    const simulation = network(1)
    const [peer] = simulation.peers as [SimulatedPeer]
    peer.input({ fact: 'operator', word: 'hold' })
    for (let times = 0; times < 3; times++) {
      simulation.run(() => serves(peer, 2), 10 * minute)
      crashHost(peer, { suspect: 2, by: stranger(1) })
    }
    simulation.publish(descriptor(peer.state.log, { classes: [classUpgrade(1, { newClass: 'Other' })] }))
    // Other peers do not wait for a peer that announces this phase without serving the version.
    simulation.run(() => ['introduced', 'waiting'].includes(phaseOf(peer, 3) ?? ''))
    expect(peer.served()).toEqual([1, 1])
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.isCommittedAt(3))
  })
})

describe('a version that fails without any caller', () => {
  it('is withdrawn, and other peers do not introduce it after two such failures', () => {
    const simulation = network(5, { introduceOverMs: 10 * minute })
    const tried = new Set<SimulatedPeer>()
    const untilMs = 60 * minute
    simulation.run(() => {
      for (const peer of simulation.peers) {
        if (phaseOf(peer, 2) !== 'probation') continue
        tried.add(peer)
        crashHost(peer, {})
      }
      return simulation.nowMs > untilMs
    }, 2 * untilMs)
    expect(tried.size).toBe(2)
    for (const peer of simulation.peers) {
      expect(peer.served()).toEqual([1, 1])
      const { reason, phase } = peer.state.versions.get(2)!
      expect(phase).toBe(tried.has(peer) ? 'introduceFailed' : 'rehearsing')
      if (!tried.has(peer)) expect(reason).toMatch(/version 2 failed at 2 of 2 peers/)
    }
  })
})

describe('a version that fails for callers', () => {
  const certificate = (over: Partial<Extract<Admission, { by: 'certificate' }>> = {}): Admission => ({
    ...{ by: 'certificate', fromMs: 0, untilMs: Number.MAX_SAFE_INTEGER, class: 'Counter1', groups: [], serial: 'a' },
    ...over
  })

  function afterCalls(
    admission: Admission,
    over: Partial<Exclude<CausedBy, 'unknown'>> = {},
    callers = 2
  ): string | undefined {
    const simulation = network(4)
    const [peer, ...others] = simulation.peers as [SimulatedPeer, ...SimulatedPeer[]]
    simulation.run(() => phaseOf(peer, 2) === 'probation' && peer.state.roster.size === 3)
    for (const { id } of others.slice(0, callers)) {
      // Set the callers' admission status again before each crash, because each of their announcements resets the status.
      peer.input({ fact: 'admissions', admissions: new Map(others.map(each => [each.id, admission])) })
      crashHost(peer, { suspect: 2, by: { caller: id, revision: 2, ...over } })
      simulation.run(() => peer.state.host.status === 'up')
    }
    return phaseOf(peer, 2)
  }

  it('is withdrawn after failures with two callers that have a certificate, and not after one', () => {
    expect(afterCalls(certificate())).toBe('introduceFailed')
    expect(afterCalls(certificate(), {}, 1)).not.toBe('introduceFailed')
  })

  it.each([
    ['have no certificate', { by: 'nothing', code: 'NotAdmitted', reason: 'it has none' } as const, {}],
    ['are admitted only by an open policy', { by: 'policy' } as const, {}],
    ['have an expired certificate', certificate({ untilMs: 1 }), {}],
    ['passed on the call of another caller', certificate(), { isForwarded: true }],
    ['may have been delayed by another caller', certificate(), { isUncertain: true }]
  ])('is not withdrawn for callers that %s', (_, admission, over) => {
    expect(afterCalls(admission, over)).not.toBe('introduceFailed')
  })
})

describe('a version on trial', () => {
  const onTrial = (over: Partial<ClassUpgrade> = {}): [Simulation, SimulatedPeer] => {
    const simulation = network(1, { stableMs: 30_000, ...over })
    const [peer] = simulation.peers as [SimulatedPeer]
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    return [simulation, peer]
  }
  const strikes: ReadonlyArray<readonly [string, (peer: SimulatedPeer, caller: string) => void]> = [
    ['crashes the host', (peer, caller) => crashHost(peer, { suspect: 2, by: { caller, revision: 2 } })],
    [
      'crashes the host by a call of the old version',
      (peer, caller) => crashHost(peer, { suspect: 1, by: { caller, revision: 1 } })
    ],
    [
      'makes the old version fail',
      (peer, caller) =>
        peer.input({
          fact: 'simulationFailed',
          plan: peer.state.host.plan!.plan,
          revision: 1,
          cause,
          by: { caller, revision: 2 }
        })
    ]
  ]

  it.each(strikes)(
    'is committed in time although one caller %s, and rolls back if three callers do the same',
    (_, strike) => {
      for (const [callers, end] of [
        [['a'], 'committed'],
        [['a', 'timer of a', 'b'], 'committed'],
        [['a', 'b', 'c'], 'rolledBack']
      ] as const) {
        const [simulation, peer] = onTrial()
        const beganMs = simulation.nowMs
        let struck = 0
        let lastMs = 0
        simulation.run(() => {
          const { host } = peer.state
          if (
            phaseOf(peer, 2) === 'trial' &&
            host.status === 'up' &&
            host.switching === undefined &&
            simulation.nowMs - lastMs > 3000
          ) {
            lastMs = simulation.nowMs
            strike(peer, callers[struck++ % callers.length]!)
          }
          return phaseOf(peer, 2) !== 'trial' && phaseOf(peer, 2) !== 'rollingBack'
        })
        expect([callers.length, phaseOf(peer, 2)]).toEqual([callers.length, end])
        expect(simulation.nowMs - beganMs).toBeLessThan(40_000)
      }
    }
  )
})

describe('if calls of two trusted callers block the host', () => {
  /** For each of the two calls, `doubts` says whether a stranger may have slowed it down. */
  function afterStalls(revision: number, doubts: readonly boolean[]) {
    const simulation = network(3, { probationMs: minute })
    const [peer, ...callers] = simulation.peers as [SimulatedPeer, ...SimulatedPeer[]]
    for (const [i, mayBeByStrangers] of doubts.entries()) {
      simulation.run(() => phaseOf(peer, 2) !== 'introducing' && serves(peer, 2))
      crashHost(peer, { suspect: 2, by: { caller: callers[i]!.id, revision }, mayBeByStrangers })
    }
    const { phase, isLocal } = peer.state.versions.get(2)!
    return phase === 'introduceFailed' ? (isLocal === true ? 'local' : 'general') : 'none'
  }

  it.each([
    [[false, false], 'general'],
    [[true, false], 'local'],
    [[false, true], 'local'],
    [[true, true], 'local']
  ])('at the new version, with doubts %j, the failure is %s', (doubts, failure) => {
    expect(afterStalls(2, doubts)).toBe(failure)
  })

  it('at the old version, doubtful stalls are no failure of the new one', () => {
    expect(afterStalls(1, [true, true])).toBe('none')
  })
})
