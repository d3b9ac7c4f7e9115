// Before an upgrade without a transform, a peer replays a sample of its entries, if the new class has `readEntry`.
// It also replays recent queries. A peer that catches up skips neither the replay nor the count.

import { describe, expect, it } from 'vitest'
import type { ClassUpgrade, DataCount, Descriptor } from '@instar/formats'
import { findLastDataCount, findLastReplay, type ReplayResult } from '../src/index.js'
import { asPatch, classUpgrade, createVersionLog, repairDescriptor } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const passing: ReplayResult = { isOfEntries: true, reads: 3, findings: [] }
const refusing: ReplayResult = {
  ...passing,
  findings: [{ check: 'storedEntry', subject: 'the new readEntry', result: 'refuses the entry "ada"' }]
}
const logWith = (shape: Partial<ClassUpgrade>, length = 2) =>
  createVersionLog(length, version => ({ classes: [classUpgrade(version, version === 1 ? {} : shape)] }))

/** Starts peers at version 1. `replayed` lists the versions that the first peer has replayed. */
function start({ peers = 1, hasReadEntry = true, isDiskFull = false } = {}) {
  const world = { replay: refusing, replayed: [] as number[], count: undefined as DataCount | undefined }
  let version = 0
  const simulation: Simulation = new Simulation({
    peers,
    seed: 1,
    faults: {
      ...(hasReadEntry && { hasReadEntry }),
      rehearseState: plan => {
        version = plan.object.version
        return isDiskFull ? { cause: 'the disk is full', transient: true } : undefined
      },
      untested: each => {
        if (each !== simulation.peers[0]) return { replay: passing }
        world.replayed.push(version)
        return { replay: world.replay, ...(world.count && { count: world.count }) }
      }
    }
  })
  for (const each of simulation.peers) each.boot()
  simulation.publish(logWith({})[0]!.descriptor)
  simulation.run(() => simulation.peers.every(each => each.isSettledAt(1)))
  const release = (shape = asPatch, over: Partial<Descriptor> = {}) =>
    simulation.publish({ ...logWith(shape)[1]!.descriptor, ...over })
  return { simulation, peer: simulation.peers[0]!, world, release }
}

const announced = (peer: SimulatedPeer) => peer.state.announced?.versions.find(each => each.version === 2)
const isCaught = (peer: SimulatedPeer): boolean => announced(peer)?.isCaught === true

describe('an upgrade whose readEntry refuses a stored entry', () => {
  it.each<[string, Partial<ClassUpgrade>]>([
    ['a patch', asPatch],
    ['an extended contract', { transform: 'none', past: 'direct', future: 'direct' }]
  ])('stays caught after a restart, until the authors resume it: %s', (_, shape) => {
    const { simulation, peer, world, release } = start()
    release(shape)
    simulation.run(() => isCaught(peer))
    expect(JSON.stringify(peer.state.announced)).not.toContain('refuses the entry')
    peer.kill()
    peer.boot()
    simulation.run(() => isCaught(peer))
    expect(peer.state.running).toBe(1)
    peer.trust({ fact: 'resume', version: 2, order: '2026-02-01T00:00:00.000Z' })
    simulation.run(() => peer.isSettledAt(2))
    expect(world.replayed).toEqual([2])
  })

  it('is caught although the peer is killed during the replay', () => {
    const { simulation, peer, world, release } = start()
    release()
    simulation.run(() => world.replayed.length === 1)
    peer.kill()
    peer.boot()
    simulation.run(() => isCaught(peer))
    expect(world.replayed).toEqual([2, 2])
  })

  it('is replaced by a repair', () => {
    const { simulation, peer, world, release } = start()
    release()
    simulation.run(() => isCaught(peer))
    world.replay = passing
    simulation.publish(repairDescriptor(logWith(asPatch), 1, () => asPatch))
    simulation.run(() => peer.isSettledAt(3))
    expect(findLastReplay(peer.state)).toEqual({ version: 3, ...passing })
  })
})

it.each<[string, boolean, Partial<ClassUpgrade>, Partial<Descriptor>]>([
  ['a class without readEntry', false, {}, {}],
  ['a revert', true, {}, { reverts: true }],
  ['a release with replay:off', true, { health: { replay: false } }, {}]
])('replays nothing for %s', (_, hasReadEntry, shape, over) => {
  const { simulation, peer, world, release } = start({ hasReadEntry })
  release({ ...asPatch, ...shape }, over)
  simulation.run(() => peer.isSettledAt(2))
  expect(world.replayed).toEqual([])
})

it.each<[string, Partial<ClassUpgrade>, number[]]>([
  ['before a patch', asPatch, [2]],
  ['before a twin upgrade', { transform: 'mapping', past: 'twin', future: 'twin', back: 'exact' }, [2]],
  ['unless the authors have waived that', { ...asPatch, health: { replay: false } }, []]
])('replays the queries of a class without readEntry %s', (_, shape, replayed) => {
  const { simulation, peer, world, release } = start({ hasReadEntry: false })
  world.replay = { reads: 1, findings: [] }
  peer.input({ fact: 'querySampled' })
  release(shape)
  simulation.run(() => peer.isSettledAt(2))
  expect(world.replayed).toEqual(replayed)
})

it('predicts no pause from a sample', () => {
  const { simulation, peer, world, release } = start()
  world.replay = passing
  peer.input({ fact: 'operator', word: 'hold' })
  release()
  simulation.run(() => findLastReplay(peer.state) !== undefined)
  expect(peer.reasonOf(2)).not.toContain('calls will wait')
})

it('asks its operator after three replays that could not run, and reports the cause', () => {
  const { simulation, peer, release } = start({ isDiskFull: true })
  release()
  simulation.run(() => peer.announced?.versions.some(each => each.doubt !== undefined) === true)
  expect(peer.state.running).toBe(1)
  peer.input({ fact: 'operator', word: 'approve', version: 2 })
  simulation.run(() => peer.isSettledAt(2))
  expect(findLastReplay(peer.state)?.findings).toMatchObject([
    { check: 'replayUndecided', result: expect.stringMatching(/failed: the disk is full$/), acceptedBy: 'approval' }
  ])
})

it.each([
  ['takes one switch if its replay passes', passing, [3], 3],
  ['stops before the patch that refuses its entries', refusing, [3, 2], 1]
])('a peer that has missed two patches %s', (_, replay, replayed, running) => {
  const { simulation, peer, world } = start({ peers: 4 })
  world.replay = replay
  peer.kill()
  for (const { descriptor } of logWith(asPatch, 3).slice(1)) simulation.publish(descriptor)
  simulation.run(() => simulation.peers.slice(1).every(each => phaseOf(each, 3) === 'committed'))
  peer.boot()
  simulation.run(() => isCaught(peer) || peer.isSettledAt(3))
  expect({ replayed: world.replayed, running: peer.state.running }).toEqual({ replayed, running })
})

it.each<[string, Partial<ClassUpgrade>, number[], number]>([
  ['stops before a loss of its own entries', {}, [3, 2], 1],
  ['stops before that loss despite replay:off', { health: { replay: false } }, [3, 2], 1],
  ['takes one switch if the loss is declared', { drops: ['entries'] }, [3], 3]
])('a peer that has missed two transforms %s', (_, shape, replayed, running) => {
  const { simulation, peer, world } = start({ peers: 4 })
  world.replay = passing
  world.count = {
    counted: {},
    findings: [{ check: 'entries', subject: 'entries', result: '10 entries before, 7 after' }]
  }
  peer.kill()
  for (const { descriptor } of logWith({ ...asPatch, transform: 'entries', back: 'copy', ...shape }, 3).slice(1))
    simulation.publish(descriptor)
  simulation.run(() => simulation.peers.slice(1).every(each => phaseOf(each, 3) === 'committed'))
  peer.boot()
  simulation.run(() => isCaught(peer) || phaseOf(peer, 3) === 'committed')
  expect({ replayed: world.replayed, running: peer.state.running }).toEqual({ replayed, running })
  expect(findLastDataCount(peer.state)?.findings).toMatchObject([{ result: '10 entries before, 7 after' }])
})
