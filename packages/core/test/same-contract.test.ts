import { describe, expect, it } from 'vitest'
import {
  appendVersion,
  encodeDescriptor,
  findCalledContractId,
  listVersionsWithContract,
  parseDescriptor,
  type ClassUpgrade,
  type VersionLog
} from '@instar/formats'
import { listServedOldVersions, type PeerAdmission } from '../src/index.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement, strangerAdmission } from './claims.js'
import {
  classUpgrade,
  createLogOfUpgrades,
  createVersionLog,
  gatewayUpgrade,
  patchOfCounter2,
  repairDescriptor,
  twinUpgrade
} from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const at = (version: number) => ({ className: `Counter${version}`, version })
const minute = 60_000
const ofGateway = { ...certifiedAdmission, class: 'Gateway' }

describe('the versions with a contract', () => {
  /** Version 2 is a patch of version 1, and version 3 changes the contract. */
  const log = createVersionLog(3, version => ({ classes: [classUpgrade(version, { compatible: version === 2 })] }))
  const like = (all: VersionLog, version: number) =>
    listVersionsWithContract(all, `Counter${version}`, findCalledContractId(all, at(version)))

  it('include patches under their own names, the newest first', () => {
    expect([1, 2, 3, 9].map(each => like(log, each))).toEqual([[at(2), at(1)], [at(2), at(1)], [at(3)], []])
  })

  it('include a repair only if it keeps the contract of the superseded version', () => {
    const keeping = (from: number) => ({ compatible: from >= 3 })
    const once = appendVersion(log, repairDescriptor(log, 1, keeping))
    expect(like(appendVersion(once, repairDescriptor(once, 2, keeping)), 3)).toEqual([at(5), at(4), at(3)])
    expect(like(appendVersion(log, repairDescriptor(log, 1)), 3)).toEqual([at(3)])
  })
})

it.each<Partial<ClassUpgrade>>([{ calls: [at(3)] }, { simulations: [{ version: 2 }] }])(
  'a descriptor of version 2 with %j is refused',
  over => {
    const { descriptor } = createLogOfUpgrades([classUpgrade(1)], [classUpgrade(2, over)])[1]!
    expect(parseDescriptor(encodeDescriptor(descriptor)).verdict).toBe('reject')
  }
)

function start(log: VersionLog): SimulatedPeer {
  const peer = new Simulation({ peers: 1, seed: 1 }).peers[0]!
  peer.boot()
  return upgrade(peer, log)
}

/** Publishes the new versions of a log, and lets the peer commit each. */
function upgrade(peer: SimulatedPeer, log: VersionLog): SimulatedPeer {
  for (const { version, descriptor } of log.slice(peer.state.log.length)) {
    peer.simulation.publish(descriptor)
    peer.simulation.run(
      () => peer.state.running === version && (version === 1 || phaseOf(peer, version) === 'committed')
    )
  }
  return peer
}

/** Creates a peer that joins through one member, which runs the newest version. */
function join(log: VersionLog, className: string, low: number): SimulatedPeer {
  const simulation = new Simulation({ peers: 2, seed: 1, config: () => ({ namedPeers: new Set<string>() }) })
  const peer = simulation.peers[1]!
  peer.disk.trusted = log.map(each => each.descriptor)
  for (const { bundle } of peer.disk.trusted.flatMap(each => each.classes)) peer.disk.bundles.add(bundle)
  peer.boot()
  const member = createAnnouncement(peer, 'member', log.length, 'committed')
  receiveAnnouncement(peer, { ...member, class: className, served: [low, log.length] }, {
    ...certifiedAdmission,
    class: className
  } as PeerAdmission)
  peer.input({ fact: 'synced', peer: member.peer })
  simulation.run(() => peer.state.host.status === 'up')
  return peer
}

describe('a quiet contract', () => {
  const genesis = [classUpgrade(1), gatewayUpgrade(1, 1)]
  let seq = 0

  function hearGateway(
    peer: SimulatedPeer,
    running: number,
    floor = running,
    admission: PeerAdmission = ofGateway
  ): void {
    receiveAnnouncement(
      peer,
      { ...createAnnouncement(peer, 'gateway', running, 'committed', ++seq), class: 'Gateway', floor },
      admission
    )
  }

  function lowestLater(peer: SimulatedPeer): number {
    const untilMs = peer.simulation.nowMs + 10 * minute
    peer.simulation.run(() => peer.simulation.nowMs >= untilMs, 60 * minute)
    return peer.state.lowest
  }

  it('is served until its last caller has committed code that calls another one', () => {
    const log = createLogOfUpgrades(genesis, [twinUpgrade(2)], [gatewayUpgrade(3, 1)], [gatewayUpgrade(4, 2)])
    const peer = start(log.slice(0, 2))
    hearGateway(peer, 2)
    expect(lowestLater(peer)).toBe(1)
    expect(listServedOldVersions(peer.state, peer.now)[0]?.reason).toContain('the class of 1 peer calls its contract')
    hearGateway(upgrade(peer, log), 4, 3)
    expect(lowestLater(peer)).toBe(1)
    hearGateway(peer, 4)
    expect(lowestLater(peer)).toBe(2)
  })

  it('is served for a published release that will call it', () => {
    const retirement = { quietMs: 5 * minute }
    const peer = start(
      createLogOfUpgrades(genesis, [twinUpgrade(2, { retirement }), gatewayUpgrade(2, 2)], [gatewayUpgrade(3, 1)])
    )
    hearGateway(peer, 2)
    expect(lowestLater(peer)).toBe(1)
  })

  it("is served for the peer's own class, whose timers can name it", () => {
    const peer = start(
      createLogOfUpgrades(genesis, [twinUpgrade(2, { calls: [at(1), { className: 'Gateway', version: 1 }] })])
    )
    expect(lowestLater(peer)).toBe(1)
    const [own, other] = genesis.map(each => each.bundle.slice(0, 16))
    expect(peer.state.host.plan?.object.calls).toEqual([{ contractId: own, revision: 1 }, { contractId: other }])
  })

  it('is served beyond its date, until the host has converted its stored calls', () => {
    const retirement = { quietMs: 60 * minute, notAfter: '2026-01-01T00:01:00.000Z' }
    const peer = start(createLogOfUpgrades(genesis, [twinUpgrade(2, { retirement })]))
    peer.input({ fact: 'unconvertedCalls', revisions: [1] })
    expect(lowestLater(peer)).toBe(1)
    peer.input({ fact: 'unconvertedCalls', revisions: [] })
    expect(lowestLater(peer)).toBe(2)
  })

  it.each<[string, ClassUpgrade[], PeerAdmission]>([
    ['only a stranger calls it', [twinUpgrade(2)], strangerAdmission],
    [
      'only a simulation object calls it',
      [twinUpgrade(2), { ...gatewayUpgrade(2, 2), simulationCalls: [at(1)] }],
      ofGateway
    ],
    [
      'its date has passed',
      [twinUpgrade(2, { retirement: { quietMs: 60 * minute, notAfter: '2026-01-01T00:01:00.000Z' } })],
      ofGateway
    ]
  ])('is retired if %s', (_, second, admission) => {
    const peer = start(createLogOfUpgrades(genesis, second))
    hearGateway(peer, 2, 2, admission)
    expect(peer.state.lowest).toBe(1)
    expect(lowestLater(peer)).toBe(2)
  })

  it.each([1, 2])('of version %i is served by the first peer of its class, if another class calls it', called => {
    expect(
      join(createLogOfUpgrades(genesis, [twinUpgrade(2)], [gatewayUpgrade(3, called)]), 'Gateway', 3).state.lowest
    ).toBe(called === 1 ? 1 : 3)
  })
})

describe('a simulation object that a patch has replaced', () => {
  const retirement = { quietMs: 600 * minute }
  const twin = twinUpgrade(2, { retirement })
  const mending = patchOfCounter2(3, { simulations: [{ version: 2, index: 0 }] })
  const first = [[classUpgrade(1)], [twin], [mending]]
  const codeOf = (peer: SimulatedPeer) => peer.state.host.plan?.past.map(({ bundle, index }) => [bundle, index])

  it('keeps its new code after further patches, also at a peer that joins later', () => {
    const log = createLogOfUpgrades(...first, [patchOfCounter2(4)])
    expect(codeOf(start(log))).toEqual([[mending.bundle, 0]])
    expect(codeOf(join(log, 'Counter2', 1))).toEqual([[mending.bundle, 0]])
  })

  it('gets its old code back in a rollback', () => {
    const log = createLogOfUpgrades(...first)
    const peer = start(log.slice(0, 2))
    peer.simulation.publish(log[2]!.descriptor)
    peer.simulation.run(() => phaseOf(peer, 3) === 'trial')
    expect(codeOf(peer)).toEqual([[mending.bundle, 0]])
    peer.input({ fact: 'operator', word: 'rollBack', version: 3 })
    peer.simulation.run(() => phaseOf(peer, 3) === 'rolledBack')
    expect(codeOf(peer)).toEqual([[twin.bundle, undefined]])
  })

  it('gets its old code back in a revert', () => {
    expect(codeOf(start(createLogOfUpgrades(...first, [patchOfCounter2(4), patchOfCounter2(4, { from: 2 })])))).toEqual(
      [[twin.bundle, undefined]]
    )
  })

  it('is also replaced at a peer that has it from a superseded version', () => {
    const repaired = [
      patchOfCounter2(3),
      twinUpgrade(3, { from: 1, oldClass: 'Counter1', newClass: 'Counter2', retirement })
    ]
    const patch = patchOfCounter2(4, { simulations: [{ version: 3 }] })
    expect(codeOf(start(createLogOfUpgrades([classUpgrade(1)], [twin], repaired, [patch])))).toEqual([
      [patch.bundle, undefined]
    ])
  })
})
