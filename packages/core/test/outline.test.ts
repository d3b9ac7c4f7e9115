import { expect, it } from 'vitest'
import {
  appendVersion,
  type Descriptor,
  encodeDescriptor,
  parseDescriptor,
  parseDescriptorOrOutline,
  sha256Hex,
  type VersionLog
} from '@instar/formats'
import { createVersionLog, descriptor, repairDescriptor } from '../../formats/test/descriptors.js'
import { Simulation } from './simulation.js'

const novel = encodeDescriptor({ ...descriptor(createVersionLog(1), { runtime: '>=9.0.0' }), novelty: 1 } as Descriptor)
const read = parseDescriptorOrOutline(novel)
const unread = appendVersion(createVersionLog(1), (read as { value: Descriptor }).value)

function runAlone(log: VersionLog) {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const each of log) simulation.publish(each.descriptor)
  const endMs = simulation.nowMs + 120_000
  simulation.run(() => simulation.nowMs > endMs)
  return peer
}

it('keeps the place and the hash of a descriptor with unknown fields, but none of its classes', () => {
  expect(parseDescriptor(novel).verdict).toBe('reject')
  expect(unread[1]).toMatchObject({ descriptorHash: sha256Hex(novel), descriptor: { classes: [], runtime: '>=9.0.0' } })
})

it('neither passes an outline, nor reads a version that builds on it', () => {
  const log = appendVersion(unread, descriptor(unread))
  expect(log[2]?.descriptor).toMatchObject({ classes: [], runtime: '>=9.0.0' })
  expect(runAlone(log).served()).toEqual([1, 1])
})

it('takes a repair that supersedes an outline', () => {
  expect(runAlone(appendVersion(unread, repairDescriptor(unread, 1))).state.running).toBe(3)
})

it('lets no newcomer begin at a version that needs a newer Instar', () => {
  // The simulation reports a peer that has nothing left to do.
  expect(() => runAlone(createVersionLog(1, () => ({ runtime: '>=9.0.0' })))).toThrow('runs 0')
})

it('does not make other peers wait for a member that needs a newer Instar, for that version or a later one', () => {
  const simulation = new Simulation({ peers: 3, seed: 1 })
  const [old, ...updated] = simulation.peers
  for (const peer of updated) peer.disk.instar = '9.0.0'
  const [first, ...later] = createVersionLog(3, version => (version === 2 ? { runtime: '>=9.0.0' } : {}))
  for (const peer of simulation.peers) peer.boot()
  simulation.publish(first!.descriptor)
  simulation.run(() => simulation.peers.every(peer => peer.isSettledAt(1) && peer.state.roster.size === 2))
  for (const { version, descriptor: next } of later) {
    simulation.publish(next)
    simulation.run(() => updated.every(peer => peer.isCommittedAt(version)), 5 * 60_000)
  }
  expect(old!.state.running).toBe(1)
})
