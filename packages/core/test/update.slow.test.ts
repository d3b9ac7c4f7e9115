import { expect, it } from 'vitest'
import {
  appendVersion,
  createFailureReason,
  type Descriptor,
  encodeDescriptor,
  fullTextOf,
  type InstarUpdate,
  isMoreThanOneMinorVersionAhead,
  parseDescriptor,
  sha256Hex
} from '@instar/formats'
import { committedInstarRelease, listNeededInstarBundles } from '../src/hosting/instar-releases.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from './claims.js'
import { classUpgrade, createVersionLog, descriptor } from '../../formats/test/descriptors.js'
import { crashHost } from './one-peer.js'
import { Simulation, type SimulatedPeer, type SimulationOptions } from './simulation.js'

const { schedule } = classUpgrade(2)

function update(release: string, over: Partial<InstarUpdate> = {}): Partial<Descriptor> {
  return {
    classes: [],
    instar: { release, files: { 'linux-x64': sha256Hex(release) }, schedule, stableMs: 5000, ...over }
  }
}
const serviceRelease = { classes: [classUpgrade(2)] }

function start(options: Partial<SimulationOptions> = {}) {
  const config = () => ({ updates: { platform: 'linux-x64' } })
  const simulation = new Simulation({ peers: 1, seed: 1, compact: true, asksOperators: true, config, ...options })
  const { peers } = simulation
  let log = createVersionLog(1)
  simulation.publish(log[0]!.descriptor)
  for (const each of peers) each.boot()
  simulation.run(() => peers.every(({ state }) => state.host.status === 'up' || state.isWithoutService))
  function publish(...all: ReadonlyArray<Partial<Descriptor>>): void {
    for (const over of all) {
      log = appendVersion(log, descriptor(log, over))
      for (const each of peers) each.learn(log.at(-1)!.descriptor, 0)
    }
  }
  function settle(): void {
    const endMs = simulation.nowMs + 120_000
    simulation.run(() => simulation.nowMs > endMs)
  }
  return { simulation, peers, peer: peers[0]!, publish, settle }
}
const progressAt = (peer: SimulatedPeer, version = 2) => peer.state.update.versions.get(version)

it.each([
  ['0.3.7', '0.2.0', false],
  ['0.4.0', '0.2.9', true],
  ['1.0.2', '0.9.0', false],
  ['1.1.0', '0.9.0', true],
  ['0.2.0', '0.9.0', false]
])('Instar %s skips a series after %s: %s', (release, other, skips) => {
  expect(isMoreThanOneMinorVersionAhead(release, other)).toBe(skips)
})

it('updates a member without a service, which loads no code of the service and delays no other peer', () => {
  const config = ({ index }: SimulatedPeer) => ({
    updates: { platform: 'linux-x64' },
    ...(index === 0 && { className: 'none' })
  })
  const { peers, peer, publish, settle } = start({ peers: 3, config })
  publish(serviceRelease, update('0.1.0'))
  for (const _ of [1, 2]) settle()
  expect(peers.map(({ state }) => [state.running, committedInstarRelease(state)])).toEqual(
    [0, 3, 3].map(each => [each, '0.1.0'])
  )
  expect([peer.state.host.plan, peer.state.bundles.get(classUpgrade(2).bundle)?.status]).toEqual([undefined, 'ready'])
})

it('begins a waiting upgrade of the service as soon as an update is committed', () => {
  const { simulation, peer, publish } = start()
  publish(update('0.1.0'))
  simulation.run(() => progressAt(peer)?.phase === 'trial')
  publish(serviceRelease)
  simulation.run(() => peer.waitOf(3)?.code === 'slot')
  simulation.run(() => committedInstarRelease(peer.state) === '0.1.0')
  const committedMs = simulation.nowMs
  simulation.run(() => peer.state.running === 3)
  expect(simulation.nowMs - committedMs).toBeLessThan(1000)
})

it('refuses an update that also changes a class', () => {
  const verdictOf = (over: Partial<Descriptor>) =>
    parseDescriptor(encodeDescriptor(descriptor(createVersionLog(1), over))).verdict
  expect([update('0.1.0'), { ...update('0.1.0'), ...serviceRelease }].map(verdictOf)).toEqual(['accept', 'reject'])
})

it('takes the newest release of each series, keeps these, and ignores a replay of an older one', () => {
  const { peer, publish, settle } = start()
  publish(update('0.1.0'), update('0.1.1'), update('0.2.0'))
  settle()
  publish(update('0.1.0'))
  settle()
  expect([committedInstarRelease(peer.state), peer.disk.epoch]).toEqual(['0.2.0', 3])
  expect(new Set(listNeededInstarBundles(peer.state))).toEqual(new Set(['0.1.1', '0.2.0'].map(each => sha256Hex(each))))
})

it.each<[string, Partial<InstarUpdate>, ((peer: SimulatedPeer) => void)?]>([
  ['no archive for linux-x64', { files: { 'linux-arm64': sha256Hex('arm') } }],
  ['install it by hand', { release: '0.2.0' }],
  ['is halted', {}, peer => peer.trust({ fact: 'halt', version: 2, unload: true, reason: 'bad' })],
  ['on hold', {}, peer => peer.input({ fact: 'operator', word: 'hold', version: 2 })],
  ['it hung', {}]
])("installs the service's next release beside an update that says: %s", (words, over, act) => {
  const { simulation, peer, publish, settle } = start({ faults: { candidate: () => true } })
  publish(update('0.1.0', over))
  simulation.run(() => peer.state.log.length === 2)
  act?.(peer)
  settle()
  peer.boot()
  publish(serviceRelease)
  settle()
  expect([peer.state.config.instar, peer.announced?.floor]).toEqual(['0.0.0', 3])
  expect(peer.reasonOf(2)).toContain(words)
})

it('waits for an approval and for a maintenance window, even after the deadline', () => {
  const { simulation, peer, publish, settle } = start()
  publish(
    update('0.1.0', {
      schedule: { strategy: { type: 'manual' }, deadline: '2026-01-01T00:00:01.000Z', deadlineSpreadMs: 0 }
    })
  )
  settle()
  expect(progressAt(peer)).toMatchObject({ phase: 'waiting', isRehearsed: false })
  peer.input({
    fact: 'policy',
    set: { windows: [{ days: ['thu'], from: '01:00', to: '02:00', zone: 'UTC' }] },
    unset: []
  })
  peer.input({ fact: 'operator', word: 'approve', version: 2 })
  simulation.run(() => committedInstarRelease(peer.state) === '0.1.0', 7_200_000)
  expect(simulation.nowMs).toBeGreaterThan(3_600_000)
})

it.each<[string, (peer: SimulatedPeer) => void]>([
  ['it crashed 2 times', peer => [1, 2].forEach(() => crashHost(peer))],
  ['of its calls failed', peer => peer.input({ fact: 'calls', figures: { calls: 20, errors: 10 } })]
])('ends a trial because: %s, and tries again after a signed resume', (words, act) => {
  const { simulation, peer, publish, settle } = start()
  publish(update('0.1.0'))
  simulation.run(() => progressAt(peer)?.phase === 'trial')
  act(peer)
  settle()
  expect([peer.state.config.instar, fullTextOf(progressAt(peer)?.cause)]).toEqual([
    '0.0.0',
    expect.stringContaining(words)
  ])
  peer.trust({ fact: 'resume', version: 2, order: 'first' })
  settle()
  expect(committedInstarRelease(peer.state)).toBe('0.1.0')
})

it.each([
  ['rollBack', 'trial'],
  ['hold', 'trial'],
  ['hold', 'activating']
] as const)("returns after the operator's %s in the phase %s, and only that operator ends the hold", (word, phase) => {
  const { simulation, peer, publish, settle } = start()
  publish(update('0.1.0'))
  simulation.run(() => progressAt(peer)?.phase === phase)
  peer.input({ fact: 'operator', word, version: 2 })
  settle()
  peer.trust({ fact: 'resume', version: 2, order: 'first' })
  publish(serviceRelease)
  settle()
  expect([peer.state.config.instar, peer.state.running]).toEqual(['0.0.0', 3])
  // The update's own entry stores the hold.
  expect(peer.disk.journal.findLast(each => each.type === 'update')).toMatchObject({ held: true })
  peer.input({ fact: 'operator', word: 'resume', version: 2 })
  settle()
  expect(committedInstarRelease(peer.state)).toBe('0.1.0')
})

it('takes one member of a group down at a time, also beside an upgrade of the service', () => {
  const { simulation, peers, publish } = start({ peers: 3 })
  const groups = [{ group: 'all', limit: 1, members: peers.map(each => each.id).sort() }]
  for (const each of peers) each.input({ fact: 'groups', groups: (each.disk.groups = groups) })
  publish(update('0.1.0'), serviceRelease)
  simulation.run(() => {
    const trials = peers.flatMap(({ disk, state }) => [disk.launch?.trial, state.versions.get(3)?.trial])
    expect(trials.filter(Boolean).length).toBeLessThan(2)
    return peers.every(each => each.announced?.floor === 3 && committedInstarRelease(each.state) === '0.1.0')
  })
})

const answered = (accepted: number) =>
  ({
    fact: 'calls',
    figures: { calls: 40, errors: 0 },
    answers: { count: 40, accepted, timed: 40, medianMs: 1 }
  }) as const

/** Starts the trial of an update under which the service refuses all calls. */
function startInconclusive() {
  const started = start()
  const { simulation, peer, publish, settle } = started
  peer.input(answered(40))
  publish(update('0.1.0'))
  simulation.run(() => progressAt(peer)?.trial !== undefined)
  peer.input(answered(0))
  settle()
  expect(peer.announced?.updates?.versions[0]?.doubt).toContain('0 of 40')
  return started
}

it.each<[string, (peer: SimulatedPeer) => void]>([
  ['the figures recover', peer => peer.input(answered(40))],
  ['the operator approves it', peer => peer.input({ fact: 'operator', word: 'approve', version: 2 })]
])('commits an inconclusive update once %s', (_, act) => {
  const { peer, settle } = startInconclusive()
  act(peer)
  settle()
  expect(committedInstarRelease(peer.state)).toBe('0.1.0')
})

it.each([
  ['a release of the service', serviceRelease, '0.0.0'],
  ['a later update', update('0.1.1'), '0.1.1']
])('rolls an inconclusive update back for %s', (_, next, release) => {
  const { peer, publish, settle } = startInconclusive()
  publish(next)
  settle()
  expect([committedInstarRelease(peer.state), peer.announced?.floor]).toEqual([release, 3])
})

it.each([
  ['rolls back if only the candidate misses', ['0.1.0'], '0.0.0'],
  ['commits if both releases miss', ['0.0.0', '0.1.0'], '0.1.0']
])("%s the service's probe", (_, missing, release) => {
  const cause = createFailureReason('probe', 'no answer')
  const { peer, publish, settle } = start({
    probe: ({ state }) =>
      missing.includes(state.config.instar)
        ? { of: 'probe', ok: false, code: 'Failed', cause }
        : { of: 'probe', ok: true }
  })
  publish({ classes: [classUpgrade(2, { health: { probe: { method: 'get' } } })] })
  settle()
  publish(update('0.1.0'))
  settle()
  expect([committedInstarRelease(peer.state), peer.state.config.instar]).toEqual([release, release])
})

it('stops an update that has failed at two peers, also past its deadline, until a signed resume', () => {
  let isBroken = true
  const { simulation, peers, publish, settle } = start({ peers: 3, faults: { candidate: () => isBroken } })
  const manual = { strategy: { type: 'manual' }, deadline: '2026-01-01T00:01:00.000Z', deadlineSpreadMs: 0 } as const
  publish(update('0.1.0', { schedule: manual }))
  settle()
  for (const each of peers) {
    each.input({ fact: 'policy', set: { approve: true }, unset: [] })
    settle()
  }
  const standings = peers.map(each => [progressAt(each)?.phase, each.waitOf(2)?.kind, each.announced?.floor])
  const failed = ['rolledBack', undefined, 2]
  expect(standings).toEqual([failed, failed, ['waiting', 'failures', 2]])
  isBroken = false
  for (const each of peers) each.trust({ fact: 'resume', version: 2, order: 'first' })
  simulation.run(() => peers.every(each => committedInstarRelease(each.state) === '0.1.0'))
})

it('takes the repair of a committed update that the launcher has given up', () => {
  const { peer, publish, settle } = start()
  publish(update('0.1.0'))
  settle()
  peer.kill()
  Object.assign(peer.disk, { instar: '0.0.0', launch: { bundles: [], unstarted: 2 } })
  peer.boot()
  settle()
  expect(peer.announced?.updates).toMatchObject({ committed: '0.0.0', versions: [{ phase: 'rolledBack' }] })
  publish(update('0.1.1'))
  settle()
  expect(committedInstarRelease(peer.state)).toBe('0.1.1')
})

it.each([
  [2, 1],
  [3, 0]
])('a candidate whose only neighbour has committed version %i must fetch %i bundles from it', (version, count) => {
  const { simulation, peer, publish } = start()
  const meet = (): void => {
    const announcement = { ...createAnnouncement(peer, 'ahead', version, 'committed'), class: 'Counter1' }
    receiveAnnouncement(peer, announcement, certifiedAdmission)
    peer.input({ fact: 'neighbours', peers: [announcement.peer] })
    peer.state.asked.add(announcement.peer)
  }
  meet()
  publish(update('0.1.0'))
  simulation.run(() => progressAt(peer)?.phase === 'trial')
  meet()
  simulation.run(() => peer.state.update.work?.task.step === 'prove')
  expect(peer.state.update.work?.task).toHaveProperty('sources.length', count)
})

it('begins no update at a peer that has not opted in', () => {
  const { peer, publish, settle } = start({ config: () => ({}) })
  const before = committedInstarRelease(peer.state)
  publish(update('0.2.0'))
  settle()
  expect([progressAt(peer), committedInstarRelease(peer.state)]).toEqual([undefined, before])
})
