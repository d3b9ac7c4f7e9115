import {
  findClassLineage,
  listMessageConverterBundles,
  withMinimumInstarVersion,
  type ClassUpgrade,
  type VersionLog
} from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { asExtension, asPatch, classUpgrade, createLogOfUpgrades } from '../../formats/test/descriptors.js'
import { describeProgramTopics, previewCleanUp, routeMessage } from '../src/index.js'
import { createPeerState, type PeerState } from '../src/state/state.js'
import { Simulation } from './simulation.js'

const fingerprint = '0123456789abcdef'
const topics = [{ name: 'posts', fingerprint }]
const first = classUpgrade(1, { topics })
const kept = { oldClass: 'Counter1', newClass: 'Counter1', topics }
const change = (version: number, over: Partial<ClassUpgrade> = {}) => classUpgrade(version, { ...kept, ...over })
const patch = (version: number, over: Partial<ClassUpgrade> = {}) => change(version, { ...asPatch, ...over })

function stateOf(log: VersionLog, running: number, over: Partial<PeerState> = {}): PeerState {
  const state = createPeerState(new Simulation({ peers: 1, seed: 1 }).peers[0]!.config())
  return { ...state, log, lineage: findClassLineage(log, 'Counter1', 1), running, lowest: 1, ...over }
}

/** Returns the steps, such as `up 2`, with a `!` if the code needs a process of its own. Returns the code of a refusal. */
function route(state: PeerState, claimed: number, isBroadcast = true): string {
  const found = routeMessage(state, claimed, state.running, isBroadcast)
  if ('code' in found) return found.code
  return found.steps
    .map(each => `${each.direction} ${each.version}${found.foreignVersions.includes(each.version) ? '!' : ''}`)
    .join(', ')
}

describe('the number of a contract', () => {
  const contracts = (log: VersionLog) =>
    log.map(({ version }) => describeProgramTopics(stateOf(log, version), version)?.contract)

  it('stays through patches, and returns with a revert', () => {
    const log = createLogOfUpgrades([first], [patch(2)], [change(3)], [patch(4, { from: 2 })])
    expect(contracts(log)).toEqual([1, 1, 3, 1])
  })

  it('is the same for a repair, whichever version a peer comes from', () => {
    const log = createLogOfUpgrades([first], [change(2)], [change(3, { from: 1 }), patch(3)])
    const ranBad = stateOf(log, 3, { lineage: { since: 1, className: 'Counter1', ran: [2] } })
    expect([...contracts(log), describeProgramTopics(ranBad, 3)?.contract]).toEqual([1, 2, 2, 2])
  })

  it('needs no envelope for the first contract with that topic', () => {
    const log = createLogOfUpgrades(
      [classUpgrade(1)],
      [patch(2)],
      [change(3, { ...asExtension, topics: [{ name: 'likes', fingerprint }, ...topics] })]
    )
    expect(describeProgramTopics(stateOf(log, 1), 1)).toBeUndefined()
    expect(describeProgramTopics(stateOf(log, 3), 3)).toEqual({
      contract: 3,
      topics: { likes: { first: 3, fingerprint }, posts: { first: 1, fingerprint } }
    })
  })
})

describe('the conversion of a message', () => {
  const line = createLogOfUpgrades([first], [change(2)], [patch(3)], [change(4, asExtension)], [change(5)])

  it('skips patches, and passes an old message through an extension unchanged', () => {
    expect([1, 2, 4, 5].map(claimed => route(stateOf(line, 5), claimed))).toEqual(['up 2, up 5', 'up 5', 'up 5', ''])
    expect(route(stateOf(line, 1), 5)).toBe('down 5!, down 4!, down 2!')
  })

  it('refuses versions that do not exist', () => {
    expect([0, 6, 2 ** 32 - 1].map(claimed => route(stateOf(line, 5), claimed))).toEqual(['NotYet', 'NotYet', 'NotYet'])
  })

  it('ends for broadcasts of a retired contract, but never for stored entries', () => {
    const state = stateOf(line, 5, { lowest: 3 })
    expect([route(state, 1), route(state, 1, false), route(state, 2)]).toEqual(['Retired', 'up 2, up 5', 'up 5'])
    expect(routeMessage(state, 2, 5, true)).toMatchObject({ servedAs: 3 })
  })

  it("prefers a repair's converter to that of the bad version", () => {
    const log = createLogOfUpgrades([first], [change(2)], [change(3, { from: 1 }), patch(3)])
    expect([route(stateOf(log, 3), 1), route(stateOf(log, 1), 2)]).toEqual(['up 3', 'down 3!'])
  })

  it('reaches the entries of a reverted version through its own code', () => {
    const log = createLogOfUpgrades([first], [change(2)], [patch(3, { from: 1 })], [change(4)])
    expect(route(stateOf(log, 4), 2)).toBe('down 2!, up 4')
  })

  it('uses a corrected converter', () => {
    const log = createLogOfUpgrades([first], [change(2)], [patch(3, { simulations: [{ version: 2, index: 0 }] })])
    expect(routeMessage(stateOf(log, 3), 1, 3, true)).toMatchObject({
      steps: [{ module: { bundle: patch(3).bundle }, index: 0 }]
    })
  })

  it('runs no code that the operator keeps out', () => {
    expect(route(stateOf(line, 1, { policy: { ask: true } }), 2)).toBe('NotYet')
    expect(route(stateOf(line, 1, { policy: { hold: true } }), 2)).toBe('down 2!')
  })
})

it('a clean-up keeps the converters of retired contracts, but not the code of old patches', () => {
  const log = createLogOfUpgrades([first], [change(2)], [patch(3)], [change(4)], [patch(5)], [patch(6)])
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { descriptor, version } of log) {
    simulation.publish(descriptor)
    simulation.run(() => peer.isSettledAt(version))
  }
  const converters = [2, 4].map(version => change(version).bundle)
  expect(listMessageConverterBundles(log).map(each => each.bundle)).toEqual(converters)
  const { bundles } = previewCleanUp({ ...peer.state, synced: true, oldStates: [] }, peer.now).bundles
  expect([2, 3, 4].filter(version => (bundles as ReadonlySet<string>).has(change(version).bundle))).toEqual([2, 4])
})

it('makes Instar 0.5.0 wait before a version with topics', () => {
  expect(withMinimumInstarVersion(createLogOfUpgrades([first])[0]!.descriptor).runtime).toBe('>=0.6.0')
})
