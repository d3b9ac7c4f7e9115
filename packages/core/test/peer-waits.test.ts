import { describe, expect, it } from 'vitest'
import { defaultTiming, type ClassUpgrade } from '@instar/formats'
import { describeUpgradeDeadline, listWaitsForPeers, selectWaitsForStuckPeers } from '../src/index.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from './claims.js'
import { asPatch, classUpgrade, createVersionLog, twinUpgrade } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const hour = 3_600_000
const day = 24 * hour

function publish(simulation: Simulation, over: Partial<ClassUpgrade>): () => void {
  const [first, second] = createVersionLog(2, version => ({
    classes: [classUpgrade(version, version === 1 ? {} : over)]
  }))
  simulation.publish(first!.descriptor)
  return () => simulation.publish(second!.descriptor)
}

describe('a wait for a peer that has crashed', () => {
  it.each([
    ['to serve the version', { probationMs: 0 }],
    ['to introduce it first', { probationMs: 1000 }]
  ])('%s ends at the announced time', (_, over) => {
    for (const dead of [1, 2]) {
      const simulation = new Simulation({ peers: 3, seed: 1 })
      const { peers } = simulation
      for (const peer of peers) peer.boot()
      const publishUpgrade = publish(simulation, over)
      simulation.run(() => peers.every(peer => peer.state.roster.size === 2))
      peers[dead]!.kill()
      const untilOf = (peer: SimulatedPeer): number | undefined =>
        listWaitsForPeers(peer.state, peer.now).find(wait => wait.peer === peers[dead]!.id)?.untilMs
      publishUpgrade()
      const living = peers.filter(each => each !== peers[dead])
      const promised = new Map<SimulatedPeer, number>()
      let ended = 0
      simulation.run(() => {
        for (const peer of living) {
          const untilMs = untilOf(peer)
          const promisedMs = promised.get(peer)
          if (untilMs !== undefined) promised.set(peer, untilMs)
          else if (promisedMs !== undefined) {
            expect(simulation.wallMs()).toBeLessThanOrEqual(promisedMs + defaultTiming.lookEveryMs)
            promised.delete(peer)
            ended++
          }
        }
        return living.every(peer => peer.state.running === 2)
      }, day)
      expect(ended).toBeGreaterThan(0)
    }
  })
})

it('a peer is awaited however old its announcement is, and for ten more minutes after it has stopped', () => {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  const publishUpgrade = publish(simulation, {})
  simulation.run(() => peer.isSettledAt(1))
  receiveAnnouncement(peer, createAnnouncement(peer, 'quiet', 1, 'committed'), certifiedAdmission)
  publishUpgrade()
  simulation.run(() => simulation.nowMs > hour / 2, hour)
  expect(peer.state.running).toBe(1)
  const last = { ...createAnnouncement(peer, 'quiet', 1, 'committed', 2), hasStopped: true as const }
  receiveAnnouncement(peer, last, certifiedAdmission)
  const heardMs = simulation.nowMs
  // The peer's own word beats a report that it is live.
  peer.input({ fact: 'silence', peers: [last.peer], silentMs: undefined })
  simulation.run(() => peer.state.running === 2, day)
  expect(Math.floor((simulation.nowMs - heardMs) / 60_000)).toBe(10)
})

describe('a wait for a live peer', () => {
  it.each([0, 1, 2])('ends within minutes if peer %i cannot fetch the bundle', stuck => {
    const lostBundle = (peer: SimulatedPeer, bundle: string) =>
      peer.index === stuck && bundle === classUpgrade(2).bundle
    const simulation = new Simulation({ peers: 3, seed: 1, faults: { lostBundle } })
    const { peers } = simulation
    for (const peer of peers) peer.boot()
    const publishUpgrade = publish(simulation, {})
    simulation.run(() => peers.every(peer => peer.state.roster.size === 2))
    publishUpgrade()
    simulation.run(() => peers.filter(peer => peer.state.running === 2).length === 2, 180_000)
    expect(phaseOf(peers[stuck]!, 2)).toBe('fetching')
  })

  function besideIdlePeer(over: Partial<ClassUpgrade>) {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const peer = simulation.peers[0]!
    peer.boot()
    const publishUpgrade = publish(simulation, over)
    simulation.run(() => peer.isSettledAt(1))
    receiveAnnouncement(peer, createAnnouncement(peer, 'idle', 1, 'committed'), certifiedAdmission)
    publishUpgrade()
    return { simulation, peer }
  }

  it('becomes a problem if that peer makes no progress and gives no reason', () => {
    const { simulation, peer } = besideIdlePeer({})
    const stuck = () => selectWaitsForStuckPeers(peer.state, peer.now, listWaitsForPeers(peer.state, peer.now))
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    expect(stuck()).toEqual([])
    simulation.run(() => stuck().length === 1, hour / 4)
  })

  it('does not begin for a patch', () => {
    const { simulation, peer } = besideIdlePeer(asPatch)
    simulation.run(() => peer.isCommittedAt(2), 60_000)
    expect(peer.state.running).toBe(2)
  })
})

describe('the announced effect of a deadline', () => {
  const deadline = '2026-01-02T00:00:00.000Z'
  function waiting(policy = {}): SimulatedPeer {
    const simulation = new Simulation({ peers: 1, seed: 1, policy, asksOperators: true })
    const [peer] = simulation.peers
    peer!.boot()
    publish(simulation, { schedule: { strategy: { type: 'manual' }, deadline, deadlineSpreadMs: 0 } })()
    simulation.run(() => phaseOf(peer!, 2) === 'waiting')
    return peer!
  }
  const at = (peer: SimulatedPeer) => describeUpgradeDeadline(peer.state, peer.state.versions.get(2)!, peer.now)

  it('is none if the schedule is manual, until the operator approves the version', () => {
    const peer = waiting()
    expect(at(peer)).toMatchObject({ atMs: peer.state.versions.get(2)!.readyMs! + 86_400_000, needsApproval: true })
    expect(at(peer)?.then).toMatch(/nothing changes.*`instar peer approve 2`/)
    peer.input({ fact: 'policy', set: { approve: true, windows: [] }, unset: [] })
    expect(at(peer)).toMatchObject({ needsApproval: false, then: expect.stringMatching(/upgrades without/) as string })
  })

  it('is none if the operator holds the version', () => {
    expect(at(waiting({ hold: true }))).toMatchObject({
      needsApproval: false,
      then: expect.stringMatching(/nothing changes: an operator has put it on hold/) as string
    })
  })
})

it.each([
  ['a patch', asPatch],
  ['a migration', {}],
  ['a twin', twinUpgrade(2)]
])('a peer without neighbours does not wait for its regular look before %s without a probation', (_, over) => {
  const simulation = new Simulation({ peers: 1, seed: 1, timing: { lookEveryMs: hour } })
  const peer = simulation.peers[0]!
  peer.boot()
  const publishUpgrade = publish(simulation, { ...over, probationMs: 0 })
  simulation.run(() => peer.isSettledAt(1))
  const publishedMs = simulation.nowMs
  publishUpgrade()
  simulation.run(() => peer.state.running === 2, day)
  expect(simulation.nowMs - publishedMs).toBeLessThan(5000)
})
