import { expect, it, vi } from 'vitest'
import type { Phase } from '@instar/formats'
import { admittedPeersMax } from '../src/index.js'
import { buildSchedulePeerInputs } from '../src/lifecycle/schedule/schedule-peers.js'
import { refreshPeerQueryCache } from '../src/gates/peer-queries.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from './claims.js'
import { createVersionLog } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation } from './simulation.js'

const known = 1000

/** Creates a peer that waits to upgrade to version 2, because the other peers are still fetching that version. */
function amongMany(count = known) {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  peer.input({ fact: 'operator', word: 'hold' })
  for (const { descriptor } of createVersionLog(2)) simulation.publish(descriptor)
  simulation.run(() => phaseOf(peer, 2) === 'waiting')
  let seq = 0
  const announce = (member: number, phase: Phase): void =>
    receiveAnnouncement(
      peer,
      { ...createAnnouncement(peer, `member ${member}`, 2, phase, ++seq), served: [1, 1] },
      certifiedAdmission
    )
  for (let i = 0; i < count; i++) announce(i, 'fetching')
  peer.input({ fact: 'operator', word: 'resume' })
  const pass = (ms: number): void => {
    let isOver = false
    simulation.always(peer, ms, () => (isOver = true))
    simulation.run(() => isOver)
  }
  pass(1000)
  return { simulation, peer, announce, pass }
}

it('closes the health gate as soon as an announcement reaches the failure limit', () => {
  const { peer, announce } = amongMany()
  for (let i = 0; i < 50; i++) announce(i, 'failed')
  expect(peer.reasonOf(2)).toContain('950 peers do not serve')
  announce(50, 'failed')
  expect(peer.reasonOf(2)).toContain('failed at 51 of 51')
})

it('does not read the entry of one peer when other peers announce', () => {
  const { peer, announce, pass } = amongMany()
  const announcement = createAnnouncement(peer, 'watched', 2, 'waiting')
  receiveAnnouncement(peer, announcement, certifiedAdmission)
  const get = vi.fn(() => certifiedAdmission)
  Object.defineProperty(peer.state.roster.get(announcement.peer), 'admission', { get })
  for (let i = 0; i < 100; i++) announce(i, 'waiting')
  pass(1000)
  expect(get).not.toHaveBeenCalled()
})

it('runs no rule for an announcement that changes nothing', () => {
  const { peer, announce, pass } = amongMany()
  peer.input({ fact: 'tick' })
  const { idleUntilMonoMs } = peer.state
  pass(10)
  announce(0, 'fetching')
  expect(peer.state.idleUntilMonoMs).toBe(idleUntilMonoMs)
  announce(0, 'waiting')
  expect(peer.state.idleUntilMonoMs).toBeGreaterThan(idleUntilMonoMs)
})

it('does not take a repeated announcement for a change of the members that a schedule reads', () => {
  const { peer, announce } = amongMany()
  const { state, now } = peer
  const self = {
    peer: peer.id,
    class: 'Counter2',
    groups: [],
    labels: {},
    running: 1,
    place: 1,
    callsPerSecond: 0,
    readyMs: 0
  }
  peer.input({ fact: 'tick' })
  buildSchedulePeerInputs(state, state.versions.get(2)!, { self, isWholeClass: true }, now)
  const resetReadTracking = vi.spyOn(refreshPeerQueryCache(state, now), 'resetReadTracking')
  announce(0, 'fetching')
  expect(resetReadTracking).not.toHaveBeenCalled()
  announce(0, 'rehearsing')
  expect(resetReadTracking).toHaveBeenCalledOnce()
})

it('evaluates the schedule once for many announcements, and does not upgrade on an outdated result', () => {
  const { peer, announce, pass } = amongMany()
  const act = vi.spyOn(peer, 'act')
  for (let i = 0; i < known; i++) {
    announce(i, 'waiting')
    if (i % 100 === 99) pass(5)
  }
  expect(act.mock.calls.filter(([{ effect }]) => effect === 'evaluateSchedule')).toHaveLength(1)
  expect(phaseOf(peer, 2)).toBe('waiting')
  pass(60)
  expect(phaseOf(peer, 2)).not.toBe('waiting')
})

it('forgets a departed peer even during a constant stream of announcements, and keeps silent peers with a certificate', () => {
  const { simulation, peer, announce } = amongMany()
  const visitor = createAnnouncement(peer, 'visitor', 2, 'waiting')
  receiveAnnouncement(peer, visitor, { by: 'nothing', code: 'NotAdmitted', reason: 'no certificate' })
  const peers = Array.from(peer.state.roster.values(), ({ announcement }) => announcement.peer)
  peer.input({ fact: 'silence', peers, silentMs: 0 })
  const act = vi.spyOn(peer, 'act')
  simulation.nowMs += peer.state.config.timing.departedAfterMs + 1
  announce(0, 'fetching')
  expect(act).toHaveBeenCalledWith({ effect: 'forgetPeers', peers: [visitor.peer] })
  expect(peer.state.roster.size).toBe(known)
})

it('accepts announcements from a peer that the operator has listed, even if unknown peers have filled the roster', () => {
  const simulation = new Simulation({ peers: 2, seed: 1 })
  const [named, peer] = [simulation.peers[0]!, simulation.peers[1]!]
  peer.boot()
  const { roster } = peer.state
  vi.spyOn(roster, 'size', 'get').mockReturnValue(admittedPeersMax)
  const stranger = createAnnouncement(peer, 'stranger', 2, 'waiting')
  receiveAnnouncement(peer, stranger, certifiedAdmission)
  receiveAnnouncement(peer, { ...stranger, peer: named.id }, certifiedAdmission)
  expect([...roster.values()].map(each => each.announcement.peer)).toEqual([named.id])
})

it('collects announcements in a large network for a quarter of a second, but reads a failure at once', () => {
  const { peer, announce, pass } = amongMany(1100)
  const reason = () => peer.state.announced?.versions.find(each => each.version === 2)?.reason
  for (let i = 0; i < 5; i++) {
    expect(reason()).toContain('1100 peers do not serve')
    announce(i, 'waiting')
    pass(51)
  }
  expect(reason()).toContain('1095 peers do not serve')
  for (let i = 0; i < 56; i++) announce(i, 'failed')
  expect(reason()).toContain('failed at 56 of 56')
})

it('evaluates the schedule within a second of a failure among 30,000 peers', () => {
  const { peer, announce, pass } = amongMany(10)
  vi.spyOn(peer.state.roster, 'size', 'get').mockReturnValue(30_000)
  announce(0, 'waiting')
  pass(300)
  const act = vi.spyOn(peer, 'act')
  announce(1, 'failed')
  pass(1000)
  expect(act.mock.calls.filter(([{ effect }]) => effect === 'evaluateSchedule')).toHaveLength(1)
})
