import { describe, expect, it } from 'vitest'
import type { Announcement, ClassUpgrade, Descriptor } from '@instar/formats'
import type { PeerAdmission } from '../src/index.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement, strangerAdmission } from './claims.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { Simulation, type SimulatedPeer, type SimulationOptions } from './simulation.js'

// These tests check at which version a new peer begins (§14). This depends on the announcements that it receives from its neighbours, and
// on the policy of its operator.

/** Creates a new peer that knows `count` versions, but has not heard any announcement yet. */
function newcomer(
  count: number,
  shape: (version: number) => Partial<Descriptor> = () => ({}),
  options: Partial<SimulationOptions> = {},
  hasTicket = false
): SimulatedPeer {
  const simulation = new Simulation({
    peers: 2,
    seed: 1,
    ...(!hasTicket && { config: () => ({ namedPeers: new Set<string>() }) }),
    ...options
  })
  const peer = simulation.peers[1]!
  peer.disk.trusted = createVersionLog(count, shape).map(({ descriptor }) => descriptor)
  peer.boot()
  return peer
}

const has = (peer: SimulatedPeer, name: string, version: number): Announcement =>
  createAnnouncement(peer, name, version, 'committed')

function exchange(peer: SimulatedPeer, neighbour: string, told: readonly Announcement[]): void {
  for (const each of told) receiveAnnouncement(peer, each, certifiedAdmission)
  peer.input({ fact: 'synced', peer: neighbour })
}

const ahead = ['a', 'b'] as const
const behind = ['c', 'd', 'e', 'f'] as const

describe('a new peer', () => {
  it('does not choose its version from announcements relayed by a peer without a certificate', () => {
    const peer = newcomer(2)
    exchange(
      peer,
      'a stranger',
      ahead.map(name => has(peer, name, 2))
    )
    expect(peer.state.running).toBe(0)
    const honest = behind.map(name => has(peer, name, 1))
    exchange(peer, honest[0]!.peer, honest)
    expect(peer.state.running).toBe(1)
  })

  it('does not choose its version before a peer of its ticket has sent the current documents', () => {
    const peer = newcomer(2, undefined, {}, true)
    const revoked = has(peer, 'revoked', 2)
    exchange(peer, revoked.peer, [revoked])
    expect(peer.state.running).toBe(0)
    const admissions = new Map([[revoked.peer, { by: 'nothing', code: 'Excluded', reason: 'it was revoked' } as const]])
    peer.input({ fact: 'admissions', admissions })
    const [named] = peer.state.config.namedPeers
    exchange(peer, named!, [{ ...has(peer, 'named', 1), peer: named! }])
    expect(peer.state.running).toBe(1)
  })

  it('keeps waiting if the peer of its ticket has not joined yet', () => {
    const peer = newcomer(2, undefined, {}, true)
    peer.input({ fact: 'synced', peer: peer.simulation.peers[0]!.id, isNewcomer: true })
    const liar = has(peer, 'liar', 2)
    exchange(peer, liar.peer, [liar])
    const named = { ...has(peer, 'named', 2), peer: peer.simulation.peers[0]!.id }
    receiveAnnouncement(peer, named, certifiedAdmission)
    expect(peer.state.running).toBe(0)
    exchange(peer, named.peer, [])
    expect(peer.state.running).toBe(2)
  })

  it('does not join before it knows the version that the other peers have committed', () => {
    const peer = newcomer(2)
    const told = behind.map(name => has(peer, name, 3))
    exchange(peer, told[0]!.peer, told)
    expect(peer.state.running).toBe(0)
  })

  it('does not begin at a version that a rejected repair had superseded', () => {
    const peer = newcomer(2)
    const told = behind.map((name): Announcement => {
      const [skipped, announcement] = [has(peer, name, 2).running, has(peer, name, 3)]
      const versions = [
        { ...skipped, phase: 'superseded' as const },
        { ...announcement.running, phase: 'diverged' as const }
      ]
      return { ...announcement, class: 'Counter1', versions }
    })
    exchange(peer, told[0]!.peer, told)
    expect(peer.state.running).toBe(1)
  })

  it('does not wait for a version that the root has rejected, although most peers run it', () => {
    const peer = newcomer(1)
    const told = behind.map((name): Announcement => {
      const announcement = has(peer, name, 2)
      return { ...announcement, class: 'Counter1', versions: [{ ...announcement.running, phase: 'diverged' }] }
    })
    exchange(peer, told[0]!.peer, told)
    expect(peer.state.running).toBe(1)
  })

  it('starts no higher than the peer of its ticket, even if most peers of the sample claim more', () => {
    const peer = newcomer(2, undefined, {}, true)
    const [named] = peer.state.config.namedPeers
    exchange(peer, named!, [{ ...has(peer, 'named', 1), peer: named! }, ...behind.map(name => has(peer, name, 2))])
    expect(peer.state.joinedAt).toBe(1)
  })

  it('does not rely on a sync from before it reached a peer of its ticket', () => {
    const peer = newcomer(2, undefined, {}, true)
    const canary = has(peer, 'canary', 2)
    exchange(peer, canary.peer, [canary])
    exchange(peer, peer.simulation.peers[0]!.id, [])
    expect(peer.state.running).toBe(0)
  })

  it.each([
    [1, 3],
    [2, 1]
  ])('that hears %i of four peers claim to serve version 1 starts to serve at version %i', (claiming, lowest) => {
    const peer = newcomer(3)
    const told = behind.map((name, i): Announcement => ({ ...has(peer, name, 3), served: [i < claiming ? 1 : 3, 3] }))
    exchange(peer, told[0]!.peer, told)
    expect([peer.state.running, peer.state.lowest]).toEqual([3, lowest])
  })

  it('starts on a version older than the one that its operator has put on hold, even after a restart', () => {
    for (const restarts of [false, true]) {
      const peer = newcomer(3)
      peer.input({ fact: 'operator', word: 'hold', version: 3 })
      if (restarts) {
        peer.kill()
        peer.boot()
        peer.input({ fact: 'synced', peer: peer.simulation.peers[0]!.id })
      }
      const told = ahead.map(name => has(peer, name, 3))
      exchange(peer, told[0]!.peer, told)
      expect(peer.state.running).toBe(2)
      expect([...peer.state.holds.keys()]).toEqual([3])
    }
  })

  it('does not start if its policy allows only versions from before its class existed', () => {
    const shape = (version: number): Partial<Descriptor> =>
      version === 1 ? { classes: [{ ...classUpgrade(1), newClass: 'Other' }] } : { classes: [first(version)] }
    const peer = newcomer(2, shape, { policy: { highestVersion: 1 } })
    const told = ahead.map(name => has(peer, name, 2))
    exchange(peer, told[0]!.peer, told)
    expect(peer.state.running).toBe(0)
    peer.input({ fact: 'policy', set: { highestVersion: 2 }, unset: [] })
    expect(peer.state.running).toBe(2)
  })
})

describe('a new peer in a network of two classes', () => {
  const shape = (version: number): Partial<Descriptor> => ({
    classes: [classUpgrade(version), ...(version === 1 ? [classUpgrade(1, { newClass: 'Relay' })] : [])]
  })

  /** Joins through four relays. No version has changed their class, so they have committed version 3 at once, and still serve version 1. */
  function joinsAt(
    ownClass: Partial<Announcement> | undefined,
    admission: PeerAdmission = certifiedAdmission,
    ageMs = 0,
    relaysServe: [number, number] = [1, 3]
  ): number[] {
    const peer = newcomer(3, shape)
    const relays = behind.map(name => ({ ...has(peer, name, 3), class: 'Relay', served: relaysServe }))
    for (const relay of relays)
      receiveAnnouncement(peer, relay, { ...certifiedAdmission, class: 'Relay' } as PeerAdmission)
    const announcement = { ...has(peer, 'a', ownClass?.floor ?? 1), ...ownClass }
    if (ownClass !== undefined)
      peer.input({ fact: 'announcement', announcement, ageMs, silentMs: ageMs || undefined, admission })
    // Strangers claim that they have committed the newest version.
    for (const name of ownClass === undefined ? [] : ['x', 'y'])
      receiveAnnouncement(peer, { ...has(peer, name, 3), served: [3, 3] }, strangerAdmission)
    peer.input({ fact: 'synced', peer: relays[0]!.peer })
    return [peer.state.running, peer.state.lowest]
  }

  it.each([
    ['is reachable', certifiedAdmission, 0],
    ['is silent', certifiedAdmission, 86_400_000]
  ])('follows the only peer of its own class, which %s', (_, admission, ageMs) => {
    expect(joinsAt({ floor: 2, served: [2, 3] }, admission, ageMs)).toEqual([2, 2])
    expect(joinsAt({ floor: 3, served: [3, 3] }, admission, ageMs)).toEqual([3, 3])
  })

  it('starts below the versions that the other class serves, if its own class is still there', () => {
    expect(joinsAt({ floor: 1 }, certifiedAdmission, 86_400_000, [3, 3])).toEqual([1, 1])
  })

  it('follows the other class if it knows no peer of its own', () => {
    expect(joinsAt(undefined)).toEqual([3, 1])
  })
})

/** Creates a class upgrade that adds the simulated peers' class to the network at this version. */
function first(version: number): ClassUpgrade {
  return { ...classUpgrade(1), newClass: 'Counter1', bundle: classUpgrade(version).bundle }
}
