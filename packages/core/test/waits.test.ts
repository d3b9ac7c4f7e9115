import { expect, it, vi } from 'vitest'
import { listLocalProblems } from '../src/index.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulationOptions } from './simulation.js'

function start(options: Partial<SimulationOptions>) {
  const simulation = new Simulation({ peers: 1, seed: 1, asksOperators: true, ...options })
  const peer = simulation.peers[0]!
  peer.boot()
  const schedule = { strategy: { type: 'manual' }, deadline: '2100-01-01T00:00:00.000Z', deadlineSpreadMs: 0 } as const
  const log = createVersionLog(2, version => ({ classes: [classUpgrade(version, { schedule })] }))
  for (const { descriptor } of log) simulation.publish(descriptor)
  const pass = (): void => {
    const endMs = simulation.nowMs + 120_000
    simulation.run(() => simulation.nowMs > endMs)
  }
  pass()
  return { peer, pass }
}

it('reports one obstacle after the other, and upgrades once the last has ended', () => {
  let freeDiskBytes = 1e9
  const { peer, pass } = start({ faults: { machine: () => ({ freeDiskBytes }) } })
  const report = () => {
    pass()
    const { needs, reason } = peer.announced!.versions[0]!
    expect(reason).toBe(peer.reasonOf(2))
    return [peer.waitOf(2)?.code, needs, ...listLocalProblems(peer.state, peer.now).map(each => each.code)]
  }
  freeDiskBytes = 0
  peer.input({ fact: 'operator', word: 'hold', version: 2 })
  peer.input({ fact: 'freshUntil', untilMs: 1 })
  peer.input({ fact: 'halt', version: 2, unload: false, reason: 'bad' })
  expect(report()).toEqual(['stopped', undefined])
  peer.input({ fact: 'resume', version: 2, order: 'first' })
  expect(report()).toEqual(['trust', 'trust', 'trust'])
  peer.input({ fact: 'freshUntil', untilMs: Number.MAX_SAFE_INTEGER })
  expect(report()).toEqual(['hold', undefined])
  peer.input({ fact: 'operator', word: 'resume', version: 2 })
  expect(report()).toEqual(['strategy', undefined])
  peer.input({ fact: 'operator', word: 'approve', version: 2 })
  expect(report()).toEqual(['machine', 'machine', 'machine'])
  freeDiskBytes = 1e9
  pass()
  expect(phaseOf(peer, 2)).toBe('committed')
})

it('announces nothing new while it evaluates the schedule and measures a full disk again and again', () => {
  let freeDiskBytes = 1e9
  const { peer, pass } = start({ faults: { machine: () => ({ freeDiskBytes }) } })
  freeDiskBytes = 0
  peer.input({ fact: 'operator', word: 'approve', version: 2 })
  pass()
  const act = vi.spyOn(peer, 'act')
  pass()
  const effects = new Set(act.mock.calls.map(([{ effect }]) => effect))
  expect([effects.has('evaluateSchedule'), effects.has('preflight'), effects.has('announce')]).toEqual([
    true,
    true,
    false
  ])
})
