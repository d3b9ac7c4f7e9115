import { describe, expect, it } from 'vitest'
import { createFailureReason, fullTextOf, type HostPlan } from '@instar/formats'
import { buildAdviceToSkipVersion, detectCrashLoop, listAnnouncedProblems } from '../src/index.js'
import { classUpgrade, createVersionLog, repairDescriptor } from '../../formats/test/descriptors.js'
import { crashHost, phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const cause = 'it was ended by SIGSEGV'

function onePeer(): [Simulation, SimulatedPeer] {
  const simulation = new Simulation({ peers: 1, seed: 1, policy: { hold: true } })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { descriptor } of createVersionLog(2, version => ({
    classes: [classUpgrade(version, { back: version === 1 ? 'none' : 'copy', stableMs: 600_000 })]
  })))
    simulation.publish(descriptor)
  simulation.run(() => phaseOf(peer, 2) === 'waiting')
  return [simulation, peer]
}

function waitFor(simulation: Simulation, forMs: number): void {
  const until = simulation.nowMs + forMs
  simulation.run(() => simulation.nowMs >= until)
}

function restart(peer: SimulatedPeer): void {
  peer.kill()
  peer.boot()
}

const loopOf = (peer: SimulatedPeer) => detectCrashLoop(peer.state, peer.now.monoMs)

describe('a host that cannot write to its disk any more', () => {
  const serves = (peer: SimulatedPeer) => peer.state.host.status === 'up' && peer.state.host.switching === undefined

  it('is replaced by a host with the same plan, and does not count as a crash', () => {
    const [simulation, peer] = onePeer()
    simulation.run(() => serves(peer))
    const { plan } = peer.state.host
    peer.input({ fact: 'hostSpent', plan: plan!.plan })
    expect(peer.state.host.switching?.purpose).toBe('renew')
    simulation.run(() => serves(peer))
    const { host } = peer.state
    expect(host.plan).toEqual({ ...plan, plan: plan!.plan + 1 })
    expect([host.crashes, host.failures, host.loopCrashes, host.isSpent]).toEqual([0, 0, 0, false])
    expect(phaseOf(peer, 2)).toBe('waiting')
    // The peer must ignore this report, because it comes from a host process that has already ended.
    peer.input({ fact: 'hostSpent', plan: plan!.plan })
    expect(serves(peer)).toBe(true)
  })

  it('is replaced before an upgrade that has failed on it is tried again', () => {
    const [simulation, peer] = onePeer()
    simulation.run(() => serves(peer))
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.state.host.switching?.purpose === 'upgrade')
    const { plan, switching } = peer.state.host
    peer.input({ fact: 'hostSpent', plan: plan!.plan })
    const failure = {
      ok: false,
      cause: createFailureReason('diskFull', 'the disk is full'),
      transient: true,
      restored: true
    } as const
    peer.done(switching!.effect, { of: 'switchHost', stage: 'loaded', stateVersion: 1, ...failure })
    simulation.run(() => peer.state.host.switching !== undefined)
    expect(peer.state.host.switching?.purpose).toBe('renew')
    simulation.run(() => phaseOf(peer, 2) === 'trial')
  })
})

describe('a host that crashes in a committed version', () => {
  it('restarts with backoff, and the peer announces the crash loop until the host is stable', () => {
    const [simulation, peer] = onePeer()
    const downMs = Array.from({ length: 5 }, () => {
      crashHost(peer, 1)
      const sinceMs = simulation.nowMs
      simulation.run(() => peer.state.host.status === 'up')
      return simulation.nowMs - sinceMs
    })
    expect(downMs[4]).toBeGreaterThan(downMs[1]!)
    expect(loopOf(peer)).toEqual({ crashes: 5, cause: createFailureReason('hostEnded', cause) })
    expect(peer.announced?.versions[0]).toMatchObject({
      version: 1,
      phase: 'committed',
      reason: 'its host process keeps crashing'
    })
    for (let minute = 0; minute < 11; minute++) waitFor(simulation, 60_000)
    expect(loopOf(peer)).toBeUndefined()
    expect(peer.announced?.versions.map(each => each.version)).toEqual([2])
  })

  it('does not count crashes that a simulation object may have caused (P2)', () => {
    const [simulation, peer] = onePeer()
    for (let times = 0; times < 2; times++) crashHost(peer, 2)
    expect(phaseOf(peer, 2)).toBe('introduceFailed')
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    waitFor(simulation, 60_000)
    for (let times = 0; times < 4; times++) crashHost(peer)
    // The peer blames the first two crashes on version 2, because this is the newest code.
    expect(peer.state.host.loopCrashes).toBe(2)
  })
})

it('a version that was blamed for crashes is retried if the host keeps crashing without it', () => {
  const [, peer] = onePeer()
  for (let times = 0; times < 2; times++) crashHost(peer)
  expect(phaseOf(peer, 2)).toBe('introduceFailed')
  for (let times = 0; times < 5; times++) crashHost(peer)
  expect(phaseOf(peer, 2)).not.toBe('introduceFailed')
})

it('notices a crash loop of the running code, although the operator loads the blamed version again each time', () => {
  const [simulation, peer] = onePeer()
  crashHost(peer, 1)
  for (let times = 0; times < 4; times++) {
    if (phaseOf(peer, 2) === 'introduceFailed') peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => peer.state.host.status === 'up' && peer.state.host.plan!.future.length > 0)
    crashHost(peer)
  }
  expect(loopOf(peer)).toMatchObject({ crashes: 5 })
  expect(phaseOf(peer, 2)).not.toBe('introduceFailed')
})

it('a failed trial without a rollback is a crash loop if it keeps crashing, so that its repair is not blamed', () => {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  const log = createVersionLog(2, version => ({
    classes: [classUpgrade(version, { back: 'none', stableMs: 600_000 })]
  }))
  for (const { descriptor } of log) simulation.publish(descriptor)
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  for (let times = 0; times < 7; times++) crashHost(peer, 2)
  expect([phaseOf(peer, 2), fullTextOf(loopOf(peer)?.cause)]).toEqual(['trial', cause])
  expect(peer.announced?.versions).toMatchObject([{ version: 2, phase: 'trial', hasFailed: true, keepsCrashing: true }])
  simulation.publish(repairDescriptor(log, 1))
  simulation.run(() => peer.isCommittedAt(3))
})

it.each([false, true])('a held trial that keeps crashing can still be rolled back (signed resume: %s)', isResumed => {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  const held = { back: 'copy', stableMs: 600_000, health: { onFailure: 'hold' } } as const
  for (const { descriptor } of createVersionLog(2, version => ({ classes: [classUpgrade(version, held)] })))
    simulation.publish(descriptor)
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  for (let times = 0; times < 8; times++) crashHost(peer, 2)
  if (isResumed) peer.trust({ fact: 'resume', version: 2, order: '2026-02-01T00:00:00.000Z' })
  expect(loopOf(peer)).toBeDefined()
  peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
  simulation.run(() => phaseOf(peer, 2) === 'rolledBack' && peer.state.host.status === 'up')
})

it.for([
  [{ phase: 'rolledBack' }, ['instar release --supersedes 2', 'instar resume --local 2']],
  [{ phase: 'trial', hasFailed: true }, ['instar release --supersedes 2', 'instar resume --local 2']],
  [{ phase: 'waiting', hasFailed: true }, ['instar release --supersedes 2']]
] as const)(
  'the authors are advised to retry a version only if the peer does not keep trying: %j',
  ([announced, commands]) => {
    const [problem] = listAnnouncedProblems({ version: 2, ...announced })
    const { remedies } = buildAdviceToSkipVersion(problem!, { log: createVersionLog(3), running: 1 }, false)
    expect(remedies.map(each => each.command)).toEqual(commands)
  }
)

describe('the repair of a version whose host keeps crashing', () => {
  /** Creates two peers that have committed version 2. From then on, their hosts crash at every start. */
  function brokenAt2(isRepairBad: (plan: HostPlan) => boolean = () => false) {
    let isBroken = false
    const simulation = new Simulation({
      peers: 2,
      seed: 3,
      faults: {
        switch: plan =>
          (isBroken && plan.object.version === 2) || isRepairBad(plan)
            ? { cause, stage: 'opened', restored: false, wasKilled: plan.object.version === 3 }
            : undefined
      }
    })
    const { peers } = simulation
    const log = createVersionLog(2)
    for (const peer of peers) peer.boot()
    for (const { descriptor } of log) simulation.publish(descriptor)
    simulation.run(() => peers.every(peer => peer.isCommittedAt(2)))
    isBroken = true
    for (const peer of peers)
      peer.input({
        fact: 'hostExited',
        plan: peer.state.host.plan!.plan,
        cause: createFailureReason('hostEnded', cause),
        suspect: 2,
        crash: true
      })
    simulation.run(() => peers.every(peer => loopOf(peer) !== undefined))
    return { simulation, peers, log }
  }

  it('is installed although no peer is serving', () => {
    const { simulation, peers, log } = brokenAt2()
    simulation.publish(repairDescriptor(log, 1))
    simulation.run(() => peers.every(peer => peer.isCommittedAt(3)))
    for (const peer of peers) {
      expect(loopOf(peer)).toBeUndefined()
      restart(peer)
    }
    simulation.run(() => peers.every(peer => peer.isCommittedAt(3)))
  })

  it('is tried again if its process was killed, and no other version is blamed', () => {
    let tries = 0
    const isBad = (plan: HostPlan): boolean => plan.object.version === 3 && ++tries <= 2
    const { simulation, peers, log } = brokenAt2(isBad)
    const [first, second] = peers as [SimulatedPeer, SimulatedPeer]
    second.kill()
    simulation.publish(repairDescriptor(log, 1))
    simulation.run(() => tries === 1 && first.state.host.switching === undefined)
    expect(phaseOf(first, 3)).toBe('waiting')
    restart(first)
    simulation.run(() => first.isCommittedAt(3))
    expect(tries).toBe(3)
  })
})
