import { describe, expect, it } from 'vitest'
import type { ClassUpgrade } from '../src/index.js'
import { classUpgrade, twinUpgrade, versions } from './descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

// Unknown callers can make a version fail at the peers that they call. These tests check what that causes at other peers (decision 103).

const cause = 'an entry took too long'
type Attack = (victim: SimulatedPeer) => void

function wait(simulation: Simulation): void {
  const untilMs = simulation.nowMs + 120_000
  simulation.run(() => simulation.nowMs >= untilMs, 600_000)
}

/** Attacks two of three peers and restarts them. Then lets the third peer upgrade, and returns it. */
function afterAttack(attack: Attack, upgrade: (version: number) => ClassUpgrade, compact = false): SimulatedPeer {
  const simulation = new Simulation({ peers: 3, seed: 1, compact })
  const [other, ...victims] = simulation.peers as [SimulatedPeer, ...SimulatedPeer[]]
  for (const peer of simulation.peers) peer.boot()
  other.input({ fact: 'operator', word: 'hold' })
  for (const { descriptor } of versions(2, version => ({ classes: [upgrade(version)] }))) simulation.publish(descriptor)
  simulation.run(() => {
    for (const victim of victims) attack(victim)
    return victims.every(victim => /failed|wentBack/i.test(phaseOf(victim, 2) ?? ''))
  })
  wait(simulation)
  for (const victim of victims) {
    victim.kill()
    victim.boot()
  }
  wait(simulation)
  other.input({ fact: 'operator', word: 'resume' })
  wait(simulation)
  return other
}

function reportCalls(peer: SimulatedPeer, failingCallers: readonly string[]): void {
  if (phaseOf(peer, 2) !== 'trial') return
  const before = { calls: 90, errors: 0, callers: 3, shares: 0, failing: [] }
  const failing = failingCallers.map(caller => ({ caller, calls: 30, errors: 30 }))
  const figures = { ...before, errors: 30 * failing.length, shares: failing.length, failing }
  peer.input({ fact: 'health', version: 2, round: 0, figures, answered: 90 - figures.errors, before })
}

describe('entries that two peers cannot convert do not stop a third peer', () => {
  it.each([false, true])('if the rehearsal fails (compacted journal: %s)', compact => {
    const attack: Attack = victim => {
      const id = victim.state.versions.get(2)?.rehearsal.effect
      if (id !== undefined)
        victim.input({ fact: 'done', id, outcome: { of: 'rehearseState', ok: false, cause, transient: false } })
    }
    expect(phaseOf(afterAttack(attack, classUpgrade, compact), 2)).toBe('committed')
  })

  it('if the build of a twin fails while its host is starting', () => {
    const attack: Attack = victim => {
      const { switching } = victim.state.host
      if (switching?.plan.future.length === 1)
        victim.input({ fact: 'simulationFailed', plan: switching.plan.plan, revision: 2, cause })
    }
    expect(phaseOf(afterAttack(attack, twinUpgrade), 2)).toBe('committed')
  })

  it('if the transform fails after its rehearsal', () => {
    const attack: Attack = victim => {
      const { switching } = victim.state.host
      if (switching?.purpose === 'upgrade')
        victim.done(switching.effect, {
          of: 'switchHost',
          ok: false,
          cause,
          stage: 'transforming',
          restored: true,
          stateVersion: 1
        })
    }
    expect(phaseOf(afterAttack(attack, classUpgrade), 2)).toBe('committed')
  })

  it.each(['simulationFailed', 'hostExited'] as const)('if the build of a twin ends with %s', fact => {
    const attack: Attack = victim => {
      const { building, plan } = victim.state.host
      if (building.size === 0 || phaseOf(victim, 2) !== 'introducing') return
      const failure = { plan: plan!.plan, cause }
      victim.input(fact === 'hostExited' ? { fact, ...failure } : { fact, ...failure, revision: 2 })
    }
    expect(phaseOf(afterAttack(attack, twinUpgrade), 2)).toBe('committed')
  })
})

describe('after callers have made two peers go back, a third peer', () => {
  const strangers: Attack = victim => reportCalls(victim, ['a', 'b'])

  it('tries the version, and commits it only when its own callers have used it', () => {
    const other = afterAttack(strangers, twinUpgrade)
    expect(phaseOf(other, 2)).toBe('trial')
    reportCalls(other, [])
    expect(phaseOf(other, 2)).toBe('committed')
  })

  it('goes back too if the version fails for its own callers', () => {
    const other = afterAttack(strangers, twinUpgrade)
    reportCalls(other, ['c', 'd'])
    expect(phaseOf(other, 2)).toBe('goingBack')
  })

  it('does not try the version if the callers have certificates', () => {
    const vouched: Attack = victim =>
      reportCalls(
        victim,
        [...victim.state.roster.values()].map(each => each.announcement.peer)
      )
    expect(phaseOf(afterAttack(vouched, twinUpgrade), 2)).toBe('waiting')
  })

  it('does not try the version if going back would lose writes', () => {
    const byCopy = (version: number) => classUpgrade(version, { back: version === 1 ? 'none' : 'copy' })
    expect(phaseOf(afterAttack(strangers, byCopy), 2)).toBe('waiting')
  })
})
