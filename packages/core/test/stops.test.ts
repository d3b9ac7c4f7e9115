import { describe, expect, it } from 'vitest'
import type { ClassUpgrade, Descriptor, Phase } from '@instar/formats'
import { buildCompactedJournal, buildRoutingTable } from '../src/index.js'
import { findHealthWait } from '../src/gates/health-gate.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from './claims.js'
import {
  classUpgrade,
  createVersionLog,
  descriptor,
  repairDescriptor,
  twinUpgrade
} from '../../formats/test/descriptors.js'
import { crashHost, phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const halt = { fact: 'halt', version: 2, unload: false, reason: 'it loses orders' } as const
const resume = { fact: 'resume', version: 2, order: '2026-02-01T00:00:00.000Z' } as const

const journey: readonly Phase[] = [
  'fetching',
  'rehearsing',
  'introducing',
  'probation',
  'waiting',
  'preparing',
  'draining',
  'transforming',
  'activating',
  'trial'
]

type Shape = (version: number, over?: Partial<ClassUpgrade>) => ClassUpgrade
const copies: Shape = (version, over) => classUpgrade(version, { ...(version > 1 && { back: 'copy' }), ...over })

/** Creates the descriptors of versions 1 and 2, and a different descriptor for version 2. */
function histories(shape: Shape = copies): { ours: readonly Descriptor[]; theirs: Descriptor } {
  const log = createVersionLog(2, version => ({ classes: [shape(version)] }))
  const bundle = 'b'.repeat(64)
  return {
    ours: log.map(each => each.descriptor),
    theirs: descriptor(log.slice(0, 1), { title: 'another version 2', classes: [shape(2, { bundle })] })
  }
}

function peerIn(phase: Phase | undefined, shape: Shape = copies): [Simulation, SimulatedPeer] {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const each of histories(shape).ours) simulation.publish(each)
  simulation.run(() => phaseOf(peer, 2) === phase)
  return [simulation, peer]
}

function restart(peer: SimulatedPeer): void {
  peer.kill()
  peer.boot()
}

/** Runs the simulation long enough for the peer to finish all work that it has begun. */
function settle(simulation: Simulation, forMs = 120_000): void {
  const until = simulation.nowMs + forMs
  simulation.run(() => simulation.nowMs >= until)
}

function runs(peer: SimulatedPeer): number[] {
  return peer.disk.journal.flatMap(entry => (entry.type === 'running' ? [entry.version] : []))
}

describe.each([
  ['a peer that keeps running', () => undefined],
  ['a peer that restarts at once', restart]
])('a halt, at %s', (_, happens: (peer: SimulatedPeer) => void) => {
  for (const [name, shape] of [['in a new process', copies] as const, ['as a twin', twinUpgrade] as const]) {
    it.each(journey)(`stops a version that is %s (${name}), and the resume completes the upgrade`, phase => {
      // A twin upgrade skips draining and transforming, because the twin replaces the old object between two calls.
      if (name === 'as a twin' && ['draining', 'transforming', 'activating'].includes(phase)) return
      const [simulation, peer] = peerIn(phase, shape)
      peer.trust(halt)
      happens(peer)
      settle(simulation)
      expect(peer.state.running).toBe(1)
      expect(peer.disk.meta?.current).toBe(1)
      expect(peer.state.host.status).toBe('up')
      expect(['halted', 'waiting', 'rolledBack']).toContain(phaseOf(peer, 2))
      expect(peer.announced?.versions.find(each => each.version === 2)?.reason).toContain('it loses orders')
      peer.trust(resume)
      happens(peer)
      simulation.run(() => peer.isSettledAt(2))
      expect(peer.served()).toEqual([2, 2])
    })
  }

  it('of a version that is not known yet applies as soon as it is known, even if trust has expired', () => {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const peer = simulation.peers[0]!
    const { ours } = histories()
    peer.boot()
    peer.input({ fact: 'freshUntil', untilMs: 0 })
    peer.trust(halt)
    happens(peer)
    for (const each of ours) simulation.publish(each)
    settle(simulation)
    expect(phaseOf(peer, 2)).toBe('halted')
    expect(peer.disk.bundles.has(ours[1]!.classes[0]!.bundle)).toBe(false)
  })

  it('of a trial applies even if trust has expired', () => {
    const [simulation, peer] = peerIn('trial')
    peer.input({ fact: 'freshUntil', untilMs: 0 })
    peer.trust(halt)
    happens(peer)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
  })

  it('with `unload` unloads the simulation object, and callers get the reason', () => {
    const [simulation, peer] = peerIn(undefined, (version, over) => copies(version, over))
    peer.input({ fact: 'operator', word: 'hold' })
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    peer.trust(halt)
    happens(peer)
    settle(simulation, 5000)
    expect(peer.served()).toEqual([1, 2])
    peer.trust({ ...halt, unload: true })
    expect(peer.served()).toEqual([1, 1])
    expect(buildRoutingTable(peer.state).entries[1]).toMatchObject({ state: 'halted', cause: 'it loses orders' })
    happens(peer)
    settle(simulation, 5000)
    expect(peer.state.host.plan?.future).toEqual([])
    peer.trust(resume)
    simulation.run(() => peer.served()?.[1] === 2)
  })

  it('of a committed version does not change what the peer runs and serves', () => {
    const [simulation, peer] = peerIn('committed')
    peer.trust({ ...halt, unload: true })
    happens(peer)
    settle(simulation)
    expect(peer.state.running).toBe(2)
    expect(peer.served()?.[1]).toBe(2)
    expect(phaseOf(peer, 2)).toBe('committed')
  })

  it('does not stop a version that supersedes the halted one', () => {
    const [simulation, peer] = peerIn('waiting')
    peer.trust(halt)
    happens(peer)
    simulation.publish(repairDescriptor(peer.state.log, 1))
    simulation.run(() => peer.isSettledAt(3))
    expect(runs(peer)).toEqual([3])
  })
})

it('rehearses a superseding version only after the switch to the superseded one has ended', () => {
  const [simulation, peer] = peerIn('preparing')
  const triedOn: Array<number | undefined> = []
  peer.killAt = (when, effect) => {
    if (when === 'before' && effect.effect === 'rehearse' && effect.version === 3)
      triedOn.push(effect.plans[0]?.object.version)
    return false
  }
  const version3 = repairDescriptor(peer.state.log, 1)
  for (const each of version3.classes) peer.disk.bundles.add(each.bundle)
  restart(peer)
  simulation.run(() => phaseOf(peer, 2) === 'preparing')
  simulation.publish(version3)
  simulation.run(() => peer.isSettledAt(3))
  expect(triedOn).toEqual([1])
})

describe('a resume', () => {
  it('takes effect once: a version that fails afterwards is not tried again, even after a restart', () => {
    const [simulation, peer] = peerIn('trial')
    peer.trust(halt)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    peer.trust(resume)
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    for (let crashes = 0; crashes < 2; crashes++) crashHost(peer)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    restart(peer)
    settle(simulation)
    expect(phaseOf(peer, 2)).toBe('rolledBack')
    peer.trust({ ...resume, order: '2026-03-01T00:00:00.000Z' })
    simulation.run(() => peer.isSettledAt(2))
  })

  it("reopens the health gate that other peers' failures have closed, until new failures close it again (§1)", () => {
    const [simulation, peer] = peerIn('waiting')
    peer.input({ fact: 'operator', word: 'hold' })
    let seq = 0
    const fail = (name: string, phase: Phase = 'rolledBack', ageMs = 0): void => {
      const [running, second] = peer.state.log.map(({ version, chainId }) => ({
        version,
        chainId: chainId.slice(0, 16)
      }))
      const announcement = {
        ...peer.announced!,
        peer: `12D3KooW${name.padEnd(36, 'x')}`,
        running: running!,
        versions: [{ ...second!, phase }],
        floor: 1,
        epoch: 1,
        seq: ++seq
      }
      peer.input({ fact: 'announcement', announcement, ageMs, admission: certifiedAdmission })
    }
    const isOpen = (): boolean => {
      const now = { wallMs: simulation.wallMs(), monoMs: simulation.nowMs }
      return findHealthWait(peer.state, 2, now) === undefined
    }
    for (const name of ['first', 'second']) fail(name)
    expect(isOpen()).toBe(false)
    settle(simulation, 1000)
    peer.trust(resume)
    expect(isOpen()).toBe(true)
    settle(simulation, 1000)
    // A repeated announcement does not count as a new failure.
    fail('first')
    expect(isOpen()).toBe(true)
    fail('first', 'trial')
    fail('second', 'trial')
    // A false age does not move a new failure before the resume.
    for (const name of ['first', 'second']) fail(name, 'rolledBack', 60_000)
    expect(isOpen()).toBe(false)
    settle(simulation, 1000)
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    expect(isOpen()).toBe(true)
    settle(simulation, 1000)
    // A newcomer learns of the resume first, and then of peers that have failed since.
    for (const name of ['third', 'fourth']) fail(name, 'rolledBack', 60_000)
    expect(isOpen()).toBe(false)
    restart(peer)
    expect(peer.state.resumedHere.get(2)).toMatchObject({ order: resume.order })
  })
})

it.each([false, true])(
  'a peer that learns of a resume late counts the failures that have followed it (compacted: %s)',
  compact => {
    const [simulation, failing] = peerIn('trial')
    const [, peer] = peerIn('waiting')
    const isOpen = (): boolean => findHealthWait(peer.state, 2, peer.now) === undefined
    let seq = 0
    const failAndReport = (): void => {
      failing.input({ fact: 'operator', word: 'rollBack', version: 2 })
      simulation.run(() => phaseOf(failing, 2) === 'rolledBack')
      const { versions } = failing.state.announced!
      for (const name of ['first', 'second'])
        receiveAnnouncement(
          peer,
          { ...createAnnouncement(peer, name, 2, 'rolledBack', ++seq), versions },
          certifiedAdmission
        )
    }
    failing.trust(resume)
    failAndReport()
    peer.trust(resume)
    expect(isOpen()).toBe(false)
    // The operator can still override these failures.
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    expect(isOpen()).toBe(true)
    if (compact) peer.disk.journal = [...buildCompactedJournal(peer.state, peer.now)]
    restart(peer)
    expect(peer.state.resumedHere.get(2)).toMatchObject({ order: resume.order, isByOperator: true })
  }
)

describe('a superseding version', () => {
  it.each(journey)('that arrives while the previous version is %s replaces that version completely', phase => {
    const [simulation, peer] = peerIn(phase)
    peer.learn(repairDescriptor(peer.state.log, 1), 0)
    simulation.run(() => peer.isSettledAt(3))
    expect(peer.disk.meta?.current).toBe(3)
    expect(runs(peer)).toEqual(phase === 'trial' ? [2, 3] : phase === 'activating' ? [2, 3] : [3])
  })

  it('that ends a trial does not make the replaced version look committed', () => {
    const [simulation, peer] = peerIn('trial')
    peer.learn(repairDescriptor(peer.state.log, 1), 0)
    simulation.run(() => phaseOf(peer, 3) === 'trial')
    expect(peer.state.announced).toMatchObject({ floor: 2, versions: [{ phase: 'superseded' }, { phase: 'trial' }] })
  })

  it('that ends a trial and is rolled back leaves the replaced version provisional, so that parked calls keep waiting', () => {
    const [simulation, peer] = peerIn('trial')
    peer.learn(
      repairDescriptor(peer.state.log, 1, () => ({ back: 'copy' })),
      0
    )
    simulation.run(() => phaseOf(peer, 3) === 'trial')
    peer.input({ fact: 'operator', word: 'rollBack', version: 3 })
    simulation.run(() => phaseOf(peer, 3) === 'rolledBack')
    expect(buildRoutingTable(peer.state).entries[1]).toMatchObject({ version: 2, state: 'served', isProvisional: true })
  })

  function peerAfterRollback(): [Simulation, SimulatedPeer] {
    const [simulation, peer] = peerIn('trial')
    peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    peer.learn(repairDescriptor(peer.state.log, 1), 0)
    return [simulation, peer]
  }

  it('does not end the announcement of a failure, even after a commit, a compaction and a restart', () => {
    const [simulation, peer] = peerAfterRollback()
    simulation.run(() => peer.isSettledAt(3))
    expect(peer.announced?.pastFailures).toEqual([{ version: 2, phase: 'rolledBack' }])
    peer.disk.journal.splice(0, Infinity, ...buildCompactedJournal(peer.state, peer.now))
    peer.kill()
    peer.boot()
    simulation.run(() => peer.isSettledAt(3))
    expect(peer.state.announced?.pastFailures).toEqual([{ version: 2, phase: 'rolledBack' }])
  })

  it('that the root rejects does not make a peer retry the failed version', () => {
    const [simulation, peer] = peerAfterRollback()
    simulation.run(() => phaseOf(peer, 2) === 'superseded')
    peer.trust({ fact: 'decided', version: 3, keep: 'none' })
    simulation.run(() => phaseOf(peer, 2) !== 'superseded')
    expect(phaseOf(peer, 2)).toBe('rolledBack')
  })

  it('that the root rejects makes a diverged peer announce the version that it has skipped', () => {
    const [simulation, peer] = peerAfterRollback()
    simulation.run(() => peer.isSettledAt(3))
    peer.trust({ fact: 'decided', version: 3, keep: 'none' })
    simulation.run(() => phaseOf(peer, 3) === 'diverged')
    expect(peer.state.announced?.versions.map(({ phase }) => phase)).toEqual(['superseded', 'diverged'])
  })
})
