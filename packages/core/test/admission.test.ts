import { describe, expect, it } from 'vitest'
import { type Announcement, chainIdPrefixOf } from '@instar/formats'
import { listApplicableGates, explainWhyNotAdmitted, type PeerAdmission } from '../src/index.js'
import { listAdmittedPeers } from '../src/roster/entry.js'
import { unadmittedPeersMax } from '../src/roster/roster.js'
import { classUpgrade, createVersionLog, network } from '../../formats/test/descriptors.js'
import { phaseOf, simulateOnePeer } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const day = 86_400_000
const stranger: PeerAdmission = { by: 'nothing', code: 'NotAdmitted', reason: 'it has presented no certificate' }

function certificate(
  peer: SimulatedPeer,
  over: Partial<Extract<PeerAdmission, { by: 'certificate' }>> = {}
): PeerAdmission {
  const nowMs = peer.simulation.wallMs()
  return {
    by: 'certificate',
    fromMs: nowMs - 1000,
    untilMs: nowMs + 30 * day,
    class: 'Counter1',
    groups: [],
    serial: '0'.repeat(32),
    ...over
  }
}

/** Creates another peer's announcement, which says that the peer runs version 1 and that version 2 has failed. */
function troubled(peer: SimulatedPeer, name: string, over: Partial<Announcement> = {}): Announcement {
  const chainId = chainIdPrefixOf(peer.state.log, 1)!
  return {
    format: 1,
    network,
    peer: `12D3KooW${name.padEnd(36, 'x')}`,
    class: 'Counter1',
    groups: ['north', 'south'],
    epoch: 1,
    seq: 1,
    running: { version: 1, chainId },
    floor: 1,
    served: [1, 1],
    versions: [{ version: 2, chainId: chainIdPrefixOf(peer.state.log, 2)!, phase: 'failed' }],
    newest: 2,
    instar: '0.0.0',
    ...over
  }
}

/** Creates a peer whose operator has put the upgrade to version 2 on hold. */
function heldPeer(): [Simulation, SimulatedPeer] {
  const [simulation, peer] = simulateOnePeer(2, undefined, true)
  simulation.run(() => phaseOf(peer, 2) === 'waiting')
  return [simulation, peer]
}

function hear(peer: SimulatedPeer, announcement: Announcement, admission: PeerAdmission, ageMs = 0): void {
  peer.input({ fact: 'announcement', announcement, ageMs, silentMs: ageMs || undefined, admission })
}

function gate(peer: SimulatedPeer, name: string): boolean {
  const now = { wallMs: peer.simulation.wallMs(), monoMs: peer.simulation.nowMs }
  return (
    listApplicableGates(peer.state, peer.state.versions.get(2)!, now).find(each => each.name === name)!.wait ===
    undefined
  )
}

const counted = (peer: SimulatedPeer, laterMs = 0): number =>
  listAdmittedPeers(peer.state, {
    wallMs: peer.simulation.wallMs() + laterMs,
    monoMs: peer.simulation.nowMs + laterMs
  }).length

describe('a peer that is not admitted (R21)', () => {
  it('cannot block the upgrades of others, however many such peers report a failure', () => {
    const [, peer] = heldPeer()
    for (let i = 0; i < 50; i++) hear(peer, troubled(peer, `liar${i + 1}`), stranger)
    expect(gate(peer, 'health')).toBe(true)
    for (let i = 0; i < 2; i++) hear(peer, troubled(peer, `peer${i + 1}`), certificate(peer))
    expect(gate(peer, 'health')).toBe(false)
  })

  it('does not delay an upgrade or a retirement by announcing an old version', () => {
    const [simulation, peer] = simulateOnePeer(2)
    hear(peer, troubled(peer, 'liar', { versions: [], floor: 1 }), stranger)
    simulation.run(() => phaseOf(peer, 1) === 'retired')
    expect(peer.state.running).toBe(2)
  })

  it('delays the retirement of version 1 once it is admitted, until its certificate expires (§14)', () => {
    const [simulation, peer] = simulateOnePeer(2)
    simulation.run(() => peer.state.log.length === 2)
    const statement = troubled(peer, 'admitted', { versions: [], served: [1, 2] })
    hear(peer, statement, certificate(peer, { untilMs: simulation.wallMs() + 600_000 }))
    simulation.run(() => phaseOf(peer, 2) === 'committed')
    simulation.run(() => simulation.nowMs > 500_000)
    expect(phaseOf(peer, 1)).not.toBe('retired')
    simulation.run(() => phaseOf(peer, 1) === 'retired')
    expect(simulation.nowMs).toBeGreaterThanOrEqual(600_000)
  })

  it('does not cause schedules to be evaluated again, however often it announces', () => {
    const [, peer] = heldPeer()
    const before = peer.state.rosterRevision
    for (let seq = 1; seq < 20; seq++)
      hear(
        peer,
        troubled(peer, 'liar', { seq, floor: 1 + (seq % 2), running: { version: 2, chainId: 'a'.repeat(16) } }),
        stranger
      )
    expect(peer.state.rosterRevision).toBe(before)
  })

  it('displaces the oldest stranger from the roster, and no admitted peer', () => {
    const [simulation, peer] = heldPeer()
    hear(peer, troubled(peer, 'admitted'), certificate(peer))
    const flood = Array.from({ length: unadmittedPeersMax + 100 }, (_, i) => troubled(peer, `flood${i}z`))
    for (const each of flood) {
      simulation.nowMs++
      hear(peer, each, stranger)
    }
    const ids = flood.map(each => each.peer)
    expect(ids.filter(id => peer.state.roster.get(id) === undefined)).toEqual(ids.slice(0, 100))
    expect(counted(peer)).toBe(1)
  })
})

describe('an admission (R21)', () => {
  it('follows the wall clock: a certificate is ignored outside its validity period', () => {
    const [, peer] = heldPeer()
    const nowMs = peer.simulation.wallMs()
    hear(peer, troubled(peer, 'early'), certificate(peer, { fromMs: nowMs + day }))
    expect([0, day - 1, day, 30 * day - 1, 30 * day].map(laterMs => counted(peer, laterMs))).toEqual([0, 0, 1, 1, 0])
  })

  it('causes schedules to be evaluated again when it expires', () => {
    const [simulation, peer] = heldPeer()
    hear(peer, troubled(peer, 'peer', { versions: [] }), certificate(peer, { untilMs: simulation.wallMs() + 60_000 }))
    const before = peer.state.rosterRevision
    simulation.run(() => simulation.nowMs > 61_000)
    expect(peer.state.rosterRevision).toBe(before + 1)
  })

  it('is checked again after the admission role revokes a peer', () => {
    const [, peer] = heldPeer()
    const statements = [troubled(peer, 'good'), troubled(peer, 'bad')]
    for (const each of statements) hear(peer, each, certificate(peer))
    expect([counted(peer), gate(peer, 'health')]).toEqual([2, false])
    const revoked: PeerAdmission = { by: 'nothing', code: 'CertificateRevoked', reason: 'its certificate was revoked' }
    peer.input({ fact: 'admissions', admissions: new Map([[statements[1]!.peer, revoked]]) })
    expect([counted(peer), gate(peer, 'health')]).toEqual([1, true])
  })

  it('for one class does not let a peer count as another class', () => {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const peer = simulation.peers[0]!
    peer.boot()
    const classes = [classUpgrade(1), classUpgrade(1, { newClass: 'Other1' })]
    for (const { descriptor } of createVersionLog(1, () => ({ classes }))) simulation.publish(descriptor)
    simulation.run(() => peer.state.running === 1)
    hear(peer, troubled(peer, 'peer', { versions: [] }), certificate(peer, { class: 'Other1' }))
    expect(counted(peer)).toBe(0)
  })

  it('for one class stays valid when an upgrade renames the class, or when the class is unknown', () => {
    const [, peer] = heldPeer()
    const renamed = troubled(peer, 'renamed', { class: 'Counter2', running: { version: 2, chainId: 'a'.repeat(16) } })
    hear(peer, renamed, certificate(peer, { class: 'Counter1' }))
    expect(counted(peer)).toBe(1)
    hear(peer, troubled(peer, 'unknown'), certificate(peer, { class: 'NotThereYet' }))
    expect(counted(peer)).toBe(2)
  })

  it('gives the reason why a peer is not admitted', () => {
    const [, peer] = heldPeer()
    const statement = troubled(peer, 'peer')
    const words = (admission: PeerAdmission) =>
      explainWhyNotAdmitted(
        peer.state,
        { troubleMonoMs: new Map(), announcement: statement, heardMonoMs: 0, admission },
        { wallMs: Date.parse('2030-01-01T00:00:00Z'), monoMs: 0 }
      )
    expect(words(stranger)).toBe('it has presented no certificate')
    const at = Date.parse('2030-01-01T00:00:00Z')
    expect(words(certificate(peer, { fromMs: 0, untilMs: at }))).toBe(
      'its certificate expired at 2030-01-01T00:00:00.000Z'
    )
    expect(words(certificate(peer, { fromMs: at + 1000, untilMs: at + day }))).toBe(
      'its certificate is not valid before 2030-01-01T00:00:01.000Z'
    )
  })
})

describe('a departed peer', () => {
  it('is not added again when its old announcement is replayed (R21)', () => {
    const [simulation, peer] = simulateOnePeer(2)
    const { departedAfterMs } = peer.config().timing
    hear(
      peer,
      troubled(peer, 'departed', { versions: [] }),
      certificate(peer, { fromMs: 0, untilMs: 1 }),
      departedAfterMs + 1
    )
    hear(
      peer,
      troubled(peer, 'zero', { versions: [], floor: 0, running: { version: 0, chainId: '' } }),
      certificate(peer, { fromMs: 0, untilMs: 1 }),
      departedAfterMs + 1
    )
    expect(counted(peer)).toBe(0)
    simulation.run(() => phaseOf(peer, 1) === 'retired')
  })
})
