import { describe, expect, it } from 'vitest'
import { createFailureReason, type ClassUpgrade } from '@instar/formats'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const missed = { of: 'probe', ok: false, code: 'Failed', cause: createFailureReason('probe', 'no answer') } as const
const unstarted = { cause: 'it exits', stage: 'opened', restored: false, programFailed: true } as const

function release(version: number): ClassUpgrade {
  const files = { any: classUpgrade(version).bundle }
  const program = { files, run: ['./serve'], ready: '/', config: [], volumes: { db: { kind: 'postgresql' as const } } }
  return classUpgrade(version, {
    state: 'directory',
    transform: 'none',
    program,
    back: version === 1 ? 'none' : 'copy',
    stableMs: 600_000
  })
}

/** Returns a peer that has version 2 on trial. While its database is down, the program misses its probes, and does not start. */
function onTrial() {
  const world = { isDown: (_: SimulatedPeer): boolean => false, isBad: false, isReadyAnyway: false, checks: 0 }
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    config: () => ({ programs: { platform: 'linux-x64' } }),
    probe: (peer, { version }) =>
      (world.isDown(peer) && !world.isReadyAnyway) || (world.isBad && version === 2) ? missed : undefined,
    faults: {
      database: peer => ++world.checks > 0 && world.isDown(peer),
      switch: (plan, _, peer) => (world.isDown(peer) && plan.rollBack === undefined ? unstarted : undefined)
    }
  })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const entry of createVersionLog(2, version => ({ classes: [release(version)] })))
    simulation.publish(entry.descriptor)
  const phase = () => peer.state.versions.get(2)?.phase
  simulation.run(() => phase() === 'trial')
  const pass = (seconds: number): void => {
    const untilMs = simulation.wallMs() + seconds * 1000
    simulation.run(() => simulation.wallMs() >= untilMs, 2_000_000)
  }
  const crash = (): void =>
    peer.input({
      fact: 'hostExited',
      plan: peer.state.host.plan!.plan,
      cause: createFailureReason('hostEnded', 'exit'),
      crash: true
    })
  const restart = (): void => {
    peer.kill()
    peer.boot()
  }
  const announced = () => peer.announced?.versions.find(each => each.version === 2)
  return { world, peer, phase, pass, crash, restart, announced }
}

describe('a trial whose database is down', () => {
  it.each(['misses its probes', 'does not start again'])('waits if the program %s, and then begins afresh', how => {
    const { world, peer, phase, pass, crash, announced } = onTrial()
    pass(500)
    world.isDown = () => true
    if (how === 'does not start again') crash()
    pass(25)
    expect([phase(), peer.state.host.status]).toEqual(['trial', 'down'])
    expect(announced()?.reason).toContain('it waits for its database db')
    expect([announced()?.hasFailed, announced()?.needs]).toEqual([undefined, undefined])
    world.isDown = () => false
    pass(500)
    expect([phase(), peer.state.host.status]).toEqual(['trial', 'up'])
    pass(120)
    expect(phase()).toBe('committed')
  })

  it('waits if the program stays ready without it, and then continues', () => {
    const { world, peer, phase, pass, announced } = onTrial()
    pass(300)
    Object.assign(world, { isDown: () => true, isReadyAnyway: true })
    pass(700)
    expect([phase(), peer.state.host.status, announced()?.needs]).toEqual(['trial', 'up', 'outage'])
    expect(announced()?.reason).toBe('its trial waits until the peer can serve: its database db does not answer')
    world.isDown = () => false
    pass(250)
    expect(phase()).toBe('trial')
    pass(60)
    expect(phase()).toBe('committed')
  })

  it('says after a minute that it needs a person, and keeps waiting after a restart', () => {
    const { world, phase, pass, restart, announced } = onTrial()
    world.isDown = () => true
    pass(100)
    expect(announced()?.needs).toBe('database')
    restart()
    pass(300)
    expect([phase(), announced()?.needs]).toEqual(['trial', 'database'])
    world.isDown = () => false
    pass(700)
    expect(phase()).toBe('committed')
  })

  it('fails at a second outage, also after a restart', () => {
    const { world, phase, pass, restart } = onTrial()
    for (const isDown of [true, false]) {
      world.isDown = () => isDown
      pass(25)
    }
    restart()
    pass(10)
    world.isDown = () => true
    pass(25)
    expect(phase()).toBe('rolledBack')
  })

  it('fails if the database answers once the program has stopped', () => {
    const { world, phase, pass } = onTrial()
    world.isDown = ({ state }) => state.host.status === 'up' && state.versions.get(2)?.phase === 'trial'
    pass(25)
    expect(phase()).toBe('rolledBack')
  })

  it.each([
    ['rollBack', 'rolledBack'],
    ['approve', 'committed']
  ] as const)("obeys the operator's %s while it waits", (word, expected) => {
    const { world, peer, phase, pass } = onTrial()
    world.isDown = () => true
    pass(25)
    // The program now starts without its database.
    Object.assign(peer.simulation.options.faults!, { switch: undefined })
    peer.input({ fact: 'operator', word, version: 2 })
    pass(700)
    expect(phase()).toBe(expected)
  })
})

it('a trial checks a database that answers only 20 times', () => {
  const { world, peer, phase } = onTrial()
  peer.simulation.run(() => phase() === 'committed', 700_000)
  expect(world.checks).toBe(20)
})

it('a bad release whose database answers rolls back, and the peer does not stop it first', () => {
  const { world, peer, phase } = onTrial()
  world.isBad = true
  peer.simulation.run(() => phase() === 'rolledBack')
  expect(peer.state.host.crashes).toBe(0)
})
