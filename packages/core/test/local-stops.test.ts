import { describe, expect, it } from 'vitest'
import {
  buildCompactedJournal,
  carryOverOperatorRestrictions,
  findOperatorCommandBlocker,
  findOperatorRestriction,
  findRejoinVersionNeedingApproval,
  type CoreEvent
} from '../src/index.js'
import { classUpgrade, createVersionLog, repairDescriptor } from '../../formats/test/descriptors.js'
import { phaseOf, simulateOnePeer } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const order = (word: 'approve' | 'hold' | 'resume' | 'rollBack', version?: number): CoreEvent =>
  version === undefined ? { fact: 'operator', word } : { fact: 'operator', word, version }
const policy = (set: Extract<CoreEvent, { fact: 'policy' }>['set']): CoreEvent => ({ fact: 'policy', set, unset: [] })

function reach(phase: string, back: 'copy' | 'none' = 'copy', count = 2): SimulatedPeer {
  const [simulation, peer] = simulateOnePeer(count, version => (version === 1 ? {} : { back }), false, true)
  simulation.run(() => phaseOf(peer, 2) === phase)
  return peer
}

/** Lets a time pass that is longer than any deadline of these tests. */
function wait({ simulation }: SimulatedPeer): void {
  simulation.wallJumpMs += 365 * 86_400_000
  let isOver = false
  simulation.always(simulation.peers[0]!, 300_000, () => (isOver = true))
  simulation.run(() => isOver)
}

function restart(peer: SimulatedPeer): void {
  peer.kill()
  peer.boot()
}

describe("an operator's no", () => {
  it.each([
    ['rollBack', 'trial'],
    ['hold', 'preparing'],
    ['hold', 'transforming'],
    ['hold', 'activating']
  ] as const)('outlasts a signed resume, the deadline and compaction (%s in the phase %s)', (word, phase) => {
    const peer = reach(phase)
    peer.input(order(word, 2))
    wait(peer)
    peer.trust({ fact: 'resume', version: 2, order: 'first' })
    for (let i = 0; i < 3; i++) {
      wait(peer)
      expect(peer.state.running).toBe(1)
      restart(peer)
    }
    peer.input(order('resume', 2))
    peer.simulation.run(() => peer.isSettledAt(2))
  })

  it('keeps a trial without a rollback from its commit', () => {
    const peer = reach('trial', 'none')
    peer.input(order('hold', 2))
    restart(peer)
    wait(peer)
    expect(phaseOf(peer, 2)).toBe('trial')
    expect(peer.reasonOf(2)).toContain('`instar resume --local 2`')
    peer.input(order('resume', 2))
    peer.simulation.run(() => peer.isSettledAt(2))
  })

  it('does not block a repair that supersedes the held version', () => {
    const peer = reach('trial')
    peer.input(policy({ keepOut: true }))
    peer.input(order('rollBack', 2))
    wait(peer)
    peer.simulation.publish(repairDescriptor(peer.state.log, 1))
    peer.simulation.run(() => peer.state.log.length === 3)
    expect(findOperatorCommandBlocker(peer.state, 'approve', 3)).toBeUndefined()
    expect(findOperatorCommandBlocker(peer.state, 'approve', 2)).toMatch(/version 3 supersedes it/)
    peer.simulation.run(() => peer.isSettledAt(3))
  })

  it('ends a switch through several versions if it names one of them', () => {
    const simulation = new Simulation({ peers: 3, seed: 1 })
    const late = simulation.peers[2]!
    const log = createVersionLog(4, version => ({
      classes: [classUpgrade(version, version === 1 ? {} : { back: 'copy' })]
    }))
    for (const peer of simulation.peers) peer.boot()
    simulation.publish(log[0]!.descriptor)
    simulation.run(() => simulation.peers.every(peer => peer.isSettledAt(1)))
    late.kill()
    for (const each of log.slice(1)) simulation.publish(each.descriptor)
    simulation.run(() => simulation.peers.slice(0, 2).every(peer => phaseOf(peer, 4) === 'committed'), 7_200_000)
    late.boot()
    simulation.run(() => late.state.walk?.isBegun === true && phaseOf(late, 4) === 'transforming')
    late.input(order('hold', 3))
    wait(late)
    expect(late.state.running).toBe(2)
  })

  it('lets a reset peer join at no later version than it ran, if it holds all versions', () => {
    const simulation = new Simulation({ peers: 2, seed: 1 })
    const [first, second] = simulation.peers as [SimulatedPeer, SimulatedPeer]
    first.boot()
    for (const each of createVersionLog(3)) simulation.publish(each.descriptor)
    simulation.run(() => first.isSettledAt(3))
    second.disk.journal = [
      { type: 'reset', atMs: 0, ran: 2 },
      { type: 'policy', set: { hold: 'unload' } }
    ]
    second.boot()
    wait(second)
    expect(second.state).toMatchObject({ joinedAt: 2, running: 2 })
  })

  it('is stored in the entries that Instar 0.4.0 reads', () => {
    const peer = reach('trial')
    peer.input(order('rollBack', 2))
    const hold = expect.objectContaining({ type: 'operator', word: 'hold', version: 2 }) as unknown
    for (const journal of [peer.disk.journal, buildCompactedJournal(peer.state, peer.now)])
      expect(journal).toContainEqual(hold)
  })

  it('is carried into an older journal, whose own stops and rules stay', () => {
    const update = {
      type: 'update',
      version: 3,
      chainId: 'c',
      approved: true,
      goNow: false,
      passesPause: false
    } as const
    const present = [
      { type: 'operator', word: 'hold', version: 2, chainId: 'b' },
      { type: 'operator', word: 'hold', version: 4, chainId: 'd' },
      { type: 'operator', word: 'resume', version: 4, chainId: 'd' },
      { ...update, phase: 'rolledBack', held: true },
      { type: 'policy', set: { hold: true, goNow: true } }
    ] as const
    const older = [
      { ...update, phase: 'waiting', held: false },
      { type: 'policy', set: { hold: 'unload', approve: true } }
    ] as const
    expect(
      carryOverOperatorRestrictions({ journal: present, policy: { highestVersion: 5 } }, { journal: older, policy: {} })
    ).toEqual([
      present[0],
      { ...older[0], held: true },
      { type: 'policy', set: { hold: 'unload', goNow: true, highestVersion: 5 } }
    ])
  })
})

describe('a command', () => {
  const halt: CoreEvent = { fact: 'halt', version: 2, unload: false, reason: 'bad' }

  it.each([
    ['approve', 3, policy({ highestVersion: 2 }), '`instar peer policy highest-version 3`'],
    ['goNow', 2, order('hold'), '`instar resume --local`'],
    ['approve', 2, order('hold', 2), '`instar resume --local 2`'],
    ['approve', 3, order('hold', 2), 'it waits for version 2'],
    ['approve', 2, halt, '`instar resume 2`'],
    ['approve', 3, { fact: 'forked', version: 2 }, 'two valid descriptors'],
    ['approve', 1, { fact: 'tick' }, 'needs no approval'],
    ['resume', 3, policy({ highestVersion: 2 }), 'allows no version above 2'],
    ['resume', undefined, order('hold', 3), '`instar resume --local 3`'],
    ['resume', 2, halt, 'is halted'],
    ['resume', 1, { fact: 'tick' }, 'nothing to resume'],
    ['hold', 1, { fact: 'tick' }, 'only a trial rolls back'],
    ['rollBack', 2, { fact: 'tick' }, 'not on trial']
  ] as const)('to %s version %s names its obstacle after %j', (word, version, fact, words) => {
    const peer = reach('fetching', 'copy', 3)
    peer.simulation.run(() => peer.state.log.length === 3)
    peer.input(fact)
    expect(findOperatorCommandBlocker(peer.state, word, version)).toContain(words)
  })

  it('can approve a version that only waits for its download, its window or an earlier version', () => {
    const peer = reach('fetching', 'copy', 3)
    peer.input(policy({ windows: [{ days: ['sun'], from: '01:00', to: '02:00', zone: 'UTC' }] }))
    peer.simulation.run(() => peer.state.log.length === 3)
    for (const version of [2, 3]) expect(findOperatorCommandBlocker(peer.state, 'approve', version)).toBeUndefined()
  })

  it('can end one of several stops, and the next one then names its own command', () => {
    const peer = reach('fetching')
    for (const fact of [order('hold'), order('hold', 2), policy({ highestVersion: 1 })]) peer.input(fact)
    expect(findOperatorCommandBlocker(peer.state, 'resume', 2)).toBeUndefined()
    const commands = [order('resume', 2), policy({ highestVersion: 2 }), order('resume')].map(fact => {
      const { command } = findOperatorRestriction(peer.state, 2)!
      peer.input(fact)
      return command
    })
    expect(commands).toEqual([
      'instar resume --local 2',
      'instar peer policy highest-version 2',
      'instar resume --local'
    ])
    peer.simulation.run(() => peer.isSettledAt(2))
  })
})

describe('a peer that asks', () => {
  /** Returns a peer at version 1 that asks, and knows `count` versions. It records the effects that run code. */
  function asking(count: number) {
    const [simulation, peer] = simulateOnePeer(1, undefined, false, true)
    simulation.run(() => peer.state.host.status === 'up')
    peer.input(policy({ ask: true, approve: true, goNow: true }))
    const ran: string[] = []
    peer.killAt = (_, effect) => {
      const loads = effect.effect === 'switchHost' && effect.plan.future.length > 0
      if (loads || ['rehearse', 'rehearseState', 'evaluateSchedule'].includes(effect.effect)) ran.push(effect.effect)
      return false
    }
    for (const { descriptor } of createVersionLog(count).slice(1)) simulation.publish(descriptor)
    wait(peer)
    return { peer, ran }
  }

  it('only downloads, despite the deadline, other rules, a signed resume and a restart', () => {
    const { peer, ran } = asking(2)
    peer.trust({ fact: 'resume', version: 2, order: 'first' })
    restart(peer)
    wait(peer)
    expect([peer.state.running, ran]).toEqual([1, []])
    expect(peer.disk.bundles).toContain(classUpgrade(2).bundle)
    expect(peer.announced?.versions).toMatchObject([{ version: 2, code: 'approval', isBlocked: true }])
  })

  it('installs only the approved version, and keeps the approval across a restart', () => {
    const { peer } = asking(3)
    expect(findOperatorCommandBlocker(peer.state, 'approve', 3)).toContain('instar peer approve 2')
    expect(findOperatorCommandBlocker(peer.state, 'approve', 2)).toBeUndefined()
    peer.input(order('approve', 2))
    // The answer must not allow a long pause that only the rehearsal will show.
    expect(peer.state.versions.get(2)?.approval.has('approve')).toBe(false)
    for (const _ of [1, 2]) restart(peer)
    wait(peer)
    expect([phaseOf(peer, 2), phaseOf(peer, 3)]).toEqual(['committed', 'halted'])
  })

  it('still keeps code out during a hold that would load it', () => {
    const { peer, ran } = asking(2)
    peer.input(policy({ hold: true }))
    wait(peer)
    expect(ran).toEqual([])
  })

  it('rolls a trial back unasked, and asks before it tries that version again', () => {
    const peer = reach('trial')
    peer.input(policy({ ask: true }))
    peer.trust({ fact: 'halt', version: 2, unload: false, reason: 'it is bad' })
    wait(peer)
    expect(peer.state.running).toBe(1)
    peer.trust({ fact: 'resume', version: 2, order: 'first' })
    wait(peer)
    expect([peer.state.running, findOperatorRestriction(peer.state, 2)?.scope]).toEqual([1, 'unapproved'])
  })

  it('keeps asking after a restore, and joins again after a reset only with an approval', () => {
    const { peer } = asking(1)
    const carried = carryOverOperatorRestrictions(
      { journal: peer.disk.journal, policy: {} },
      { journal: [], policy: {} }
    )
    peer.kill()
    Object.assign(peer.disk, { meta: undefined, journal: [{ type: 'reset', atMs: 0, ran: 1 }, ...carried] })
    peer.boot()
    expect(findRejoinVersionNeedingApproval(peer.state, { wallMs: 0, monoMs: 0 })).toBe(1)
    peer.input(order('approve', 1))
    expect(findRejoinVersionNeedingApproval(peer.state, { wallMs: 0, monoMs: 0 })).toBeUndefined()
  })
})
