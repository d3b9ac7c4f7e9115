import { describe, expect, it } from 'vitest'
import { comparePhases, createFailureReason, sha256Hex } from '@instar/formats'
import { buildCompactedJournal } from '../src/index.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { crashHost, phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const minute = 60_000

/** Creates a network that runs version 1. Also returns the peer that must load version 2 first, and a function that publishes version 2. */
function network(peers: number, seed = 1): [Simulation, SimulatedPeer, () => void] {
  const simulation = new Simulation({ peers, seed })
  for (const peer of simulation.peers) peer.boot()
  const [one, two] = createVersionLog(2, version => ({
    classes: [classUpgrade(version, { probationMs: minute })]
  }))
  simulation.publish(one!.descriptor)
  simulation.run(() => simulation.peers.every(peer => peer.isSettledAt(1) && peer.state.roster.size === peers - 1))
  const keys = new Map(simulation.peers.map(peer => [sha256Hex(peer.id, two!.chainId), peer]))
  const first = keys.get([...keys.keys()].sort()[0]!)!
  return [simulation, first, () => simulation.publish(two!.descriptor)]
}

function isTrying(peer: SimulatedPeer): boolean {
  const phase = phaseOf(peer, 2)
  return phase === 'introducing' || phase === 'probation'
}

function hasPassed(peer: SimulatedPeer): boolean {
  const phase = peer.state.versions.get(2)?.phase
  return phase !== undefined && comparePhases(phase, 'introduced') >= 0 && comparePhases(phase, 'retired') <= 0
}

/** Makes the program of version 1 exit. The peer cannot tell which request has caused the exit. */
function crash(peer: SimulatedPeer): void {
  const { status, switching, plan } = peer.state.host
  if (status === 'up' && switching === undefined)
    peer.input({
      fact: 'hostExited',
      plan: plan!.plan,
      cause: createFailureReason('hostEnded', 'it exited'),
      crash: true,
      suspect: 1
    })
}

function crashOften(simulation: Simulation, peers: readonly SimulatedPeer[]): void {
  simulation.run(() => {
    peers.forEach(crash)
    return peers.every(peer => peer.state.host.loopCrashes >= 5)
  })
}

/** Makes the simulation object of version 2 fail in a stranger's call, if it is on probation. */
function failSimulationObject(peer: SimulatedPeer): void {
  const { plan, switching } = peer.state.host
  const by = { caller: 'stranger', method: 'add', revision: 1 }
  if (phaseOf(peer, 2) === 'probation' && switching === undefined && plan!.future.length > 0)
    peer.input({
      fact: 'simulationFailed',
      plan: plan!.plan,
      revision: 2,
      cause: createFailureReason('simulation', 'its shadow threw'),
      by
    })
}

/** Runs until a second peer loads version 2. Returns for how long the first peer has had the version on probation meanwhile. */
function watchedMsBeforeOthers(simulation: Simulation, first: SimulatedPeer): number {
  let [watchedMs, lastMs, wasWatching] = [0, 0, false]
  simulation.run(() => {
    if (wasWatching) watchedMs += simulation.nowMs - lastMs
    lastMs = simulation.nowMs
    wasWatching = phaseOf(first, 2) === 'probation'
    return simulation.peers.some(peer => peer !== first && isTrying(peer))
  }, 30 * minute)
  return watchedMs
}

describe('the introduction of a version in waves (§2b)', () => {
  it('lets one peer introduce the version alone, and the others in waves after its probation', () => {
    const [simulation, , publish] = network(8)
    publish()
    const fromMs = simulation.nowMs
    const minutes = new Map<SimulatedPeer, number>()
    simulation.run(() => {
      for (const peer of simulation.peers.filter(isTrying))
        if (!minutes.has(peer)) minutes.set(peer, Math.floor((simulation.nowMs - fromMs) / minute))
      return simulation.peers.every(hasPassed)
    })
    expect([...minutes.values()]).toEqual([0, 1, 1, 2, 2, 3, 3, 4])
  })

  it('lets a waiting peer announce which peer it waits for (R18)', () => {
    const [simulation, first, publish] = network(3)
    publish()
    const isWaiting = (peer: SimulatedPeer): boolean => reasonOf(peer).includes('wave 1')
    simulation.run(() => simulation.peers.filter(isWaiting).length === 2)
    simulation.run(() => phaseOf(first, 2) === 'probation')
    for (const peer of simulation.peers.filter(isWaiting))
      expect(peer.announced?.versions[0]).toMatchObject({
        phase: 'rehearsing',
        reason: `its rehearsal passed: wave 1 waits for …${first.id.slice(-8)}`
      })
  })

  it.each([
    ['is down', (peer: SimulatedPeer) => peer.kill()],
    [
      'crashes when it introduces the version',
      (peer: SimulatedPeer) => (peer.killAt = (_, effect) => effect.effect === 'switchHost')
    ],
    ['has only expired trust documents', (peer: SimulatedPeer) => peer.input({ fact: 'freshUntil', untilMs: 0 })]
  ])('continues in bounded time when the first peer %s', (_, disturb) => {
    const [simulation, first, publish] = network(5)
    disturb(first)
    publish()
    const others = simulation.peers.filter(peer => peer !== first)
    const from = simulation.nowMs
    simulation.run(() => others.every(hasPassed), 40 * minute)
    // The first peer delays the others by at most 11 minutes. Then four waves take a minute each.
    expect(simulation.nowMs - from).toBeLessThan(16 * minute)
  })

  it('passes over only one peer at a time if announcements are late', () => {
    const [simulation, , publish] = network(12)
    Object.assign(simulation.options, { faults: { delaysMs: () => [minute] } })
    publish()
    simulation.run(() => simulation.peers.some(hasPassed))
    expect(simulation.peers.filter(isTrying)).toHaveLength(1)
  })

  it('lets a module that crashes its host on probation reach only two peers', () => {
    const [simulation, , publish] = network(12)
    publish()
    const tried = new Map<number, number>()
    const from = simulation.nowMs
    simulation.run(() => {
      for (const peer of simulation.peers) {
        if (isTrying(peer) && !tried.has(peer.index)) tried.set(peer.index, simulation.nowMs)
        const plan = peer.state.host.plan?.plan
        if (phaseOf(peer, 2) === 'probation' && plan !== undefined)
          peer.input({
            fact: 'hostExited',
            plan,
            cause: createFailureReason('hostEnded', 'it ran out of memory'),
            crash: true
          })
      }
      return simulation.nowMs > 60 * minute
    }, 90 * minute)
    expect(tried.size).toBe(2)
    // When the first peer has failed, the second one begins without a further wait.
    expect([...tried.values()][1]! - from).toBeLessThan(5 * minute)
    const waiting = simulation.peers.filter(peer => phaseOf(peer, 2) === 'rehearsing')
    expect(waiting).toHaveLength(10)
    for (const peer of waiting) expect(reasonOf(peer)).toMatch(/version 2 failed at 2 of 2 peers/)
  })

  it('waits for a real probation if a caller has made the first peer skip it by a crash loop', () => {
    const [simulation, first, publish] = network(3)
    crashOften(simulation, [first])
    publish()
    const from = simulation.nowMs
    simulation.run(() => phaseOf(first, 2) === 'waiting')
    let probationMs: number | undefined
    simulation.run(() => {
      if (phaseOf(first, 2) === 'probation') probationMs ??= simulation.nowMs
      return simulation.peers.some(peer => peer !== first && isTrying(peer))
    }, 20 * minute)
    expect(probationMs).toBeGreaterThan(from)
    expect(simulation.nowMs).toBeGreaterThanOrEqual(probationMs! + minute)
  })

  it.each([false, true])('does not skip the probation by a restart in a crash loop (compacted: %s)', compact => {
    const [simulation, first, publish] = network(3)
    crashOften(simulation, [first])
    publish()
    simulation.run(() => phaseOf(first, 2) === 'waiting')
    if (compact) first.disk.journal = [...buildCompactedJournal(first.state, first.now)]
    first.kill()
    first.boot()
    expect(watchedMsBeforeOthers(simulation, first)).toBeGreaterThanOrEqual(minute)
  })

  it('repeats the probation after one failure of the simulation object', () => {
    const [simulation, first, publish] = network(3)
    publish()
    simulation.run(() => phaseOf(first, 2) === 'probation')
    failSimulationObject(first)
    expect(watchedMsBeforeOthers(simulation, first)).toBeGreaterThanOrEqual(minute)
  })

  it('repeats a probation during which a crash loop has kept the new code out of the host', () => {
    const [simulation, first, publish] = network(3)
    publish()
    simulation.run(() => phaseOf(first, 2) === 'probation')
    crashOften(simulation, [first])
    const untilMs = simulation.nowMs + minute
    for (let ms = 1000; ms <= minute; ms += 1000) simulation.always(first, ms, () => crash(first))
    simulation.run(() => simulation.nowMs >= untilMs)
    expect(watchedMsBeforeOthers(simulation, first)).toBeGreaterThanOrEqual(minute)
  })

  it('does not delay a repair if all peers keep crashing', () => {
    const [simulation, , publish] = network(3)
    crashOften(simulation, simulation.peers)
    publish()
    simulation.run(() => {
      for (const peer of simulation.peers) if (peer.state.running === 1) crash(peer)
      return simulation.peers.every(peer => peer.state.running === 2)
    }, 11 * minute)
  })

  it('does not count the crashes of a probation against the trial of a repair, if the old code was crashing already', () => {
    const [simulation, peer] = network(1)
    for (let times = 0; times < 3; times++) crashHost(peer)
    const [, repair] = createVersionLog(2, version => ({
      classes: [classUpgrade(version, { probationMs: version === 1 ? minute : 20 * minute })]
    }))
    simulation.publish(repair!.descriptor)
    // After ten minutes, the peer has forgotten the first crashes.
    const laterMs = simulation.nowMs + 11 * minute
    simulation.always(peer, 11 * minute, () => undefined)
    simulation.run(() => simulation.nowMs >= laterMs, 12 * minute)
    for (let times = 0; times < 2; times++) crashHost(peer)
    simulation.run(() => ['committed', 'rolledBack', 'trial'].includes(phaseOf(peer, 2) ?? ''), 30 * minute)
    expect(peer.state.versions.get(2)).toMatchObject({ cause: undefined })
  })

  it('does not delay the only peer of a network', () => {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const [peer] = simulation.peers
    peer!.boot()
    for (const { descriptor } of createVersionLog(2, version => ({
      classes: [classUpgrade(version)]
    })))
      simulation.publish(descriptor)
    simulation.run(() => hasPassed(peer!), 1000)
  })
})

function reasonOf(peer: SimulatedPeer): string {
  return peer.reasonOf(2) ?? ''
}
