import type { ModuleMetadata } from '@instar/bundler'
import { InstarError, sourceVersionOf, type ClassUpgrade } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { draftRelease, type ReleaseChoices } from '../../src/draft/draft-release.js'
import type { BuiltClass } from '../../src/draft/inputs.js'
import {
  classModule,
  confirmationError,
  containing,
  contractWith,
  createPlannerContext,
  direct,
  firstVersion,
  patch,
  peerAt,
  releaseSettings,
  silent,
  transform,
  upgradeModule,
  type StatusOptions,
  type VersionSpec
} from '../builders.js'

type Options = Partial<ReleaseChoices> &
  StatusOptions & { readonly isCodeGone?: true; readonly also?: ReadonlyArray<BuiltClass & { from: number }> }

/** Releases a module. The transform in the module of version 2, and in a module `copy`, has the hash `cents`. */
async function release(versions: VersionSpec[], module: BuiltClass & { from?: number }, options: Options = {}) {
  const context = createPlannerContext([firstVersion, ...versions], options)
  async function at(name: string, version: number, upgrade?: ClassUpgrade): Promise<BuiltClass> {
    if (options.isCodeGone && version === 2) throw new InstarError('BundleUnavailable', 'No code.')
    const code = await context.published.at(name, version)
    const isUpgrade = version === 2 || (upgrade ?? code.built).entry === 'copy.mjs'
    return isUpgrade ? { ...code, facts: { ...code.facts, transformHash: 'cents' } } : code
  }
  const { descriptor, hints } = await draftRelease(
    [module, ...(options.also ?? [])].map(each => ({
      entry: each.source,
      from: each.from,
      readModule: async () => each
    })),
    { ...releaseSettings, ...options },
    { ...context, published: { at } }
  )
  const transforms = descriptor.classes.map(each => `${sourceVersionOf(each, descriptor.version)} ${each.transform}`)
  return { transforms, hints }
}

const halted = { halted: [2], peers: [peerAt(1), peerAt(2)] }

describe('the repair of an upgrade that changes the contract', () => {
  const repair = (facts?: Partial<ModuleMetadata>) =>
    upgradeModule('a', 'b', { future: 'direct', past: 'direct', transformHash: 'cents', ...facts })
  const derived = repair({ transformHash: 'other', stored: ['items'] })

  it('is a patch where it has run, and an upgrade elsewhere', async () => {
    expect(await release([direct('b'), patch], repair(), halted)).toEqual({
      transforms: ['3 none', '2 none', '1 whole'],
      hints: expect.arrayContaining([containing('Peers at version 2 have already run this upgrade')]) as unknown
    })
  })

  it('says that committed data stays as it is if `up` has changed, also at a silent peer', async () => {
    const { transforms, hints } = await release([direct('b')], derived, { ...halted, peers: [silent(peerAt(2))] })
    expect(transforms).toEqual(['2 none', '1 whole'])
    expect(hints.join()).toMatch(/The conversion has changed, but their committed data stays as it is.* --from 2=/)
  })

  it('corrects committed data only together with the converters for old callers', async () => {
    const correct = (facts?: Partial<ModuleMetadata>) =>
      release([direct('b')], derived, { ...halted, also: [{ ...upgradeModule('b', 'b', facts), from: 2 }] })
    await expect(correct()).rejects.toThrow('give the class the option simulations: [upgrade]')
    expect((await correct({ simulations: [derived.facts] })).transforms).toEqual(['2 whole', '1 whole'])
  })

  it('asks for no converters that could not replace the published ones', async () => {
    const also = [{ ...upgradeModule('b', 'b'), from: 2 }]
    const { transforms } = await release([{ ...direct('b'), past: 'twin' }], derived, { ...halted, also })
    expect(transforms).toEqual(['2 whole', '1 whole'])
  })

  it('has no patch for a changed `up` if all peers have rolled back', async () => {
    const { transforms } = await release([direct('b')], derived, { ...halted, peers: [peerAt(1)] })
    expect(transforms).toEqual(['1 whole'])
  })

  it.for<[string, VersionSpec[], BuiltClass, number]>([
    ['a hand-written transform has changed', [direct('b')], repair({ transformHash: 'other' }), 2],
    ['a migration has followed', [direct('b'), transform], repair(), 3]
  ])('needs the author if %s', async ([, versions, module, running]) => {
    await expect(release(versions, module, { supersedes: 2, peers: [peerAt(running)] })).rejects.toMatchObject(
      confirmationError(`Does your code read the data of version ${running}?`, `--reads ${running}`)
    )
  })

  it('does not run again after a further upgrade, even with --from', async () => {
    await expect(release([direct('b'), direct('c')], { ...repair(), from: 3 })).rejects.toThrow(
      'Version 2 has already run this upgrade'
    )
  })

  it('does not run again if the published code is gone', async () => {
    await expect(release([direct('b')], repair(), { isCodeGone: true })).rejects.toThrow('No code.')
  })
})

describe.for<[string, VersionSpec, Partial<ModuleMetadata>]>([
  ['a migration', transform, {}],
  [
    'an upgrade of 0.5.0 between contracts that look the same',
    { ...direct('a'), compatible: false },
    { compatible: false, future: 'direct', past: 'direct' }
  ]
])('%s', ([, published, facts]) => {
  const cents = { ...published, code: 'first', entry: 'cents.mjs' }
  const module = (name: string, transformHash = 'cents') =>
    classModule(name, { ...upgradeModule('a', 'a', facts).facts, transformHash })

  it('is repaired by a patch where it has run', async () => {
    expect((await release([cents], module('cents'), halted)).transforms).toEqual(['2 none', '1 whole'])
  })

  it.for([module('copy'), module('cents', 'other')])('asks about a repair in $source', async repair => {
    await expect(release([cents], repair, halted)).rejects.toMatchObject({ options: ['--reads', '2'] })
    expect((await release([cents], repair, { ...halted, reads: [2] })).transforms).toEqual(['2 none', '1 whole'])
  })

  it.for([module('cents'), module('copy'), module('cents', 'other')])(
    'does not run again from $source',
    async again => {
      await expect(release([cents, patch], again)).rejects.toMatchObject(
        confirmationError('the upgrade to version 2, and would convert the data a second time', '--reads 3')
      )
      expect((await release([cents, patch], again, { reads: [3] })).transforms).toEqual(['3 none'])
    }
  )

  it('does not run again after a copy was released as a patch, and then edited', async () => {
    await expect(release([cents, { code: 'copy' }], module('copy', 'other'))).rejects.toThrow('a second time')
  })

  it.for([module('cents', 'other'), module('copy')])(
    'does not run again from $source with a changed contract',
    async again => {
      const revised = { ...again, facts: { ...again.facts, compatible: false, contract: contractWith('b') } }
      await expect(release([cents], revised)).rejects.toThrow('a second time. Remove that conversion.')
    }
  )

  it('does not run again with --from', async () => {
    await expect(release([cents], { ...module('cents'), from: 2 })).rejects.toThrow('release it without --from')
  })
})

describe('a further migration', () => {
  const cents = { ...transform, code: 'first', entry: 'cents.mjs' }
  const module = (name: string, transformHash: string) =>
    classModule(name, { ...upgradeModule('a', 'a').facts, transformHash })

  it.for([
    module('further', 'other'),
    { ...module('cents', 'other'), from: 2 },
    { ...module('again', 'cents'), from: 2 }
  ])('runs from $source', async further => {
    expect((await release([cents], further)).transforms).toEqual(['2 whole'])
  })

  it('must not start from the sources before an earlier one', async () => {
    const notes = (digit: string) => `Source-Commit: ${digit.repeat(40)}`
    const draftedAt = (digit: string) => ({
      ...module('further', 'other'),
      oldSources: [`.instar-sources/${digit.repeat(12)}`]
    })
    const versions = [{ notes: notes('a') }, { ...cents, notes: notes('b') }]
    await expect(release(versions, draftedAt('a'))).rejects.toThrow(
      'starts from the sources before the upgrade to version 3'
    )
    expect((await release(versions, draftedAt('b'))).transforms).toEqual(['3 whole'])
  })

  it('does not repeat one that only some peers have got with --from', async () => {
    const context = [direct('b'), { supersedes: [2], classes: [{ ...transform, contract: 'b', code: 'copy' }] }]
    const again = { ...classModule('copy', { ...upgradeModule('b', 'b').facts, transformHash: 'cents' }), from: 3 }
    await expect(release(context, { ...again, built: { ...again.built, bundle: 'e'.repeat(64) } })).rejects.toThrow(
      'a second time'
    )
  })

  it('may share its code with an upgrade that has changed the contract', async () => {
    const next = upgradeModule('b', 'b', { transformHash: 'cents' })
    expect((await release([direct('b')], next)).transforms).toEqual(['2 whole'])
  })

  it('can repeat one that was reverted', async () => {
    const { transforms } = await release(
      [cents, { supersedes: [2], withoutUpgradeFrom: [2] }],
      module('cents', 'cents')
    )
    expect(transforms).toEqual(['3 whole'])
  })

  it('is not skipped by --reads for a version without it', async () => {
    await expect(release([cents, patch], module('further', 'other'), { supersedes: 3, reads: [3] })).rejects.toThrow(
      '--reads does not say'
    )
  })
})

describe('a new contract that a client cannot tell from an older one', () => {
  const lookAlike = (query: string) => ({
    ...contractWith(query),
    types: { methods: {}, shapes: [], fingerprint: 'f'.repeat(32) }
  })
  const ways = { compatible: false, future: 'direct', past: 'direct' } as const

  it('is refused with both remedies', async () => {
    const module = upgradeModule('a', 'a', { ...ways, oldContract: lookAlike('a'), contract: lookAlike('a') })
    await expect(release([], module)).rejects.toThrow(/as version 1.*Rename the field.*revision\(2, /)
  })

  it('is allowed in the repair of a release that has already published it', async () => {
    const facts = { ...ways, oldContract: lookAlike('a'), contract: lookAlike('a'), transformHash: 'cents' }
    const published = { ...direct('a'), compatible: false, code: 'first', entry: 'a-to-a.mjs' }
    expect((await release([published], upgradeModule('a', 'a', facts), halted)).transforms).toHaveLength(2)
  })

  it('is refused while peers serve the older one, even if another contract lies between them', async () => {
    const undo = upgradeModule('b', 'a', { ...ways, contract: lookAlike('a') })
    const releaseUndo = (lowest: number) => {
      const context = createPlannerContext([firstVersion, direct('b')], { peers: [peerAt(2, { served: [lowest, 2] })] })
      const at = async (name: string, version: number) =>
        version === 1 ? classModule('v1', { contract: lookAlike('a') }) : context.published.at(name, version)
      const source = { entry: undo.source, readModule: async () => undo }
      return draftRelease([source], releaseSettings, { ...context, published: { at } })
    }
    await expect(releaseUndo(1)).rejects.toThrow('the same methods and types as version 1')
    await expect(releaseUndo(2)).resolves.toMatchObject({ descriptor: { version: 3 } })
  })
})

describe('a history whose hashes come from Instar 0.5.0', () => {
  /** The contract as this release of Instar summarizes it. Its hash differs from the published one, and its types do not. */
  const summarized = (query: string) => ({ name: 'Shop', methods: [{ name: query, kind: 'query' as const }] })
  const draft = (module: BuiltClass) => {
    const context = createPlannerContext([firstVersion, direct('b')])
    const source = { entry: module.source, readModule: async () => module }
    return draftRelease([source], releaseSettings, context).then(({ descriptor }) => ({
      upgrade: descriptor.classes[0],
      published: context.log[1]?.descriptor.classes[0]
    }))
  }

  it('lets a patch keep the published hash', async () => {
    const { upgrade, published } = await draft(classModule('new', { contract: summarized('b') }))
    expect(upgrade?.contract).toBe(published?.contract)
  })

  it('finds called contracts and mended upgrades in the published code', async () => {
    const mended = upgradeModule('a', 'b', { past: 'direct', oldContract: summarized('a'), contract: summarized('b') })
    const facts = { contract: summarized('b'), calls: [{ contract: summarized('a') }], simulations: [mended.facts] }
    expect((await draft(classModule('new', facts))).upgrade).toMatchObject({
      calls: [{ className: 'Shop', version: 1 }],
      simulations: [{ version: 2, index: 0 }]
    })
  })
})
