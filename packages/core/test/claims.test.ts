import { describe, expect, it } from 'vitest'
import { comparePhases, type ClassUpgrade } from '@instar/formats'
import { budget } from '../../../test/property-budget.js'
import { listApplicableGates, type Wait, type PeerAdmission } from '../src/index.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement, strangerAdmission } from './claims.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { phaseOf, simulateOnePeer } from './one-peer.js'
import { Simulation, type SimulatedPeer, type SimulationOptions } from './simulation.js'

// These tests check that dishonest peers can neither speed up an upgrade nor, in small numbers, stop it
// (docs/internals/protocol/claims.md). Honest peers run the real code. Dishonest peers only send announcements, which can contain anything.

const minute = 60_000
const manual: Partial<ClassUpgrade> = {
  probationMs: 0,
  schedule: { strategy: { type: 'manual' }, deadline: '2100-01-01T00:00:00.000Z', deadlineSpreadMs: 0 }
}
function publish(simulation: Simulation, count: number, over: Partial<ClassUpgrade> = {}): void {
  for (const { descriptor } of createVersionLog(count, version => ({ classes: [classUpgrade(version, over)] })))
    simulation.publish(descriptor)
}

function wait(simulation: Simulation, ms: number): void {
  const untilMs = simulation.nowMs + ms
  simulation.always(simulation.peers[0]!, ms, () => undefined)
  simulation.run(() => simulation.nowMs >= untilMs, ms + 1)
}

describe('peers without a certificate', () => {
  /** Creates a network that runs version 1. Version 2 is not approved yet, and the last peer has not started. */
  function beforeJoining(options: Partial<SimulationOptions> = {}): [Simulation, SimulatedPeer] {
    const simulation = new Simulation({ peers: 3, seed: 1, asksOperators: true, ...options })
    const [first, second, newcomer] = simulation.peers
    for (const peer of [first!, second!]) peer.boot()
    publish(simulation, 2, manual)
    simulation.run(() => phaseOf(first!, 2) === 'waiting' && phaseOf(second!, 2) === 'waiting')
    return [simulation, newcomer!]
  }

  it.each<[string, Partial<SimulationOptions>]>([
    ['without an approval', {}],
    ['against a hold', { policy: { hold: true } }],
    ['above its highest version', { policy: { highestVersion: 1 } }]
  ])('cannot make a new peer run a version %s', (_, options) => {
    const [simulation, newcomer] = beforeJoining(options)
    newcomer.boot()
    for (let i = 0; i < 5; i++)
      receiveAnnouncement(
        newcomer,
        createAnnouncement(simulation.peers[0]!, `liar ${i}`, 2, 'committed'),
        strangerAdmission
      )
    newcomer.input({ fact: 'synced', peer: createAnnouncement(newcomer, 'liar 0', 2, 'committed').peer })
    expect(newcomer.state.running, 'it relies only on the peer that its ticket names').toBe(0)
    simulation.run(() => newcomer.state.running > 0)
    wait(simulation, 10 * minute)
    expect(newcomer.state.running).toBe(1)
  })

  it('cannot make a peer skip versions that most honest peers have not committed', () => {
    const simulation = new Simulation({ peers: 3, seed: 1, asksOperators: true })
    for (const peer of simulation.peers) peer.boot()
    const plans: number[] = []
    const [observed] = simulation.peers.slice(1)
    observed!.killAt = (when, effect) => {
      if (when === 'before' && effect.effect === 'switchHost') plans.push(effect.plan.object.version)
      return false
    }
    publish(simulation, 3)
    simulation.run(() => observed!.state.log.length === 3)
    for (let i = 0; i < 3; i++)
      receiveAnnouncement(observed!, createAnnouncement(observed!, `liar ${i}`, 3, 'committed'), strangerAdmission)
    simulation.run(() => observed!.isCommittedAt(3))
    expect([...new Set(plans)], 'each version has its own trial').toEqual([1, 2, 3])
  })

  it('cannot make several peers introduce a version at once', () => {
    const simulation = new Simulation({ peers: 4, seed: 1 })
    for (const peer of simulation.peers) peer.boot()
    const watched = { probationMs: minute }
    publish(simulation, 1, watched)
    simulation.run(() => simulation.peers.every(peer => peer.isSettledAt(1) && peer.state.roster.size === 3))
    publish(simulation, 2, watched)
    simulation.run(() => simulation.peers.every(peer => peer.state.log.length === 2))
    for (const peer of simulation.peers)
      for (let i = 0; i < 5; i++)
        receiveAnnouncement(peer, createAnnouncement(peer, `liar ${i}`, 2, 'committed'), strangerAdmission)
    const isTrying = (peer: SimulatedPeer): boolean => ['introducing', 'probation'].includes(phaseOf(peer, 2) ?? '')
    let most = 0
    simulation.run(() => {
      most = Math.max(most, simulation.peers.filter(isTrying).length)
      return simulation.peers.every(peer => comparePhases(peer.state.versions.get(2)!.phase, 'introduced') >= 0)
    }, 60 * minute)
    expect(most).toBe(1)
  })
})

describe('dishonest peers with a certificate', () => {
  /** Creates a peer that needs approval to upgrade to version 2. Its roster has `others` admitted peers, which all serve version 2. */
  function among(others: number): SimulatedPeer {
    const simulation = new Simulation({ peers: 1, seed: 1, asksOperators: true })
    const peer = simulation.peers[0]!
    peer.boot()
    publish(simulation, 1, manual)
    simulation.run(() => peer.isSettledAt(1))
    for (let i = 0; i < others; i++)
      receiveAnnouncement(
        peer,
        { ...createAnnouncement(peer, `member ${i}`, 2, 'introduced'), versions: [] },
        certifiedAdmission
      )
    publish(simulation, 2, manual)
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    return peer
  }

  function gateOf(peer: SimulatedPeer, name: 'health' | 'schedule'): Wait | undefined {
    return listApplicableGates(peer.state, peer.state.versions.get(2)!, peer.now).find(each => each.name === name)!.wait
  }

  it.each([10, 40, 100, budget(400, 1000)])(
    'in a network of %i stop an upgrade only if one peer in twenty reports a failure, and are listed by name',
    n => {
      const peer = among(n - 1)
      const share = Math.max(2, Math.ceil(n / 20))
      const liars = Array.from({ length: Math.floor(n / 3) }, (_, i) =>
        createAnnouncement(peer, `member ${i}`, 2, 'failed', 2)
      )
      liars.forEach((lie, i) => {
        receiveAnnouncement(peer, lie, certifiedAdmission)
        const gate = gateOf(peer, 'health')
        expect(gate === undefined, `${i + 1} of ${n} claim a failure`).toBe(i + 1 < share)
        if (gate !== undefined)
          expect(new Set(gate.peers)).toEqual(new Set(liars.slice(0, i + 1).map(each => each.peer)))
      })
      // If the operator excludes the dishonest peers, the upgrade can continue.
      const excluded: PeerAdmission = { by: 'nothing', code: 'Excluded', reason: 'an operator excluded it' }
      peer.input({ fact: 'admissions', admissions: new Map(liars.map(each => [each.peer, excluded])) })
      expect(gateOf(peer, 'health')).toBeUndefined()
    }
  )

  it('are counted against the live peers only, so that replaced machines cannot keep a bad version going', () => {
    const peer = among(9)
    for (let i = 0; i < 200; i++) {
      const announcement = createAnnouncement(peer, `replaced ${i}`, 1, 'committed')
      peer.input({
        fact: 'announcement',
        announcement,
        ageMs: 0,
        silentMs: 7 * 24 * 60 * minute,
        admission: certifiedAdmission
      })
    }
    for (const name of ['member 0', 'member 1'])
      receiveAnnouncement(peer, createAnnouncement(peer, name, 2, 'failed', 2), certifiedAdmission)
    expect(gateOf(peer, 'health')?.peers).toHaveLength(2)
  })

  it('gain no influence by announcing a class that few other peers have', () => {
    const peer = among(99)
    for (const [i, phase] of (['failed', 'failed', 'known', 'known'] as const).entries())
      receiveAnnouncement(
        peer,
        { ...createAnnouncement(peer, `member ${i}`, 2, phase, 2), class: 'Nonsense', served: [1, 1] },
        certifiedAdmission
      )
    expect(gateOf(peer, 'health')).toBeUndefined()
    expect(gateOf(peer, 'schedule')?.reason).not.toContain('not serve')
  })

  it.each([
    ['stop it if it changes their class', [classUpgrade(2, { oldClass: 'Small', newClass: 'Small' })], true],
    ['cannot stop it if it leaves their class unchanged', [], false]
  ])('of a small class that report the failure of a version %s', (_, upgrades, isStopped) => {
    const [simulation, peer] = simulateOnePeer(0, undefined, true)
    const small = (version: number) => (version === 1 ? [classUpgrade(1, { newClass: 'Small' })] : upgrades)
    for (const { descriptor } of createVersionLog(2, version => ({
      classes: [classUpgrade(version), ...small(version)]
    })))
      simulation.publish(descriptor)
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    for (const name of ['first', 'second'])
      receiveAnnouncement(peer, { ...createAnnouncement(peer, name, 2, 'failed'), class: 'Small' }, {
        ...certifiedAdmission,
        class: 'Small'
      } as PeerAdmission)
    expect(gateOf(peer, 'health') !== undefined).toBe(isStopped)
  })

  it.each([10, 40, 400])(
    'in a network of %i delay an upgrade only if one peer in twenty does not serve it, and are listed by name',
    n => {
      const peer = among(n - 1)
      const share = Math.max(1, Math.ceil(n / 20))
      for (let i = 1; i <= share; i++) {
        expect(gateOf(peer, 'schedule')?.reason, `${i - 1} of ${n} do not serve it`).not.toContain('not serve')
        receiveAnnouncement(
          peer,
          { ...createAnnouncement(peer, `member ${i}`, 2, 'known', 2), served: [1, 1] },
          certifiedAdmission
        )
      }
      expect(gateOf(peer, 'schedule')?.peers).toHaveLength(share)
    }
  )
})
