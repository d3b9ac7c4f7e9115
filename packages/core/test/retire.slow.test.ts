import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { type Announcement, createFailureReason } from '@instar/formats'
import { listServedOldVersions, lowestRunnableVersion, type PeerAdmission, type PeerState } from '../src/index.js'
import {
  classUpgrade,
  createVersionLog,
  descriptor,
  network,
  repairDescriptor,
  twinUpgrade
} from '../../formats/test/descriptors.js'
import { phaseOf, simulateOnePeer } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const hour = 3_600_000
const day = 24 * hour

function quietFor(quietMs: number): [Simulation, SimulatedPeer] {
  const [simulation, peer] = simulateOnePeer(2, () => ({ retirement: { quietMs } }))
  simulation.run(() => peer.state.running === 2 && peer.state.versions.get(2)?.phase === 'committed')
  return [simulation, peer]
}

function pass(simulation: Simulation, ms: number): void {
  const untilMs = simulation.nowMs + ms
  simulation.run(() => simulation.nowMs >= untilMs, ms + hour)
}

function restart(simulation: Simulation, peer: SimulatedPeer, downMs: number): void {
  peer.kill()
  simulation.rebootLater(peer, downMs)
  simulation.run(() => peer.isUp, downMs + hour)
}

function publish(simulation: Simulation, log: ReturnType<typeof createVersionLog>): void {
  for (const { descriptor } of log) simulation.publish(descriptor)
}

const quietEntries = (peer: SimulatedPeer): number => peer.disk.journal.filter(each => each.type === 'quiet').length

describe('the time since a version was last called (§14)', () => {
  it('survives a restart, which loses at most an hour of it', () => {
    const [simulation, peer] = quietFor(day)
    const from = simulation.nowMs
    for (let i = 0; i < 5; i++) {
      pass(simulation, 4 * hour)
      restart(simulation, peer, 1000)
    }
    expect(peer.state.lowest).toBe(1)
    simulation.run(() => peer.isSettledAt(2), 2 * day)
    expect(simulation.nowMs - from).toBeGreaterThan(day - hour)
    expect(simulation.nowMs - from).toBeLessThan(day + 6 * hour)
  })

  it('does not grow while the peer is down', () => {
    const [simulation, peer] = quietFor(day)
    pass(simulation, 2 * hour)
    restart(simulation, peer, 30 * day)
    pass(simulation, 20 * hour)
    expect(peer.state.lowest).toBe(1)
    simulation.run(() => peer.isSettledAt(2), 2 * day)
  })

  it('does not grow while no host serves, because no call can arrive', () => {
    let isBroken = false
    const failure = { cause: 'exit code 1', stage: 'opened', restored: false } as const
    const simulation = new Simulation({
      peers: 1,
      seed: 1,
      timing: { retryMaxMs: hour / 4 },
      faults: { switch: () => (isBroken ? failure : undefined) }
    })
    const [peer] = simulation.peers as [SimulatedPeer]
    peer.boot()
    publish(
      simulation,
      createVersionLog(2, version => ({ classes: [classUpgrade(version, { retirement: { quietMs: day } })] }))
    )
    simulation.run(() => peer.isCommittedAt(2))
    pass(simulation, 20 * hour)
    isBroken = true
    peer.input({
      fact: 'hostExited',
      plan: peer.state.host.plan!.plan,
      cause: createFailureReason('hostEnded', failure.cause)
    })
    pass(simulation, day)
    isBroken = false
    pass(simulation, 3 * hour)
    expect(peer.state.lowest).toBe(1)
    simulation.run(() => peer.isSettledAt(2), 2 * hour)
  })

  it('is reset by a call, even if the peer restarts afterwards', () => {
    const [simulation, peer] = quietFor(day)
    pass(simulation, 23 * hour)
    peer.input({ fact: 'used', version: 1 })
    restart(simulation, peer, 1000)
    pass(simulation, 20 * hour)
    expect(peer.state.lowest).toBe(1)
    const [need] = listServedOldVersions(peer.state, peer.now)
    expect(need).toMatchObject({ version: 1, reason: 'it is retired after 1 d without a call' })
    expect(need?.usedAtMs).toBeGreaterThan(0)
    // A call updates the time of last use, but not the reason text. Otherwise every call would push a new status to all clients.
    peer.input({ fact: 'used', version: 1 })
    expect(listServedOldVersions(peer.state, peer.now)[0]?.reason).toBe(need?.reason)
  })

  it('does not grow when the clock jumps forward', () => {
    const [, peer] = quietFor(day)
    const now = { wallMs: peer.now.wallMs + 400 * day, monoMs: peer.now.monoMs }
    expect(listServedOldVersions(peer.state, now)[0]?.quietLeftMs).toBeGreaterThan(23 * hour)
  })

  it('writes at most two journal records an hour, however often the version is called', () => {
    const [simulation, peer] = quietFor(30 * day)
    const before = quietEntries(peer)
    for (let i = 0; i < 200; i++) {
      peer.input({ fact: 'used', version: 1 })
      pass(simulation, i % 7 === 0 ? 61 * 60_000 : 60_000)
    }
    const hours = (200 * 60_000 + 29 * hour) / hour
    expect(quietEntries(peer) - before).toBeGreaterThan(10)
    expect(quietEntries(peer) - before).toBeLessThan(2 * hours)
  })
})

describe('a version that is called regularly', () => {
  it('is served indefinitely if it has no retirement date, and retires with a version that it depends on', () => {
    const log = createVersionLog(3, version => {
      const notAfter = version === 3 ? { notAfter: '2026-01-03T00:00:00.000Z' } : {}
      return { classes: [classUpgrade(version, { retirement: { quietMs: day, ...notAfter } })] }
    })
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const [peer] = simulation.peers as [SimulatedPeer]
    peer.boot()
    publish(simulation, log.slice(0, 2))
    simulation.run(() => peer.isCommittedAt(2))
    for (let hours = 0; hours < 5 * 24; hours++) {
      peer.input({ fact: 'used', version: 1 })
      pass(simulation, hour)
    }
    expect(peer.served()).toEqual([1, 2])
    expect(listServedOldVersions(peer.state, peer.now)[0]?.notAfterMs).toBeUndefined()
    publish(simulation, log.slice(2))
    for (let hours = 0; hours < 2 * 24; hours++) {
      peer.input({ fact: 'used', version: 1 })
      pass(simulation, hour)
    }
    simulation.run(() => peer.isSettledAt(3))
  })
})

/** Creates another peer's announcement. These tests use only its `floor`, the lowest version that the sender can still run. */
function statement(floor: number, log: ReturnType<typeof createVersionLog>): Announcement {
  const running = { version: floor, chainId: log[floor - 1]!.chainId.slice(0, 16) }
  const peer = `12D3Koo${'T'.repeat(40)}`
  return {
    format: 1,
    network,
    peer,
    epoch: 1,
    seq: floor,
    class: `Counter${floor}`,
    groups: [],
    running,
    floor,
    served: [floor, floor],
    versions: [],
    newest: floor,
    instar: '0.0.0'
  }
}

describe('a peer', () => {
  it('never retires a version that it runs or may roll back to', async () => {
    const events = fc.array(
      fc.oneof(
        fc.constant({ do: 'wait' as const }),
        fc.constant({ do: 'restart' as const }),
        fc.record({ do: fc.constant('use' as const), version: fc.integer({ min: 1, max: 4 }) }),
        fc.record({ do: fc.constant('halt' as const), version: fc.integer({ min: 2, max: 4 }) }),
        fc.record({ do: fc.constant('resume' as const), version: fc.integer({ min: 2, max: 4 }) })
      ),
      { maxLength: 12 }
    )
    await fc.assert(
      fc.property(events, fc.boolean(), (all, isDated) => {
        const notAfter = isDated ? { notAfter: '2020-01-01T00:00:00.000Z' } : {}
        const [simulation, peer] = simulateOnePeer(4, version => ({
          ...(version > 1 && { back: 'copy' as const }),
          retirement: { quietMs: 0, ...notAfter }
        }))
        const isKept = (state: PeerState): boolean =>
          state.lineage === undefined || state.lowest <= lowestRunnableVersion(state)
        for (const event of all) {
          if (event.do === 'restart') restart(simulation, peer, 100)
          if (event.do === 'use') peer.input({ fact: 'used', version: event.version })
          if (event.do === 'halt')
            peer.trust({ fact: 'halt', version: event.version, unload: false, reason: 'it loses orders' })
          if (event.do === 'resume')
            peer.trust({ fact: 'resume', version: event.version, order: `${simulation.nowMs}` })
          const untilMs = simulation.nowMs + 700
          simulation.run(() => {
            expect(isKept(peer.state)).toBe(true)
            return simulation.nowMs >= untilMs
          }, 60_000)
        }
      }),
      { numRuns: 25 }
    )
  })

  it('does not load an old twin again after a rollback, even if the peer has skipped the version above that twin', () => {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const peer = simulation.peers[0]!
    peer.boot()
    const retirement = { quietMs: day }
    const log = createVersionLog(2, version => ({ classes: [twinUpgrade(version)] }))
    peer.input({ fact: 'operator', word: 'hold', version: 2 })
    publish(simulation, log)
    const twin = { future: 'twin', past: 'twin', transform: 'mapping', back: 'exact', retirement } as const
    simulation.publish(repairDescriptor(log, 1, () => twin))
    simulation.run(() => peer.state.log.length === 3)
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.isCommittedAt(3))
    expect([phaseOf(peer, 2), peer.served()]).toEqual(['superseded', [1, 3]])
    // A peer serves no twin across a transform, so the twin of version 1 misses the commands of this trial.
    const { future: _future, past: _past, ...patch } = classUpgrade(4, { newClass: 'Counter3', compatible: true })
    simulation.publish(descriptor(peer.state.log, { classes: [{ ...patch, back: 'transform', loses: 'nothing' }] }))
    simulation.run(() => phaseOf(peer, 4) === 'trial')
    peer.input({ fact: 'operator', word: 'rollBack', version: 4 })
    simulation.run(() => phaseOf(peer, 4) === 'rolledBack')
    const { past } = (peer.state.host.switching?.plan ?? peer.state.host.plan)!
    expect(past).toEqual([])
  })

  it('keeps a version for an admitted peer that is silent, until its certificate ends', () => {
    const untilMs = 9 * day
    const simulation = new Simulation({ peers: 1, seed: 1, timing: { lookEveryMs: hour } })
    const peer = simulation.peers[0]!
    peer.boot()
    const fromMs = simulation.wallMs()
    const admission: PeerAdmission = {
      by: 'certificate',
      fromMs,
      untilMs: fromMs + untilMs,
      class: 'Counter1',
      groups: [],
      serial: 's'
    }
    const log = createVersionLog(2, version => ({ classes: [classUpgrade(version, { retirement: { quietMs: 0 } })] }))
    for (const { descriptor } of log) simulation.publish(descriptor)
    peer.input({ fact: 'announcement', announcement: statement(1, log), ageMs: 0, silentMs: 0, admission })
    simulation.run(() => peer.state.versions.get(2)?.phase === 'committed', 5 * hour)
    pass(simulation, untilMs - 2 * hour)
    expect(peer.state.lowest).toBe(1)
    const [need] = listServedOldVersions(peer.state, peer.now)
    expect(need).toMatchObject({ version: 1, peers: [{ floor: 1, countsUntilMs: fromMs + untilMs }] })
    simulation.run(() => peer.isSettledAt(2), 4 * hour)
  })
})

describe('the list of old versions', () => {
  function logReadsAt(count: number): number {
    const [simulation, peer] = simulateOnePeer(count, () => ({ compatible: true, retirement: { quietMs: 30 * day } }))
    simulation.run(() => peer.isCommittedAt(count))
    let reads = 0
    const log = new Proxy(peer.state.log, {
      get(target, key): unknown {
        reads++
        return Reflect.get(target, key)
      }
    })
    const state = { ...peer.state, log }
    // The first call fills the caches of the log.
    listServedOldVersions(state, peer.now)
    reads = 0
    expect(listServedOldVersions(state, peer.now)).toHaveLength(count - 1)
    return reads
  }

  it('reads the log at most four times as often after twice as many releases', () => {
    expect(logReadsAt(20)).toBeLessThanOrEqual(4 * logReadsAt(10))
  })
})
