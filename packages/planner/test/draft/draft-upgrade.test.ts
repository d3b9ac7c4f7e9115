import type { ModuleMetadata, ProgramFiles } from '@instar/bundler'
import { defaultModuleBundleId, defaultRuntimeRequirement, InstarError } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { draftUpgrade, type DraftUpgradeInit, listTwinWarnings } from '../../src/draft/draft-upgrade.js'
import { stripUpgradeCode } from '../../src/draft/inputs.js'
import { computeReleaseAncestry } from '../../src/draft/release-position.js'
import type { ModuleWithSourceVersion } from '../../src/draft/superseding.js'
import {
  beta,
  classModule,
  containing,
  contractWith,
  createLog,
  createPlannerContext,
  direct,
  firstVersion,
  inBeta,
  legacyMigration,
  listUpgrades,
  patch,
  peerAt,
  programModule,
  programRelease,
  releaseSettings,
  shopAndMail,
  silent,
  stable,
  stepFiles,
  transform,
  twin,
  update,
  upgradeModule,
  withSteps,
  type StatusOptions,
  type VersionSpec
} from '../builders.js'

type Options = Partial<DraftUpgradeInit> & StatusOptions & { bases?: Record<string, number> }

function draft(versions: VersionSpec[], modules: ModuleWithSourceVersion[] = [classModule()], options: Options = {}) {
  const knowledge = createPlannerContext(versions, options)
  const place = computeReleaseAncestry(knowledge.log, options.bases ?? { stable: versions.length })
  return draftUpgrade({ ...releaseSettings, ...knowledge, modules, place, ...options })
}

const draftClass = async (...args: Parameters<typeof draft>) => (await draft(...args)).descriptor.classes[0]!
const repair = { bases: { stable: 1 } }
const mail = classModule('mail', { newClass: 'Mail' })

describe('the descriptor', () => {
  it.each([
    ['a patch', classModule('new', { uses: ['isShadow'] })],
    ['an upgrade', upgradeModule('a', 'b', { uses: ['isShadow'] })],
    ['the class of a published upgrade', stripUpgradeCode(upgradeModule('b', 'a', { uses: ['isShadow'] }))]
  ])('needs Instar 0.5.0 if %s uses a capability', async (_, module) => {
    const { descriptor } = await draft([firstVersion], [module])
    expect(descriptor).toMatchObject({ runtime: '>=0.5.0', classes: [{ uses: ['isShadow'] }] })
  })

  it('follows the newest version, with the code and the terms of the author', async () => {
    const { descriptor, log, programFiles } = await draft([firstVersion], undefined, { notes: 'Faster' })
    const { chainId, descriptor: genesis } = log[0]!
    expect(descriptor).toEqual({
      format: 1,
      network: genesis.network,
      version: 2,
      previous: chainId,
      title: 'Next',
      notes: 'Faster',
      createdAt: '2030-01-01T00:00:00.000Z',
      runtime: defaultRuntimeRequirement,
      supersedes: [],
      classes: [
        {
          ...classModule().built,
          oldClass: 'Shop',
          newClass: 'Shop',
          contract: genesis.classes[0]!.contract,
          compatible: true,
          transform: 'none',
          state: 'managed',
          durability: 'os',
          back: 'exact',
          schedule: { strategy: { type: 'eager' }, deadline: '2030-01-01T00:00:01.000Z', deadlineSpreadMs: 2000 },
          probationMs: 3000,
          stableMs: 4000,
          retirement: { quietMs: 5000 }
        }
      ]
    })
    expect([log[1]?.descriptor, programFiles]).toEqual([descriptor, []])
  })

  it('has the optional terms, and the configuration that the class needs', async () => {
    const health = { probe: { method: 'a' } }
    const options: Options = { beforeLast: 'approval', retireBy: 9000, needs: { diskBytes: 7 }, back: 'none', health }
    expect(await draftClass([firstVersion], [classModule('new', { config: ['KEY'] })], options)).toMatchObject({
      schedule: { beforeLast: 'approval' },
      retirement: { notAfter: '2030-01-01T00:00:09.000Z' },
      needs: { diskBytes: 7, config: ['KEY'] },
      back: 'none',
      health
    })
  })

  it('makes a trial last for the soak time of the schedule', async () => {
    const strategy = {
      type: 'canary',
      stages: [{ percent: 10 }],
      soakMs: 9000
    } satisfies DraftUpgradeInit['schedule']['strategy']
    expect(
      (await draftClass([firstVersion], undefined, { schedule: { ...releaseSettings.schedule, strategy } })).stableMs
    ).toBe(9000)
  })

  it.each<[Options, string]>([
    [{}, 'disk'],
    [{ durability: 'os' }, 'os'],
    [{ base: 1 }, 'os']
  ])('after a change from os to disk, has with %j the durability %s', async (options, durability) => {
    expect(await draftClass([firstVersion, { durability: 'disk' }], undefined, options)).toMatchObject({ durability })
  })

  it('can add a class that calls a contract of the same release', async () => {
    const caller = classModule('mail', { newClass: 'Mail', calls: [{ contract: contractWith('b') }] })
    const { descriptor } = await draft([firstVersion], [upgradeModule('a', 'b'), caller])
    expect(descriptor.classes[1]).toMatchObject({
      back: 'none',
      durability: 'os',
      calls: [{ className: 'Shop', version: 2 }]
    })
  })

  it('comes with each bundle once, and with the hints of the code and the schedule', async () => {
    const files = { bundle: 'files' } as ProgramFiles
    const { builtProgram, ...code } = programModule()
    const module = { ...code, hints: ['Large.'], builtProgram: { ...builtProgram!, bundles: [files] } }
    const schedule = { ...releaseSettings.schedule, bundles: [classModule('nights').built], hints: ['Slow.'] }
    expect(
      await draft([programRelease, programRelease], [module, { ...module, from: 2 }], { ...repair, schedule })
    ).toMatchObject({
      bundles: [module.built, ...schedule.bundles],
      programFiles: [files],
      hints: ['Large.', 'Slow.']
    })
  })
})

describe('a module', () => {
  it.each<[string, VersionSpec[], ModuleWithSourceVersion[], Options]>([
    ['run instar upgrade draft new.ts.', [firstVersion, direct('b')], [classModule()], {}],
    [
      'add that upgrade with --from 1=<module>',
      [firstVersion, direct('b')],
      [classModule('new', { contract: contractWith('b') })],
      repair
    ],
    [
      'b-to-c.ts does not start from the contract of version 1: it has the new method b',
      [firstVersion],
      [upgradeModule('b', 'c')],
      {}
    ],
    [
      'a-to-b.ts must lead to the same contract as new.ts',
      [firstVersion, patch],
      [classModule(), { ...upgradeModule('a', 'b'), from: 2 }],
      repair
    ],
    ['the newest version of the network has only Mail', [{ newClass: 'Mail' }], [upgradeModule('a', 'b')], {}],
    ['version 1 has only Mail', [{ newClass: 'Mail' }, patch], [upgradeModule('a', 'b')], repair],
    ['v1.ts is the code of version 1', [firstVersion, transform], [classModule('v1')], {}],
    [
      'Keep the contract, or add stable to --channel',
      [firstVersion],
      [upgradeModule('a', 'b')],
      { bases: { beta: 1 } }
    ],
    ['new.ts needs an upgrade between a class and a program', [{ program: { replicated: true } }], [classModule()], {}],
    [
      'is a replicated program, but the new one does not say so',
      [{ program: { replicated: true } }],
      [programModule()],
      {}
    ],
    [
      'which is retired',
      [firstVersion, direct('b')],
      [classModule('mail', { newClass: 'Mail', calls: [{ contract: contractWith('a') }] })],
      { peers: [peerAt(2, { served: [2, 2] })] }
    ]
  ])('is refused: %s', async (message, versions, modules, options) => {
    await expect(draft(versions, modules, options)).rejects.toThrow(message)
  })

  it.each<[string, VersionSpec[], ModuleWithSourceVersion, Options]>([
    ['old code with --reads', [firstVersion, transform], classModule('v1'), { reads: [2] }],
    [
      'an upgrade from another contract with --from',
      [firstVersion, patch],
      { ...upgradeModule('b', 'c'), from: 2 },
      {}
    ],
    [
      'a program that says that it has left its cluster',
      [programRelease, { program: { replicated: true } }],
      programModule('new', { replicated: false }),
      {}
    ]
  ])('can be %s', async (_, versions, module, options) => {
    expect(listUpgrades(await draft(versions, [module], options))).toEqual([`2 ${module.built.entry}`])
  })

  it('becomes a patch where peers already have its new contract', async () => {
    const drafted = await draft([firstVersion, direct('b')], [upgradeModule('a', 'b', { past: 'direct' })])
    expect(drafted.descriptor.classes).toMatchObject([
      { compatible: true, transform: 'none', simulations: [{ version: 2 }] }
    ])
    expect(drafted.hints).toEqual([containing('Peers at version 2 have already run this upgrade')])
  })

  it('needs the published code only if it is a patch', async () => {
    const published = { at: () => Promise.reject(new InstarError('BundleUnavailable', 'No code.')) }
    expect(await draftClass([firstVersion], [upgradeModule('a', 'b')], { published })).toMatchObject(transform)
    await expect(draft([firstVersion], undefined, { published })).rejects.toThrow('No code.')
  })

  const routeless = { ...programRelease, newClass: 'Program', bundle: defaultModuleBundleId }
  it.each<[string, VersionSpec[], Partial<ModuleMetadata>, [string | undefined, boolean]]>([
    ['names the class of a program that began as a folder', [routeless], {}, ['Program', true]],
    [
      'can upgrade such a program beside another class',
      [routeless, { newClass: 'Mail' }],
      { kind: 'upgrade', oldClass: 'Program' },
      ['Program', false]
    ],
    ['adds a class if such a program is not the only class', [routeless, { newClass: 'Mail' }], {}, [undefined, false]],
    [
      'adds a class beside a program that has a module',
      [{ ...programRelease, newClass: 'Mail' }],
      {},
      [undefined, false]
    ]
  ])('%s', async (_, versions, facts, expected) => {
    const module = classModule('new', { state: 'directory', program: {} as never, ...facts })
    const { oldClass, compatible } = await draftClass(versions, [{ ...programModule(), ...module }])
    expect([oldClass, compatible]).toEqual(expected)
  })
})

describe('a source version in another channel', () => {
  const versions = [shopAndMail, beta(1, { newClass: 'Mail' })]
  const [shop, message] = [classModule(), 'The versions 1 and 2 differ in a class for which this release has no module']

  it('needs a module for each class that differs', async () => {
    await expect(draft(versions, [shop], { bases: { stable: 1, beta: 2 } })).rejects.toThrow(message)
    await expect(draft(versions, [shop, { ...shop, from: 2 }], repair)).rejects.toThrow(message)
    expect(listUpgrades(await draft(versions, [shop, mail, { ...shop, from: 2 }], repair))).toEqual([
      '2 new.mjs',
      '2 mail.mjs',
      '1 new.mjs',
      '1 mail.mjs'
    ])
  })

  it('is dropped instead if the author has not asked for it', async () => {
    expect(listUpgrades(await draft(versions, [shop, { ...shop, from: 2, isImplied: true }], repair))).toEqual([
      '1 new.mjs'
    ])
  })
})

describe('the steps of a program', () => {
  const module = programModule('new', { migrations: 'steps' }, stepFiles('1-a'))

  it.each([
    ['an existing program', programRelease],
    ['a new program', { newClass: 'Mail' }]
  ])('are stated for %s, which then needs Instar 0.4.0', async (_, genesis) => {
    expect((await draft([genesis], [module])).descriptor).toMatchObject({
      runtime: '>=0.4.0',
      steps: [{ className: 'Shop', files: stepFiles('1-a'), gone: [], accepted: [], had: {} }]
    })
  })

  it('name a --migrate only if a source version lacks it', async () => {
    expect((await draft([programRelease, legacyMigration], [programModule()])).descriptor.steps).toBeUndefined()
    const modules = [programModule(), { ...programModule(), from: 2 }]
    const { descriptor } = await draft([programRelease, beta(1), stable(1, legacyMigration)], modules, {
      bases: { stable: 3, beta: 2 }
    })
    expect(descriptor.steps).toMatchObject([{ gone: ['version 3'] }])
  })

  it('must be the same in all its folders', async () => {
    await expect(
      draft([programRelease, programRelease], [module, { ...programModule('other'), from: 2 }], repair)
    ).rejects.toThrow('The folders of Shop in this release have different steps')
  })

  it('rule out an exact rollback only where one of them runs', async () => {
    await expect(draft([programRelease], [module], { back: 'exact' })).rejects.toThrow('peers would run the step 1-a')
    expect((await draftClass([programRelease, withSteps('1-a')], [module], { back: 'exact' })).back).toBe('exact')
    expect((await draftClass([programRelease], [module], { back: 'exact', reverts: true })).back).toBe('copy')
    expect((await draftClass([{ classes: [programRelease, { newClass: 'Mail' }] }], [mail, module])).back).toBe('exact')
  })
})

describe('the plan', () => {
  it.each<[VersionSpec, string[]]>([
    [patch, []],
    [stable(1, transform), []],
    [direct('b'), ['No live peer runs version 2, so the new code gets the state of version 1']],
    [twin('b'), ['No live peer runs version 2', 'Version 2 is a twin. Peers that serve it']],
    [update(), ['This also supersedes the update of Instar in version 2']]
  ])('of a repair says what the superseded version takes with it (%#)', async (bad, hints) => {
    expect((await draft([firstVersion, bad], undefined, repair)).hints).toEqual(hints.map(containing))
  })

  const serving = peerAt(2, { served: [1, 2] })
  it.each<[string, StatusOptions, string[]]>([
    [
      'warns of a twin that a live peer serves',
      { peers: [serving, peerAt(2)] },
      ['Peers still serve version 1 of Shop with a twin']
    ],
    [
      'warns of a twin that the local peer has yet to install',
      { localVersion: 1 },
      ['This transform retires that version']
    ],
    ['ignores the twins of silent peers and of other channels', { peers: [silent(serving), inBeta(serving)] }, []]
  ])('of a transform %s', async (_, situation, hints) => {
    expect((await draft([firstVersion, twin('b')], [upgradeModule('b', 'b')], situation)).hints).toEqual(
      hints.map(containing)
    )
  })

  it('names the newest version that a transform retires', () => {
    expect(listTwinWarnings(createLog(shopAndMail, twin('b'), twin('c'), transform), 1)).toEqual([
      containing('version 2 of Shop')
    ])
  })

  it.each<[string, VersionSpec[]]>([
    ['a patch follows a twin', [twin('b'), patch]],
    ['a transform follows a direct upgrade', [direct('b'), transform]],
    ['an earlier transform has retired the twin', [twin('b'), transform, patch]],
    ['a twin follows a twin', [twin('b'), twin('c')]]
  ])('names no retired version if %s', (_, later) => {
    expect(listTwinWarnings(createLog(firstVersion, ...later), 1)).toEqual([])
  })
})
