import { describe, expect, it } from 'vitest'
import { type ClassUpgrade, createFailureReason } from '@instar/formats'
import { buildTrialReport, listLocalProblems } from '../src/index.js'
import { repairDescriptor } from '../../formats/test/descriptors.js'
import { phaseOf, simulateOnePeer } from './one-peer.js'
import type { SimulatedPeer } from './simulation.js'

const minute = 60_000
const fullDisk = { cause: createFailureReason('diskFull', 'The disk that holds /srv/peer is full.') }

/** Returns a peer whose version 2 has just entered a phase. Its probation and its trial each last ten minutes. */
function inPhase(phase: 'probation' | 'trial', over: Partial<ClassUpgrade> = {}): SimulatedPeer {
  const upgrade = { back: 'copy', stableMs: 10 * minute, probationMs: 10 * minute, ...over } as const
  const [simulation, peer] = simulateOnePeer(2, version => (version === 2 ? upgrade : {}))
  simulation.run(() => phaseOf(peer, 2) === phase, 20 * minute)
  return peer
}

function pass(peer: SimulatedPeer, minutes: number): void {
  let isOver = false
  peer.simulation.always(peer, minutes * minute, () => (isOver = true))
  peer.simulation.run(() => isOver, (minutes + 1) * minute)
}

const announced = (peer: SimulatedPeer) => peer.announced?.versions.find(each => each.version === 2)

const outages: Record<string, (peer: SimulatedPeer) => void> = {
  'the disk is full': peer => {
    peer.input({ fact: 'outage', outage: fullDisk })
    pass(peer, 30)
    peer.input({ fact: 'outage', outage: undefined })
  },
  'a backup holds the calls': peer => {
    peer.input({ fact: 'outage', outage: { cause: { code: 'machine', words: 'calls wait' }, isPlanned: true } })
    pass(peer, 30)
    expect(announced(peer)?.needs).toBeUndefined()
    peer.input({ fact: 'outage', outage: undefined })
  },
  'the machine is suspended': peer => {
    peer.simulation.nowMs += 30 * minute
    peer.input({ fact: 'suspended', ms: 30 * minute })
  }
}

describe.each(['probation', 'trial'] as const)('the time of a %s', phase => {
  it.each(Object.keys(outages))('stands still while %s, and continues afterwards', name => {
    const peer = inPhase(phase)
    pass(peer, 6)
    peer.input({ fact: 'tick' })
    outages[name]!(peer)
    pass(peer, 3.9)
    expect(phaseOf(peer, 2)).toBe(phase)
    pass(peer, 0.2)
    expect(phaseOf(peer, 2)).toBe(phase === 'trial' ? 'committed' : 'trial')
  })

  it('stands still while the host cannot start again', () => {
    const peer = inPhase(phase)
    const noRoom = { cause: 'no room', stage: 'spawned', restored: false, transient: true } as const
    Object.assign(peer.simulation.options, { faults: { switch: () => noRoom } })
    const cause = createFailureReason('hostEnded', 'it was ended by SIGKILL')
    peer.input({ fact: 'hostExited', plan: peer.state.host.plan!.plan, cause })
    pass(peer, 11)
    expect(announced(peer)?.reason).toContain(`its ${phase} waits until the peer can serve: the host process is down`)
    Object.assign(peer.simulation.options, { faults: {} })
    pass(peer, 9)
    expect(phaseOf(peer, 2)).toBe(phase)
  })

  it('names an outage at once, and asks for a person after a minute', () => {
    const peer = inPhase(phase)
    peer.input({ fact: 'outage', outage: fullDisk })
    const reason = `its ${phase} waits until the peer can serve: the disk is full`
    expect([announced(peer)?.reason, announced(peer)?.needs]).toEqual([reason, undefined])
    pass(peer, 2)
    expect(announced(peer)).toMatchObject({ reason, needs: 'outage' })
    expect(announced(peer)).not.toHaveProperty('isBlocked')
    expect(listLocalProblems(peer.state, peer.now)).toMatchObject([{ code: 'outage', endsByItself: false }])
  })
})

describe('during an outage, a trial', () => {
  it('neither times out nor stops waiting for calls', () => {
    const health = { idleCommitMs: 20 * minute, timeoutMs: 25 * minute }
    const peer = inPhase('trial', { health })
    peer.input({ fact: 'outage', outage: fullDisk })
    pass(peer, 60)
    const left = { stableLeftMs: 10 * minute, idleLeftMs: 20 * minute, timeoutLeftMs: 25 * minute }
    expect(buildTrialReport(peer.state, 2, peer.now)).toMatchObject(left)
    peer.input({ fact: 'outage', outage: undefined })
    pass(peer, 19)
    expect(phaseOf(peer, 2)).toBe('trial')
    pass(peer, 2)
    expect(phaseOf(peer, 2)).toBe('committed')
  })

  it('sets no timer for its end', () => {
    const peer = inPhase('trial', { stableMs: 5 })
    peer.input({ fact: 'outage', outage: fullDisk })
    expect(peer.state.idleUntilMonoMs - peer.now.monoMs).toBeGreaterThan(1000)
  })

  it('rolls back at a halt', () => {
    const peer = inPhase('trial')
    peer.input({ fact: 'outage', outage: fullDisk })
    peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
    pass(peer, 0.1)
    expect(peer.state.running).toBe(1)
  })

  it('is replaced by a repair, whose probation does not wait', () => {
    const peer = inPhase('trial')
    peer.input({ fact: 'outage', outage: fullDisk })
    peer.simulation.publish(repairDescriptor(peer.state.log, 1, () => ({ probationMs: 40_000 })))
    pass(peer, 0.5)
    expect(phaseOf(peer, 3)).toBe('probation')
    pass(peer, 1)
    expect([peer.state.running, phaseOf(peer, 3)]).toEqual([3, 'trial'])
  })
})

describe('a crash during a switch', () => {
  const cause = createFailureReason('hostEnded', 'it was ended by SIGSEGV')
  const crash = (peer: SimulatedPeer, more = {}) =>
    peer.input({ fact: 'hostExited', plan: peer.state.host.plan!.plan, cause, crash: true, suspect: 2, ...more })
  const crashesOf = (peer: SimulatedPeer) => peer.state.versions.get(2)?.trial?.crashes

  it('counts once for each switch, so that the second one fails the trial', () => {
    const peer = inPhase('trial')
    peer.input({ fact: 'configChanged' })
    crash(peer)
    crash(peer)
    pass(peer, 1)
    expect([crashesOf(peer), peer.state.host.status]).toEqual([1, 'up'])
    peer.input({ fact: 'configChanged' })
    crash(peer)
    pass(peer, 1)
    expect(phaseOf(peer, 2)).toBe('rolledBack')
  })

  it('counts without a restart if the switch has already replaced the process', () => {
    const peer = inPhase('trial')
    crash(peer, { isReplaced: true })
    expect([crashesOf(peer), peer.state.host.status, peer.state.host.switching]).toEqual([1, 'up', undefined])
  })

  it('counts against a version on probation', () => {
    const peer = inPhase('probation')
    peer.input({ fact: 'configChanged' })
    crash(peer)
    expect(peer.state.versions.get(2)?.probation.crashes).toBe(1)
  })

  it("counts once in the trial, if it is the simulation object's during its own upgrade", () => {
    const peer = inPhase('probation', { probationMs: 100 })
    peer.simulation.run(() => peer.state.host.switching?.purpose === 'upgrade')
    const by = { caller: 'someone', method: 'add', revision: 2 }
    for (let report = 0; report < 2; report++)
      peer.input({ fact: 'simulationFailed', plan: peer.state.host.plan!.plan, revision: 2, cause, by })
    peer.simulation.run(() => phaseOf(peer, 2) === 'trial')
    expect(crashesOf(peer)).toBe(1)
  })

  it('does not count against the running version if the conversion may be its cause', () => {
    const peer = inPhase('probation', { probationMs: 100 })
    peer.simulation.run(() => peer.state.host.switching?.purpose === 'upgrade')
    crash(peer, { suspect: undefined })
    peer.simulation.run(() => phaseOf(peer, 2) === 'trial')
    expect(peer.state.versions.get(2)?.trial).toMatchObject({ crashes: 0, crashesBefore: 0 })
  })
})
