import { describe, expect, it } from 'vitest'
import { appendVersion, omitUndefined, type ClassUpgrade, type Descriptor } from '@instar/formats'
import { buildRoutingTable } from '../src/index.js'
import { classUpgrade, createVersionLog, descriptor, repairDescriptor } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

// Version 2 is faulty, and version 3 repairs it (§4). When version 3 arrives, each peer is in one of four situations. It has never run
// version 2, has committed it, has it on trial, or has rolled back from it.

/** How far a peer gets with version 2. */
type Place = 'below' | 'committed' | 'trial' | 'rolledBack'

const runsOf = (peer: SimulatedPeer): number[] =>
  peer.disk.journal.flatMap(entry => (entry.type === 'running' ? [entry.version] : []))

function isAt(peer: SimulatedPeer, place: Place): boolean {
  if (place === 'below') return peer.served() !== undefined
  return phaseOf(peer, 2) === place && peer.state.host.status === 'up'
}

describe('a repair without an upgrade from the superseded version', () => {
  const reversible = { back: 'transform', loses: 'nothing' } as const

  /** Brings the first peer to a place in version 2, keeps the second one below it, and returns the repair. */
  function stage(place: Place, upgrade: Partial<ClassUpgrade>, fields: Partial<Descriptor> = {}) {
    const simulation = new Simulation({ peers: 2, seed: 1 })
    const log = createVersionLog(2, version => ({
      classes: [classUpgrade(version, version === 2 ? { stableMs: place === 'trial' ? 60_000 : 0, ...upgrade } : {})]
    }))
    for (const peer of simulation.peers) {
      peer.boot()
      peer.learn(log[0]!.descriptor, 0)
    }
    simulation.run(() => simulation.peers.every(peer => peer.served() !== undefined))
    const [peer, other] = simulation.peers as [SimulatedPeer, SimulatedPeer]
    simulation.publish(log[1]!.descriptor)
    simulation.run(() => other.state.log.length === 2)
    other.input({ fact: 'operator', word: 'hold', version: 2 })
    simulation.run(() => isAt(peer, place))
    const whole = repairDescriptor(log, 1)
    return {
      simulation,
      peer,
      other,
      fixed: { ...whole, classes: whole.classes.slice(1), withoutUpgradeFrom: [2], ...fields }
    }
  }

  it('rolls back a trial, and installs from the version before', () => {
    const { simulation, peer, fixed } = stage('trial', { back: 'copy' })
    simulation.publish(fixed)
    simulation.run(() => peer.isCommittedAt(3))
    expect(runsOf(peer).slice(-3)).toEqual([2, 1, 3])
  })

  it.each([
    ['is no revert', reversible, {}],
    ['reverts a version that has only a copy', { back: 'copy' }, { reverts: true }]
  ] as const)('leaves a committed peer alone if it %s, and the other peers go on', (_, upgrade, fields) => {
    const { simulation, peer, other, fixed } = stage('committed', upgrade, fields)
    simulation.publish(fixed)
    simulation.run(() => other.isCommittedAt(3))
    expect([peer.state.running, phaseOf(peer, 2), phaseOf(peer, 3)]).toEqual([2, 'committed', 'halted'])
    simulation.publish(repairDescriptor(peer.state.log, 2))
    simulation.run(() => peer.isCommittedAt(4))
    expect(runsOf(peer).slice(-2)).toEqual([2, 4])
  })

  it('reverts a committed version only after the operator has ended a hold', () => {
    const { simulation, peer, other, fixed } = stage('committed', reversible, { reverts: true })
    peer.input({ fact: 'operator', word: 'hold' })
    simulation.publish(fixed)
    simulation.run(() => other.isCommittedAt(3))
    expect(peer.state.running).toBe(2)
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.isCommittedAt(3))
  })

  it('reverts a committed version, wherever the peer is killed', () => {
    for (let moment = 0, left = -1; left < 0; moment++) {
      const { simulation, peer, fixed } = stage('committed', reversible, { reverts: true })
      left = moment
      peer.killAt = (_, { effect }) => {
        if ((effect !== 'switchHost' && effect !== 'announce') || peer.state.running === 3 || left-- !== 0) return false
        simulation.rebootLater(peer, 100)
        return true
      }
      simulation.publish(fixed)
      simulation.run(() => peer.isCommittedAt(3))
      expect(peer.state.damage).toBeUndefined()
      expect(buildRoutingTable(peer.state).entries[1]).toMatchObject({ state: 'superseded' })
    }
  })

  it.each<[string, Partial<Descriptor>]>([
    [
      'updates of Instar',
      { classes: [], instar: { release: '9.0.0', files: {}, schedule: classUpgrade(2).schedule, stableMs: 0 } }
    ],
    ['releases without its class', { classes: [] }]
  ])('reverts a committed version after two %s, wherever the peer is killed', (_, later) => {
    for (let moment = 0, left = -1; left < 0; moment++) {
      const { simulation, peer, fixed } = stage('committed', reversible)
      let { log } = peer.state
      while (log.length < 4) log = appendVersion(log, descriptor(log, later))
      for (const each of log.slice(2)) simulation.publish(each.descriptor)
      simulation.run(() => peer.isCommittedAt(4))
      left = moment
      peer.killAt = (_peer, { effect }) => {
        if ((effect !== 'switchHost' && effect !== 'announce') || peer.state.running === 5 || left-- !== 0) return false
        simulation.rebootLater(peer, 100)
        return true
      }
      const skipped = [4, 3, 2]
      simulation.publish(
        descriptor(log, { classes: fixed.classes, supersedes: skipped, withoutUpgradeFrom: skipped, reverts: true })
      )
      simulation.run(() => peer.isCommittedAt(5))
      expect([peer.state.damage, ...runsOf(peer).slice(-2)]).toEqual([undefined, 1, 5])
      expect(buildRoutingTable(peer.state).entries.slice(1, 4)).toMatchObject(Array(3).fill({ state: 'superseded' }))
    }
  })
})

describe('the callers of a superseded version', () => {
  const [a, b, c] = ['a', 'b', 'c'].map(each => each.repeat(64)) as [string, string, string]
  const withContract = (contract: string) =>
    ({ contract, compatible: false, future: 'direct', past: 'direct' }) as const
  const patch = { contract: a, compatible: true, future: undefined, past: undefined, transform: 'none' } as const

  /** Returns the routes of version 2 at a peer that skips it: while it holds the repair back, and after it has committed the repair. */
  function routeAroundRepair(
    bad: Partial<ClassUpgrade>,
    repair: Partial<ClassUpgrade>,
    fromBad?: Partial<ClassUpgrade>
  ) {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const [peer] = simulation.peers as [SimulatedPeer]
    const create = (version: number, fields: Partial<ClassUpgrade>) =>
      omitUndefined(classUpgrade(version, { oldClass: 'Counter1', newClass: 'Counter1', ...fields })) as ClassUpgrade
    const log = createVersionLog(2, version => ({
      classes: [version === 1 ? classUpgrade(1, { contract: a }) : create(2, bad)]
    }))
    peer.boot()
    peer.learn(log[0]!.descriptor, 0)
    simulation.run(() => peer.served() !== undefined)
    peer.input({ fact: 'operator', word: 'hold' })
    simulation.publish(log[1]!.descriptor)
    const classes = [...(fromBad ? [create(3, fromBad)] : []), create(3, { ...repair, from: 1 })]
    simulation.publish({ ...repairDescriptor(log, 1), classes, ...(!fromBad && { withoutUpgradeFrom: [2] }) })
    simulation.run(() => peer.state.log.length === 3)
    const route = () => buildRoutingTable(peer.state).entries[1]
    const before = route()?.state
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.isCommittedAt(3))
    return [before, route()?.state, route()?.servedAs]
  }

  it.for<[string, Parameters<typeof routeAroundRepair>, unknown[]]>([
    ['the repair of a patch', [patch, patch], ['served', 'served', 3]],
    ['the old contract, after an upgrade has replaced a patch', [patch, withContract(b)], ['served', 'served', 1]],
    [
      'a repair that is a patch of it',
      [withContract(b), withContract(b), { ...patch, contract: b }],
      ['notYet', 'served', 3]
    ],
    ['a repair that introduces the contract again', [withContract(b), withContract(b)], ['notYet', 'served', 3]]
  ])('are served by %s', ([, versions, expected]) => {
    expect(routeAroundRepair(...versions)).toEqual(expected)
  })

  it.for<[string, Parameters<typeof routeAroundRepair>]>([
    ['has another contract', [withContract(b), withContract(c)]],
    ['returns to an old contract that looks the same', [withContract(a), patch]],
    ['converts between contracts that look the same', [withContract(a), withContract(a)]],
    ['converts the calls of that version', [withContract(b), withContract(b), withContract(b)]]
  ])('get Superseded if the repair %s', ([, versions]) => {
    expect(routeAroundRepair(...versions)).toEqual(['superseded', 'superseded', undefined])
  })
})
