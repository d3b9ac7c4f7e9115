// An upgrade without a transform gets a full rehearsal if it changes the collections, unless it only restores earlier ones. A derived
// upgrade leaves a conversion in the state, whose code the peer must keep.

import { expect, it } from 'vitest'
import { listPlanModules, type ClassUpgrade, type Descriptor, type HostPlan } from '@instar/formats'
import { previewCleanUp } from '../src/index.js'
import { asPatch, classUpgrade, createVersionLog, repairDescriptor } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation } from './simulation.js'

const [a, b, c] = ['a', 'b', 'c'].map(digit => digit.repeat(16)) as [string, string, string]

const logOf = (...hashes: Array<string | undefined>) =>
  createVersionLog(hashes.length, version => ({
    classes: [classUpgrade(version, { ...(version > 1 && asPatch), collections: hashes[version - 1] })]
  }))

/** Starts peers at version 1. `tested` lists how the first peer has rehearsed each version on its state. */
function start(first: Descriptor, peers = 1, options: Partial<Simulation['options']> = {}) {
  const [tested, plans] = [new Array<string>(), new Array<HostPlan>()]
  const simulation: Simulation = new Simulation({
    peers,
    seed: 1,
    ...options,
    faults: { hasReadEntry: true, switch: plan => void plans.push(plan) }
  })
  const peer = simulation.peers[0]!
  for (const each of simulation.peers) each.boot()
  simulation.publish(first)
  simulation.run(() => simulation.peers.every(each => each.isSettledAt(1)))
  const waitFor = (version: number): void => {
    simulation.run(() => {
      for (const { version: each, rehearsal } of peer.state.versions.values()) {
        const text = rehearsal.passed && `${each} ${rehearsal.passed.isSample ? 'sample' : 'full'}`
        if (text !== undefined && !tested.includes(text)) tested.push(text)
      }
      return peer.isSettledAt(version)
    })
  }
  return { simulation, peer, tested, plans, waitFor }
}

it.each([
  ['adopts collections', undefined, a, 'full'],
  ['changes them', a, b, 'full'],
  ['keeps them', a, a, 'sample']
])('a patch that %s is rehearsed accordingly', (_, before, after, kind) => {
  const [first, second] = logOf(before, after)
  const { simulation, tested, waitFor } = start(first!.descriptor)
  simulation.publish(second!.descriptor)
  waitFor(2)
  expect(tested).toEqual([`2 ${kind}`])
})

it.each<[string, string, Partial<Descriptor>, boolean]>([
  ['a revert', a, { reverts: true }, true],
  ['a repair with the earlier collections', a, {}, true],
  ['a repair with further changes', c, {}, false]
])('%s either fits the entries, or validates them all', (_, collections, more, restores) => {
  const log = logOf(a, b)
  const { simulation, tested, plans, waitFor } = start(log[0]!.descriptor)
  simulation.publish(log[1]!.descriptor)
  waitFor(2)
  simulation.publish({ ...repairDescriptor(log, 1, () => ({ ...asPatch, collections })), ...more })
  waitFor(3)
  expect(tested).toEqual(restores ? ['2 full'] : ['2 full', '3 full'])
  expect(plans.some(({ steps }) => steps.some(each => each.restoresCollections))).toBe(restores)
})

it('a peer that catches up still rehearses the one version that changes the collections', () => {
  const [first, ...others] = logOf(a, a, a, b, b, b)
  const { simulation, peer, tested, waitFor } = start(first!.descriptor, 4)
  peer.kill()
  for (const { descriptor, version } of others) {
    simulation.publish(descriptor)
    simulation.run(() => simulation.peers.slice(1).every(each => each.isCommittedAt(version)))
  }
  peer.boot()
  waitFor(6)
  expect(tested.filter(each => each.endsWith('full'))).toEqual(['4 full'])
  expect(peer.disk.journal.filter(each => each.type === 'walk')).not.toEqual([])
})

const derived: Partial<ClassUpgrade> = {
  ...asPatch,
  transform: 'entries',
  back: 'transform',
  loses: 'nothing',
  uses: ['collections', 'derivation'],
  collections: b
}

/** Version 2 is derived, and `later` describes the other versions. */
const logWithConversion = (count: number, later: Partial<ClassUpgrade> = asPatch) =>
  createVersionLog(count, version => ({
    classes: [
      classUpgrade(version, version === 1 ? { collections: a } : version === 2 ? derived : { ...later, collections: b })
    ]
  }))

it('a peer that catches up installs a derived upgrade by itself, so that its pass runs beside calls', () => {
  const [first, ...others] = logWithConversion(4, { back: 'none' })
  const { simulation, peer, plans } = start(first!.descriptor, 4)
  peer.kill()
  for (const { descriptor, version } of others) {
    simulation.publish(descriptor)
    simulation.run(() => simulation.peers.slice(1).every(each => each.isCommittedAt(version)))
  }
  peer.boot()
  simulation.run(() => peer.isCommittedAt(4))
  expect(plans.filter(({ steps }) => steps.length > 1 && steps.some(each => each.to === 2))).toEqual([])
})

it('later hosts load the code of an unfinished conversion, and a clean-up keeps it', () => {
  const [first, ...others] = logWithConversion(6)
  const { bundle, entry } = others[0]!.descriptor.classes[0]!
  let conversions: HostPlan['conversions'] = [{ bundle, entry }]
  const { simulation, peer, plans, waitFor } = start(first!.descriptor, 1, {
    onServe: plan => (plan.object.version > 1 ? { conversions } : {})
  })
  const isKept = (states: Array<{ bundles: string[] }>): boolean => {
    const backup = { generation: 1, version: 5, chainId: '', sinceMs: simulation.nowMs, bytes: 0 }
    const state = { ...peer.state, synced: true, lowest: 4, oldStates: states.map(each => ({ ...backup, ...each })) }
    const { bundles } = previewCleanUp(state, { wallMs: simulation.nowMs, monoMs: 0 }).bundles
    return bundles === 'all' || bundles.has(bundle)
  }
  for (const { descriptor, version } of others) {
    if (version === 6) {
      expect(listPlanModules(plans.at(-1)!)).toContainEqual({ bundle, entry })
      expect(isKept([])).toBe(true)
      conversions = undefined
    }
    simulation.publish(descriptor)
    waitFor(version)
  }
  expect([isKept([]), isKept([{ bundles: [bundle] }])]).toEqual([false, true])
})

it('a peer that is killed during a revert first starts the reverted version, which converts the entries back', () => {
  const log = logWithConversion(2)
  const { simulation, peer, plans, waitFor } = start(log[0]!.descriptor)
  simulation.publish(log[1]!.descriptor)
  waitFor(2)
  const revert = repairDescriptor(log, 1, () => ({ ...asPatch, collections: a }))
  simulation.publish({ ...revert, classes: revert.classes.slice(1), withoutUpgradeFrom: [2], reverts: true })
  simulation.run(() => phaseOf(peer, 2) === 'rollingBack' && plans.at(-1)?.rollBack !== undefined)
  peer.kill()
  plans.length = 0
  peer.boot()
  waitFor(3)
  expect(plans.slice(0, 2).map(each => [each.object.version, each.rollBack])).toEqual([
    [2, undefined],
    [1, 'transform']
  ])
})
