import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import {
  type Announcement,
  appendVersion,
  chainIdPrefixOf,
  type ClassUpgrade,
  type Descriptor,
  type Phase,
  type VersionLog
} from '@instar/formats'
import { propertyRuns } from '../../../test/property-budget.js'
import { buildRoutingTable, type CoreEvent, findDivergedVersion, findHaltOrFork } from '../src/index.js'
import { listMatchingPeers } from '../src/gates/peer-queries.js'
import { classUpgrade, createVersionLog, descriptor, twinUpgrade } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'
import { certifiedAdmission } from './claims.js'

type Shape = (version: number) => ClassUpgrade
const copies: Shape = version =>
  classUpgrade(version, { ...(version > 1 && { back: 'copy' }), retirement: { quietMs: 10_000_000 } })
const oneWay: Shape = version => classUpgrade(version, { retirement: { quietMs: 10_000_000 } })
const otherClass: ClassUpgrade = { ...classUpgrade(2, { newClass: 'Other', transform: 'none' }), oldClass: undefined }

const before: readonly Phase[] = ['fetching', 'rehearsing', 'introducing', 'probation', 'waiting', 'preparing']
const underWay: readonly Phase[] = ['draining', 'transforming', 'activating']

/** Creates two histories of a network with a fork: both have the same version 1, but the authors have signed two different versions 2. */
function twoHistories(shape: Shape = copies): { ours: VersionLog; theirs: VersionLog } {
  const ours = createVersionLog(2, version => ({ classes: [shape(version)] }))
  const bundle = 'b'.repeat(64)
  const other = descriptor(ours.slice(0, 1), { title: 'the other one', classes: [{ ...shape(2), bundle }] })
  return { ours, theirs: appendVersion(ours.slice(0, 1), other) }
}

const second = ({ ours, theirs }: { ours: VersionLog; theirs: VersionLog }, whose: 'ours' | 'theirs'): Descriptor =>
  (whose === 'ours' ? ours : theirs)[1]!.descriptor

/** Runs a peer until version 2 of the history `ours` reaches this phase. The peer does not know the competing version 2 yet. */
function peerIn(phase: Phase, shape: Shape = copies): [Simulation, SimulatedPeer, ReturnType<typeof twoHistories>] {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  const histories = twoHistories(shape)
  peer.boot()
  for (const each of histories.ours) simulation.publish(each.descriptor)
  simulation.run(() => phaseOf(peer, 2) === phase)
  return [simulation, peer, histories]
}

function restart(peer: SimulatedPeer): void {
  peer.kill()
  peer.boot()
}

function settle(simulation: Simulation, forMs = 120_000): void {
  const until = simulation.nowMs + forMs
  simulation.run(() => simulation.nowMs >= until)
}

describe.each([
  ['a peer that keeps running', () => undefined],
  ['a peer that restarts at once', restart]
])('a fork, at %s', (_, happens: (peer: SimulatedPeer) => void) => {
  it.each([...before, ...underWay])(
    'stops an upgrade to a version that is %s, until the root role chooses this version',
    phase => {
      const [simulation, peer, histories] = peerIn(phase)
      peer.trust({ fact: 'forked', version: 2 })
      happens(peer)
      settle(simulation)
      // A peer that is already activating the new version learns of the fork too late to stop. It runs the version on trial, but never
      // commits during the fork (R20).
      const went = phase === 'activating'
      expect(phaseOf(peer, 2)).toBe(went ? 'trial' : 'forked')
      expect(peer.state.running).toBe(went ? 2 : 1)
      expect(peer.served()).toEqual(went ? [1, 2] : [1, 1])
      if (!went) expect(buildRoutingTable(peer.state).entries[1]?.state).toBe('forked')
      peer.decide(2, [second(histories, 'ours')])
      happens(peer)
      simulation.run(() => phaseOf(peer, 2) === 'committed')
    }
  )

  it.each([...before, ...underWay, 'trial' as const])(
    'of a version that is %s ends when the root role chooses the other descriptor',
    phase => {
      const [simulation, peer, histories] = peerIn(phase)
      peer.trust({ fact: 'forked', version: 2 })
      happens(peer)
      if (phase === 'trial') settle(simulation)
      peer.decide(2, [second(histories, 'theirs')])
      happens(peer)
      simulation.run(() => phaseOf(peer, 2) === 'committed')
      expect(chainIdPrefixOf(peer.state.log, 2)).toBe(chainIdPrefixOf(histories.theirs, 2))
      expect(peer.disk.meta).toMatchObject({ current: 2, chainId: chainIdPrefixOf(histories.theirs, 2) })
      expect(peer.state.host.plan?.object.bundle).toBe('b'.repeat(64))
    }
  )

  it.each([...before, ...underWay, 'trial' as const])(
    'of a version that is %s ends when the root role rejects both descriptors',
    phase => {
      const [simulation, peer, histories] = peerIn(phase)
      peer.decide(2, [])
      happens(peer)
      settle(simulation)
      expect(peer.state.running).toBe(1)
      expect(peer.disk.meta?.current).toBe(1)
      expect(peer.served()).toEqual([1, 1])
      expect(peer.state.log).toHaveLength(1)
      expect(peer.announced).toMatchObject({ newest: 1, versions: [] })
      // The root key holders have rejected both sides of the fork, but can still choose one side later.
      peer.decide(2, [second(histories, 'ours')])
      happens(peer)
      simulation.run(() => phaseOf(peer, 2) === 'committed')
    }
  )

  it('makes a peer roll back from a twin that the root role rejects', () => {
    const [simulation, peer, histories] = peerIn('trial', twinUpgrade)
    peer.decide(2, [second(histories, 'theirs')])
    happens(peer)
    simulation.run(() => peer.isSettledAt(2))
    expect(peer.disk.meta?.chainId).toBe(chainIdPrefixOf(histories.theirs, 2))
  })

  for (const [name, phase, shape] of [
    ['committed it', 'committed', copies],
    ['has no rollback from it', 'trial', oneWay]
  ] as const) {
    it(`makes the peer diverge if it ${name} and the root role rejects it`, () => {
      const [simulation, peer, histories] = peerIn(phase, shape)
      peer.trust({ fact: 'forked', version: 2 })
      happens(peer)
      settle(simulation)
      expect(peer.served()).toEqual([1, 2])
      peer.decide(2, [second(histories, 'theirs')])
      happens(peer)
      settle(simulation)
      expect(findDivergedVersion(peer.state)).toBe(2)
      // A diverged peer serves only the versions from before the fork.
      expect(peer.served()).toEqual([1, 1])
      expect(buildRoutingTable(peer.state)).toMatchObject({ divergedAt: 2 })
      expect(peer.disk.meta).toMatchObject({ current: 2, chainId: chainIdPrefixOf(histories.ours, 2) })
      expect(peer.announced).toMatchObject({
        running: { version: 2, chainId: chainIdPrefixOf(histories.ours, 2) },
        versions: [{ version: 2, phase: 'diverged' }]
      })
      expect(peer.announced?.versions[0]?.reason).toContain('`instar peer reset`')
      // A diverged peer does not upgrade to later versions.
      const third = descriptor(histories.theirs)
      peer.learn(third, 1)
      settle(simulation)
      expect(peer.state.running).toBe(2)
      expect(peer.state.log).toHaveLength(2)
      expect(peer.announced?.newest).toBe(3)
      // If the root key holders later choose this peer's version, the peer is no longer diverged.
      peer.decide(2, [second(histories, 'ours')])
      happens(peer)
      settle(simulation)
      expect(phaseOf(peer, 2)).toBe('committed')
      expect(peer.served()).toEqual([1, 2])
    })
  }

  it('of a version that does not change the class is harmless: the peer adopts the other descriptor', () => {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const peer = simulation.peers[0]!
    const log = createVersionLog(2, version => (version === 2 ? { classes: [otherClass] } : {}))
    peer.boot()
    for (const each of log) simulation.publish(each.descriptor)
    simulation.run(() => phaseOf(peer, 2) === 'committed')
    const kept = descriptor(log.slice(0, 1))
    peer.decide(2, [kept])
    happens(peer)
    simulation.run(() => peer.isSettledAt(2) && peer.disk.meta?.current === 2)
    expect(findDivergedVersion(peer.state)).toBeUndefined()
  })

  it('of a version that does not change the class lets a peer that has joined there take the other descriptor', () => {
    const simulation = new Simulation({ peers: 2, seed: 1 })
    const [first, newcomer] = simulation.peers as [SimulatedPeer, SimulatedPeer]
    const log = createVersionLog(2, version => (version === 2 ? { classes: [otherClass] } : {}))
    first.boot()
    for (const each of log) simulation.publish(each.descriptor)
    simulation.run(() => phaseOf(first, 2) === 'committed')
    newcomer.boot()
    simulation.run(() => newcomer.served() !== undefined)
    expect(newcomer.state.joinedAt).toBe(2)
    const kept = descriptor(log.slice(0, 1))
    for (const peer of simulation.peers) peer.decide(2, [kept])
    happens(newcomer)
    simulation.run(() => newcomer.disk.meta?.current === 2 && newcomer.isCommittedAt(2))
    restart(newcomer)
    expect([newcomer.state.running, newcomer.state.damage]).toEqual([2, undefined])
  })

  it('of a version that does not change the class makes the peer serve the retired version before it again', () => {
    const simulation = new Simulation({ peers: 1, seed: 1 })
    const peer = simulation.peers[0]!
    const third = classUpgrade(3, { oldClass: 'Counter1', back: 'copy', stableMs: 600_000 })
    const log = createVersionLog(3, version => (version === 1 ? {} : { classes: [version === 2 ? otherClass : third] }))
    peer.boot()
    for (const each of log) simulation.publish(each.descriptor)
    simulation.run(() => phaseOf(peer, 3) === 'trial' && phaseOf(peer, 1) === 'retired')
    peer.decide(2, [])
    happens(peer)
    settle(simulation)
    expect(peer.served()).toEqual([1, 1])
    restart(peer)
    settle(simulation)
    expect(peer.served()).toEqual([1, 1])
  })
})

describe('a peer with a different version history', () => {
  it('is ignored for the first version that differs and all later ones (§6)', () => {
    const [, peer, { ours, theirs }] = peerIn('waiting')
    const say = (log: VersionLog, seq: number, over: Partial<Announcement> = {}): void => {
      const chainId = (version: number): string => chainIdPrefixOf(log, version)!
      const announcement: Announcement = {
        ...peer.announced!,
        peer: `12D3KooW${'x'.repeat(36)}`,
        epoch: 1,
        seq,
        floor: 1,
        running: { version: 1, chainId: chainId(1) },
        versions: [{ version: 2, chainId: chainId(2), phase: 'trial' }],
        ...over
      }
      peer.input({ fact: 'announcement', announcement, ageMs: 0, admission: certifiedAdmission })
    }
    const now = { wallMs: peer.simulation.wallMs(), monoMs: peer.simulation.nowMs }
    const counts = (version: number): boolean =>
      listMatchingPeers(peer.state, now, 'all', version, () => true).length === 1
    say(ours, 1)
    expect([1, 2, 3].map(counts)).toEqual([true, true, true])
    say(theirs, 2)
    expect([1, 2, 3].map(counts)).toEqual([true, false, false])
    // This announcement mentions only version 3, with a different history hash. The receiver knows that version 2 is forked, so it infers
    // that the sender's version 2 differs too.
    const third = appendVersion(theirs, descriptor(theirs))
    peer.learn(descriptor(ours), 0)
    peer.simulation.run(() => peer.state.log.length === 3)
    peer.trust({ fact: 'forked', version: 2 })
    say(third, 3, { running: { version: 3, chainId: chainIdPrefixOf(third, 3)! }, versions: [] })
    expect([1, 2, 3].map(counts)).toEqual([true, false, false])
  })
})

describe('halts, forks and decisions in any order', () => {
  const words: ReadonlyArray<(peer: SimulatedPeer, histories: ReturnType<typeof twoHistories>) => void> = [
    peer => peer.trust({ fact: 'forked', version: 2 }),
    (peer, histories) => peer.decide(2, [second(histories, 'ours')]),
    (peer, histories) => peer.decide(2, [second(histories, 'theirs')]),
    peer => peer.decide(2, []),
    peer => peer.trust({ fact: 'halt', version: 2, unload: false, reason: 'it is slow' }),
    peer => peer.trust({ fact: 'halt', version: 2, unload: true, reason: 'it is wrong' }),
    peer => peer.trust({ fact: 'resume', version: 2, order: `order ${peer.simulation.nowMs}` })
  ]

  it('never let a stopped version start, survive restarts, and end in the state that the last order requires', async () => {
    const event = fc.record({
      atMs: fc.integer({ min: 0, max: 2500 }),
      word: fc.integer({ min: 0, max: words.length - 1 })
    })
    // With these kills, the peer learns of each decision while it is down.
    const thereAndBack = [
      { atMs: 1447, word: 2 },
      { atMs: 2412, word: 1 }
    ]
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 1_000_000 }),
        fc.array(event, { minLength: 1, maxLength: 6 }),
        fc.integer({ min: 0, max: 40 }),
        fc.constantFrom(copies, twinUpgrade, oneWay),
        (seed, events, oneIn, shape) => {
          const simulation = new Simulation({ peers: 1, seed })
          const peer = simulation.peers[0]!
          const histories = twoHistories(shape)
          let deaths = 0
          peer.killAt = (when, effect) => {
            if (when === 'before' && effect.effect === 'switchHost') {
              const { purpose, version } = effect
              // A peer must not begin to load or upgrade to a version that is halted or forked (P1).
              if ((purpose === 'upgrade' || purpose === 'introduce') && version !== undefined)
                expect([purpose, findHaltOrFork(peer.state, version)?.phase]).toEqual([
                  purpose,
                  stays(peer, version, purpose)
                ])
            }
            if (oneIn < 2 || deaths >= 10 || simulation.random(oneIn) !== 0) return false
            deaths++
            simulation.rebootLater(peer, simulation.random(300))
            return true
          }
          peer.boot()
          for (const each of histories.ours) simulation.publish(each.descriptor)
          const say = (word: number, delayMs: number): void =>
            simulation.always(peer, delayMs, () => {
              // The peer must know version 1 before it can receive a decision about version 2.
              if (peer.disk.trusted.length === 0) say(word, 50)
              else words[word]!(peer, histories)
            })
          for (const { atMs, word } of events) say(word, atMs)
          settle(simulation, 60_000)
          const last = (facts: ReadonlyArray<CoreEvent['fact']>): CoreEvent | undefined =>
            (peer.disk.words.get(2) ?? []).findLast(each => facts.includes(each.fact))
          const fork = last(['forked', 'decided'])
          const halted = last(['halt', 'resume'])?.fact === 'halt'
          const kept = fork?.fact === 'decided' ? fork.keep : histories.ours[1]!.descriptorHash
          const own = peer.state.log[1]?.descriptorHash
          const where = `${peer.describe()} diverged ${findDivergedVersion(peer.state)}`
          expect(peer.state.damage, where).toBeUndefined()
          expect(peer.state.host.status, where).toBe('up')
          if (findDivergedVersion(peer.state) !== undefined) {
            expect(peer.state.running, where).toBe(2)
            if (fork?.fact === 'decided') expect(own, where).not.toBe(kept)
            expect(peer.served(), where).not.toContain(2)
            return
          }
          if (kept === 'none') expect(peer.state.running, where).toBe(1)
          else if (peer.state.running === 2 && fork?.fact !== 'forked') expect(own, where).toBe(kept)
          const trialIsOver = phaseOf(peer, 2) === 'rolledBack' && shape !== oneWay
          if (fork?.fact !== 'forked' && !halted && kept !== 'none' && !trialIsOver)
            expect([peer.state.running, phaseOf(peer, 2)], where).toEqual([2, 'committed'])
          if (phaseOf(peer, 2) === 'trial') expect(halted || fork?.fact === 'forked', where).toBe(true)
        }
      ),
      { numRuns: propertyRuns(150), examples: [[17, thereAndBack, 22, copies]] }
    )
  })

  /**
   * Returns `halted` if the peer may load the version despite a halt, and undefined otherwise. That is allowed only if the peer already
   * serves the version and the halt has no `unload`.
   */
  function stays(peer: SimulatedPeer, version: number, purpose: string): string | undefined {
    const phase = phaseOf(peer, version)
    const isKept = purpose === 'introduce' && (phase === 'introduced' || phase === 'waiting')
    return isKept && peer.state.halted.has(version) ? 'halted' : undefined
  }
})
