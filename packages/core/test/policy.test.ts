import { describe, expect, it } from 'vitest'
import {
  fullTextOf,
  type ClassUpgrade,
  type LocalPolicy,
  type PolicyField,
  type PolicyOverrides
} from '@instar/formats'
import { buildRoutingTable, effectivePolicy, listLocalProblems } from '../src/index.js'
import { classUpgrade, createVersionLog, repairDescriptor } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const minuteMs = 60_000
/** The simulation begins on a Thursday at 00:00. So the window `now` is already open, and `later` opens after half an hour. */
const later = [{ days: ['thu'], from: '00:30', to: '00:40', zone: 'UTC' }] satisfies LocalPolicy['windows']
const now = [{ days: ['thu'], from: '00:00', to: '00:10', zone: 'UTC' }] satisfies LocalPolicy['windows']

interface Given {
  readonly policy?: Partial<LocalPolicy>
  readonly compact?: boolean
  readonly deadline?: string
  readonly over?: Partial<ClassUpgrade>
}

function onePeer({ policy = {}, compact = false, deadline = '2100-01-01T00:00:00.000Z', over = {} }: Given = {}): [
  Simulation,
  SimulatedPeer
] {
  const simulation = new Simulation({ peers: 1, seed: 1, policy, compact, asksOperators: true })
  const peer = simulation.peers[0]!
  peer.boot()
  const schedule: ClassUpgrade['schedule'] = { strategy: { type: 'manual' }, deadline, deadlineSpreadMs: 0 }
  for (const { descriptor } of createVersionLog(2, version => ({
    classes: [classUpgrade(version, { schedule, ...over })]
  })))
    simulation.publish(descriptor)
  simulation.run(() => phaseOf(peer, 2) === 'waiting' || peer.state.running === 2)
  return [simulation, peer]
}

const passed = '2000-01-01T00:00:00.000Z'

function wait(simulation: Simulation, forMs: number): void {
  const until = simulation.nowMs + forMs
  simulation.run(() => simulation.nowMs >= until, 2 * forMs)
}

function say(peer: SimulatedPeer, set: PolicyOverrides, unset: readonly PolicyField[] = []): void {
  peer.input({ fact: 'policy', set, unset })
}

/** Restarts the peer twice: the first start may compact the journal, and the second start must be able to read the compacted journal. */
function restart(peer: SimulatedPeer): void {
  for (let times = 0; times < 2; times++) {
    peer.kill()
    peer.boot()
  }
}

function reasonAt(peer: SimulatedPeer): string {
  const wait = peer.waitOf(2)
  return wait === undefined ? 'open' : `${wait.gate}: ${fullTextOf(wait.reason)}`
}

function listOverdue(peer: SimulatedPeer) {
  return listLocalProblems(peer.state, peer.now)
    .filter(({ code }) => code === 'overdue')
    .map(({ version, at = '', cause }) => ({ version, sinceMs: Date.parse(at), reason: fullTextOf(cause) }))
}

describe('a restriction by the operator', () => {
  it.each([
    ['a hold', { hold: true }, /operator has put it on hold/],
    ['a highest version', { highestVersion: 1 }, /allows no version above 1/],
    ['a closed window', { windows: later }, /no maintenance window .* next opens at \d{4}-\d\d-\d\dT00:30:00/]
  ])('%s stops an upgrade even after its deadline, and the peer announces why', (_, policy, reason) => {
    for (const deadline of [passed, undefined]) {
      const [simulation, peer] = onePeer({ policy, ...(deadline && { deadline }) })
      wait(simulation, 10 * minuteMs)
      expect(phaseOf(peer, 2)).toBe('waiting')
      expect(reasonAt(peer)).toMatch(reason)
      expect(peer.announced?.versions.find(each => each.version === 2)?.reason).toMatch(reason)
      expect(listOverdue(peer)).toEqual(
        deadline === undefined
          ? []
          : [
              {
                version: 2,
                sinceMs: expect.closeTo(Date.parse(passed), -4) as number,
                reason: expect.stringMatching(reason) as string
              }
            ]
      )
    }
  })

  it('ends when a maintenance window opens, and the peer then upgrades', () => {
    const [simulation, peer] = onePeer({ policy: { windows: later, approve: true }, deadline: passed })
    simulation.run(() => peer.state.running === 2, 60 * minuteMs)
    expect(simulation.nowMs).toBeGreaterThanOrEqual(30 * minuteMs)
    expect(simulation.nowMs).toBeLessThan(31 * minuteMs)
  })

  it.each([
    ['a window', { windows: later }, 2],
    ['a hold', { hold: true }, 1],
    ['a highest version', { highestVersion: 1 }, 1]
  ])(
    'is overridden by `go now` if it is a window, but not if it is a hold or a maximum version: %s',
    (_, policy, runs) => {
      const [simulation, peer] = onePeer({ policy })
      peer.input({ fact: 'operator', word: 'goNow', version: 2 })
      wait(simulation, 10 * minuteMs)
      expect(peer.state.running).toBe(runs)
    }
  )

  it('does not interrupt an upgrade when its window closes, and rolling back needs no window', () => {
    const [simulation, peer] = onePeer({ policy: { windows: now }, over: { back: 'copy', stableMs: 3_600_000 } })
    peer.input({ fact: 'operator', word: 'approve', version: 2 })
    simulation.run(() => phaseOf(peer, 2) === 'draining')
    say(peer, { windows: later })
    simulation.run(() => phaseOf(peer, 2) === 'trial')
    peer.trust({ fact: 'halt', version: 2, unload: false, reason: 'it loses orders' })
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack', minuteMs)
  })
})

describe('keep-out', () => {
  it.each([
    ['a hold', { hold: true }],
    ['a highest version', { highestVersion: 1 }]
  ])('keeps the code of a version unloaded while %s stops that version', (_, policy) => {
    const simulation = new Simulation({ peers: 1, seed: 1, policy: { ...policy, keepOut: true, approve: true } })
    const peer = simulation.peers[0]!
    const loaded: string[] = []
    peer.killAt = (when, effect) => {
      if (when === 'before' && effect.effect === 'rehearse') loaded.push(`rehearses ${effect.version}`)
      if (when === 'before' && effect.effect === 'switchHost')
        loaded.push(...effect.plan.future.map(each => `serves ${each.revision}`))
      return false
    }
    peer.boot()
    for (const { descriptor } of createVersionLog(2, version => ({ classes: [classUpgrade(version)] })))
      simulation.publish(descriptor)
    simulation.run(() => phaseOf(peer, 2) === 'halted')
    wait(simulation, 10 * minuteMs)
    expect(loaded).toEqual([])
    expect(buildRoutingTable(peer.state).entries[1]).toMatchObject({
      state: 'notYet',
      cause: expect.stringContaining('keep') as string
    })
    say(peer, { keepOut: false })
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    expect(loaded).toEqual(['rehearses 2', 'serves 2'])
    say(peer, { keepOut: true })
    simulation.run(() => phaseOf(peer, 2) === 'halted' && peer.state.host.plan?.future.length === 0)
  })

  it('is part of the hold `unload`: no newer code runs, even after a restart, a repair or a plain hold', () => {
    const [simulation, peer] = onePeer()
    const ran: string[] = []
    peer.killAt = (_, effect) => {
      const loads = effect.effect === 'switchHost' && (effect.plan.future.length > 0 || effect.plan.object.version > 1)
      if (loads || ['rehearse', 'rehearseState', 'evaluateSchedule'].includes(effect.effect)) ran.push(effect.effect)
      return false
    }
    say(peer, { hold: 'unload', goNow: true, approve: true })
    simulation.run(() => peer.state.host.plan?.future.length === 0)
    peer.input({ fact: 'operator', word: 'hold' })
    simulation.publish(repairDescriptor(peer.state.log, 1))
    wait(simulation, minuteMs)
    peer.kill()
    peer.boot()
    wait(simulation, 10 * minuteMs)
    expect([phaseOf(peer, 3), ran]).toEqual(['halted', []])
    peer.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => peer.state.running === 3)
    expect(ran).toContain('rehearse')
  })

  it('does not delay other peers', () => {
    const simulation = new Simulation({ peers: 3, seed: 1 })
    for (const peer of simulation.peers) peer.boot()
    say(simulation.peers[0]!, { hold: true, keepOut: true })
    for (const { descriptor } of createVersionLog(2, version => ({ classes: [classUpgrade(version)] })))
      simulation.publish(descriptor)
    simulation.run(() => simulation.peers.slice(1).every(peer => peer.isCommittedAt(2)))
    expect(simulation.peers[0]!.state.running).toBe(1)
  })
})

describe('the schedule `manual`', () => {
  it('never lets a peer upgrade without an approval, even after the deadline, and reports it as overdue (R16)', () => {
    const [simulation, peer] = onePeer({ deadline: passed })
    wait(simulation, 10 * minuteMs)
    expect(phaseOf(peer, 2)).toBe('waiting')
    expect(listOverdue(peer)).toMatchObject([
      { version: 2, reason: expect.stringMatching(/^it is not approved/) as string }
    ])
    peer.input({ fact: 'operator', word: 'approve', version: 2 })
    simulation.run(() => peer.state.running === 2)
  })
})

describe('a schedule', () => {
  it('is evaluated again in time although the clock was set back a day', () => {
    const [simulation, peer] = onePeer()
    simulation.run(() => peer.state.versions.get(2)?.schedule !== undefined)
    const asked = peer.state.versions.get(2)!.schedule!
    simulation.wallJumpMs = -86_400_000
    wait(simulation, 3_700_000)
    const again = peer.state.versions.get(2)!.schedule!
    expect(again.lookAgainAtMs).toBeLessThan(asked.lookAgainAtMs)
    expect(again.lookAgainMonoMs).toBeGreaterThan(asked.lookAgainMonoMs)
  })

  it('is satisfied by the policy `approve`', () => {
    const [simulation, peer] = onePeer({ policy: { approve: true } })
    simulation.run(() => peer.state.running === 2)
    const [unsaid, waiting] = onePeer()
    wait(unsaid, minuteMs)
    expect(reasonAt(waiting)).toMatch(/^schedule: it is not approved/)
  })

  it('is skipped by the policy `goNow`, but only in a maintenance window', () => {
    const [simulation, peer] = onePeer({ policy: { goNow: true, windows: later } })
    wait(simulation, 10 * minuteMs)
    expect(peer.state.running).toBe(1)
    simulation.run(() => peer.state.running === 2, 60 * minuteMs)
  })
})

describe('a policy that is set at run time', () => {
  it.each([false, true])('overrides the configuration until it is unset, across restarts (compacted: %s)', compact => {
    const [simulation, peer] = onePeer({ policy: { highestVersion: 1, approve: true }, compact })
    say(peer, { highestVersion: null, windows: later })
    restart(peer)
    expect(effectivePolicy(peer.state)).toEqual({
      ...peer.config().policy,
      highestVersion: undefined,
      windows: later
    })
    say(peer, { hold: true }, ['windows'])
    restart(peer)
    expect(peer.state.policy).toEqual({ highestVersion: null, hold: true })
    wait(simulation, minuteMs)
    expect(reasonAt(peer)).toMatch('put it on hold')
    say(peer, {}, ['highestVersion'])
    restart(peer)
    peer.input({ fact: 'operator', word: 'resume' })
    restart(peer)
    wait(simulation, minuteMs)
    expect(reasonAt(peer)).toMatch('allows no version above 1')
    say(peer, { highestVersion: 2 })
    restart(peer)
    simulation.run(() => peer.state.running === 2)
  })

  it('can lift a hold that the configuration file sets', () => {
    const [simulation, peer] = onePeer({ policy: { hold: true, approve: true } })
    peer.input({ fact: 'operator', word: 'resume' })
    restart(peer)
    simulation.run(() => peer.state.running === 2)
  })
})
