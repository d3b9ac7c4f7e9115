import { expect, it } from 'vitest'
import {
  canRevertAndKeepCurrentData,
  describeClassUpgrade,
  encodeDescriptor,
  parseDescriptor,
  withMinimumInstarVersion,
  type ClassUpgrade,
  type Descriptor
} from '@instar/formats'
import {
  asExtension,
  asPatch,
  classUpgrade,
  createVersionLog,
  descriptor,
  repairDescriptor
} from '../../formats/test/descriptors.js'
import { Simulation, type SimulationOptions } from './simulation.js'

const lasting = { ...asExtension, retirement: { quietMs: 86_400_000 } }
const bundleOf = (version: number) => classUpgrade(version).bundle
const extension = (over?: Partial<ClassUpgrade>) =>
  descriptor(createVersionLog(1), { classes: [classUpgrade(2, { ...asExtension, ...over })] })

/** Starts one peer at version 1. Each release lets 30 seconds pass. */
function start(options: Partial<SimulationOptions> = {}) {
  const simulation = new Simulation({ peers: 1, seed: 1, ...options })
  const peer = simulation.peers[0]!
  function pass(ms: number) {
    let isOver = false
    simulation.always(peer, ms, () => (isOver = true))
    simulation.run(() => isOver, 2 * ms)
  }
  function publish(next: Descriptor) {
    simulation.publish(next)
    pass(30_000)
  }
  function release(over: Partial<ClassUpgrade>) {
    const { log } = peer.state
    publish(descriptor(log, { classes: [classUpgrade(log.length + 1, over)] }))
  }
  peer.boot()
  release({})
  return { peer, pass, publish, release }
}

it('accepts an extension, and makes Instar 0.4.0 wait before it', () => {
  expect(parseDescriptor(encodeDescriptor(extension())).verdict).toBe('accept')
  expect(withMinimumInstarVersion(extension()).runtime).toBe('>=0.5.0')
})

it.each<Partial<ClassUpgrade>>([
  { compatible: true },
  { past: 'shadowed' },
  { transform: 'whole' },
  { newClass: 'Other' }
])('rejects an extension with %j', over => {
  expect(JSON.stringify(parseDescriptor(encodeDescriptor(extension(over))))).toContain('is an extension, so it needs')
})

it('names what a rollback loses', () => {
  const { back } = describeClassUpgrade(classUpgrade(2, asExtension), { old: 'version 1', new: 'version 2' })
  expect(back).toContain('all stored data is kept, but the service no longer has the method has')
})

it("does not revert a program's extension by a rollback, which might return to the snapshot", () => {
  const program = { files: { any: 'a'.repeat(64) }, run: ['./serve'], config: [] }
  expect(
    [{}, { program }].map(over => canRevertAndKeepCurrentData(classUpgrade(2, { ...asExtension, ...over })))
  ).toEqual([true, false])
})

it.each([
  ['the patch before it', 0, 2],
  ['an earlier bundle if the peer has skipped that patch', 2, 1]
])('takes the old contract from %s', (_, bad, source) => {
  const { peer, release } = start({ faults: { rehearse: version => (version === bad ? 'it throws' : undefined) } })
  release(asPatch)
  release(lasting)
  expect(peer.state.host.plan?.past).toMatchObject([{ revision: 1, isDerived: true, bundle: bundleOf(source) }])
})

it('takes the old contract from repaired code if no earlier bundle has it', () => {
  const { peer, release, publish } = start()
  release({ ...asPatch, contract: 'c'.repeat(64) })
  publish(repairDescriptor(peer.state.log, 1, () => lasting))
  expect(peer.state.host.plan?.past).toMatchObject([{ bundle: bundleOf(2) }])
})

it('does not import the code that an extension repairs', () => {
  const { peer, release, publish } = start()
  release(asPatch)
  publish(repairDescriptor(peer.state.log, 1, () => ({ ...lasting, stableMs: 3_600_000 })))
  expect(peer.state.host.plan).toMatchObject({
    past: [{ bundle: bundleOf(1) }],
    rollback: { isRepaired: true, isExtended: true }
  })
})

it('keeps the bundle that a newcomer needs for the old contract of a repair', () => {
  const { peer, pass, release, publish } = start({ scarceBundles: { retentionMs: 0 } })
  release(asExtension)
  publish(
    repairDescriptor(peer.state.log, 1, from => ({ ...lasting, ...(from === 2 && { ...asPatch, adds: undefined }) }))
  )
  pass(3 * 3_600_000)
  expect([peer.state.running, peer.state.lowest, peer.disk.bundles.has(bundleOf(1))]).toEqual([3, 2, true])
})
