import type { ModuleMetadata } from '@instar/bundler'
import { omitUndefined } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { hashContract, resolveCalledContracts } from '../../src/draft/link-contracts.js'
import {
  classModule,
  contractWith,
  createLog,
  firstVersion,
  patch,
  shopAndMail,
  twin,
  upgradeModule,
  type VersionSpec
} from '../builders.js'

const mail: VersionSpec = { newClass: 'Mail' }
const call = (query: string, version?: number) => ({ contract: contractWith(query), ...omitUndefined({ version }) })
const shopAt = (version: number) => ({ className: 'Shop', version })
const mended = (from: string, to: string, more?: Partial<ModuleMetadata>) =>
  upgradeModule(from, to, { past: 'twin', ...more }).facts

/** Links the last class upgrade of the last version. */
function link(later: VersionSpec[], facts: Partial<ModuleMetadata>, lowestServed = 1) {
  const log = createLog(shopAndMail, ...later)
  return resolveCalledContracts(
    log,
    log.at(-1)!.descriptor.classes.at(-1)!,
    classModule('new', facts),
    lowestServed,
    hashContract
  )
}

describe('a called contract', () => {
  it('can be an old one, or one of the same release', () => {
    const { calls } = link([twin('b'), { classes: [twin('c'), mail] }], { calls: [call('c'), call('a'), call('b')] })
    expect(calls).toEqual([3, 1, 2].map(shopAt))
  })

  it('must belong to a version that is not superseded', () => {
    for (const later of [[mail], [twin('b'), { supersedes: [2] }, mail]])
      expect(() => link(later, { calls: [call('b')] })).toThrow(
        'new.ts calls a contract of Shop that no version of the network has'
      )
  })

  it('needs a version if another contract looks the same', () => {
    const later = [{ ...twin('a'), compatible: false }, mail]
    expect(() => link(later, { calls: [call('a')] })).toThrow('versions 1 and 2 look the same')
    expect(link(later, { calls: [call('a', 3)] }).calls).toEqual([shopAt(2)])
    expect(() => link(later, { calls: [call('a', 9)] })).toThrow('version 9 does not have')
  })

  it('counts for simulation objects only if the upgrade has one', () => {
    const facts = { simulationCalls: [call('a')] }
    expect(link([{ contract: 'b', past: 'direct' }], facts).simulationCalls).toEqual([shopAt(1)])
    expect(link([patch], facts).simulationCalls).toBeUndefined()
  })

  it('stays as it is when published code is released again', () => {
    const log = createLog(firstVersion, patch)
    const module = { ...classModule('v1', { calls: [call('d')] }), publishedCalls: [shopAt(1)] }
    expect(resolveCalledContracts(log, log[1]!.descriptor.classes[0]!, module, 1, hashContract).calls).toEqual([
      shopAt(1)
    ])
  })
})

describe('a mended upgrade', () => {
  const later = [twin('b'), twin('c'), patch]

  it('replaces the simulation object with its contracts and its model, while peers serve that', () => {
    const both = mended('b', 'c', { simulations: [mended('a', 'b', { simulationCalls: [call('c')] })] })
    expect(link(later, both).simulations).toEqual([{ version: 3 }, { version: 2, index: 0, calls: [shopAt(3)] }])
    expect(link(later, both, 2).simulations).toEqual([{ version: 3 }])
    expect(link(later, both, 3).simulations).toBeUndefined()
  })

  it('is refused if it matches no upgrade', () => {
    for (const wrong of [mended('a', 'c'), mended('a', 'b', { past: 'direct' })])
      expect(() => link(later, { simulations: [wrong] })).toThrow(
        'Entry 1 of `simulations` in new.ts matches no upgrade'
      )
  })

  it('replaces the newest of several matches, but is ambiguous in a list', () => {
    const twice = [twin('b'), twin('a'), twin('b'), patch]
    expect(link(twice, mended('a', 'b')).simulations).toEqual([{ version: 4 }])
    expect(() => link(twice, { simulations: [mended('a', 'b')] })).toThrow('matches several upgrades')
  })
})
