import { describe, expect, it } from 'vitest'
import type { ClassChange } from '../../src/draft/class-change.js'
import { computeReleaseAncestry } from '../../src/draft/release-position.js'
import {
  assertNoOldCodeOnNewerState,
  assertNoTransformOutsideStableChannel,
  assignSourceVersions,
  findSkippedOrRepeatedTransforms,
  listVersionsWithMissingClassUpgrades,
  type ModuleWithSourceVersion
} from '../../src/draft/superseding.js'
import {
  beta,
  classModule,
  createLog,
  direct,
  firstVersion,
  legacyMigration,
  patch,
  programModule,
  programRelease,
  shopAndMail,
  stable,
  transform,
  type VersionSpec
} from '../builders.js'

describe('a repair', () => {
  const main = classModule('main')
  const named = (from: number): ModuleWithSourceVersion => ({ ...classModule(`from-${from}`), from })
  const implied = (from: number): ModuleWithSourceVersion => ({ ...main, from, isImplied: true })

  /** Assigns the modules of a release that supersedes all `bad` versions, which follow version 1. */
  async function assign(modules: ModuleWithSourceVersion[], bad: VersionSpec[] = [transform]) {
    const log = createLog(shopAndMail, ...bad)
    const place = computeReleaseAncestry(log, { stable: 1 })
    const change = async ({ facts: { newClass } }: ModuleWithSourceVersion) =>
      ({ fields: { oldClass: newClass, newClass } }) as ClassChange
    const built = await assignSourceVersions(modules, log, place, change)
    return {
      upgrades: built.map(each => `${each.sourceVersion} ${each.module.source}`),
      missing: listVersionsWithMissingClassUpgrades(built, log, 1, place.supersedes)
    }
  }

  it('uses a module for the last good version, unless another module is named for it', async () => {
    expect(await assign([main])).toEqual({ upgrades: ['1 main.ts'], missing: [2] })
    expect(await assign([main, named(2)])).toEqual({ upgrades: ['2 from-2.ts', '1 main.ts'], missing: [] })
    expect(await assign([main, named(1)])).toEqual({ upgrades: ['2 main.ts', '1 from-1.ts'], missing: [] })
  })

  it('refuses a module that no peer would use', async () => {
    await expect(assign([main, named(1), named(2)])).rejects.toThrow('No peer would use main.ts')
    await expect(assign([named(1), { ...main, from: 1 }])).rejects.toThrow('No peer would use main.ts')
  })

  it.each<[string, ModuleWithSourceVersion[], VersionSpec[], string[]]>([
    ['prefers the named module where two modules fit', [main, named(2)], [patch], ['2 from-2.ts', '1 main.ts']],
    [
      'uses the main module where no named one fits',
      [main, named(2)],
      [patch, transform],
      ['3 main.ts', '2 from-2.ts', '1 from-2.ts']
    ],
    [
      'uses the main module for a version that it reads',
      [implied(2), implied(1), main],
      [transform],
      ['2 main.ts', '1 main.ts']
    ],
    [
      'prefers a named module with the same layout to --reads',
      [main, implied(3), named(2)],
      [transform, patch],
      ['3 from-2.ts', '2 from-2.ts', '1 main.ts']
    ],
    ['accepts the same module twice', [named(1), named(1), named(2)], [transform], ['2 from-2.ts', '1 from-1.ts']],
    ['keeps a module from an excluded version', [{ ...main, notFrom: [2] }], [patch], ['1 main.ts']]
  ])('%s', async (_, modules, bad, upgrades) => {
    expect((await assign(modules, bad)).upgrades).toEqual(upgrades)
  })

  it('lacks an upgrade from a version that changed another class', async () => {
    expect(await assign([classModule('mail', { newClass: 'Mail' })])).toEqual({
      upgrades: ['2 mail.ts', '1 mail.ts'],
      missing: [2]
    })
  })

  it.each<[VersionSpec, number[]]>([
    [patch, []],
    [transform, [2]],
    [{ contract: 'b' }, [2]],
    [{ ...programRelease, back: 'exact' }, []],
    [{ ...programRelease, back: 'copy' }, [2]]
  ])('reuses a module only on the same layout: after %j, it lacks the source versions %j', async (bad, missing) => {
    expect(await assign([main], [bad])).toMatchObject({ missing })
  })
})

it.each([
  ['class', classModule, [firstVersion, patch, transform]],
  ['program', programModule, [programRelease, { back: 'exact' } as const, programRelease]]
])('refuses the old code of a %s on a newer layout', (_, build, versions) => {
  const release = (code: string, from: number) => () =>
    assertNoOldCodeOnNewerState(build(code), createLog(...versions), from)
  expect(release('v1', 3)).toThrow(/^v1.ts is the code of version 1, but the state of version 3 .* add --reads 3/)
  for (const allowed of [release('v1', 2), release('v3', 3), release('new', 3)]) expect(allowed).not.toThrow()
})

describe('a transform', () => {
  const release =
    (...versions: VersionSpec[]) =>
    () =>
      assertNoTransformOutsideStableChannel(createLog(...versions))

  it('needs the stable channel', () => {
    expect(release(firstVersion, beta(1, transform))).toThrow('can bring a transform: add stable to --channel.')
    expect(release(programRelease, beta(1, transform))).toThrow('or write it as a step in `migrations`.')
    expect(release(firstVersion, { ...transform, channels: { stable: 1, beta: 1 } })).not.toThrow()
  })

  it('can be repaired in another channel', () => {
    expect(release(firstVersion, transform, beta(1, { ...transform, supersedes: [2] }))).not.toThrow()
  })

  const repair = { supersedes: [2] }
  const joining = { channels: { stable: 3, beta: 2 } }
  const leftOut = (version: number, sourceVersion: number) => ({
    sourceVersion,
    cause: `Version ${version} converts the data, but this release would leave that out at peers with version ${sourceVersion}.`
  })
  const repeated = (version: number, sourceVersion: number) => ({
    sourceVersion,
    cause: `Peers with version ${sourceVersion} may already have run the transform of version ${version}, which this release could repeat.`
  })

  it.each<[string, VersionSpec[], number[], Array<{ sourceVersion: number }>]>([
    ['a repair lacks it', [firstVersion, transform, repair], [1, 2], [leftOut(2, 1)]],
    ['a repair lacks the --migrate of a program', [programRelease, legacyMigration, repair], [1, 2], [leftOut(2, 1)]],
    ['one channel has not had it', [firstVersion, beta(1), stable(1, transform), joining], [3, 2], [leftOut(3, 2)]],
    [
      'a new contract follows it in one channel',
      [firstVersion, beta(1), stable(1, transform), { ...joining, ...direct('b') }],
      [3, 2],
      [leftOut(3, 2)]
    ],
    [
      'a release for both channels has one too',
      [firstVersion, beta(1), stable(1, transform), { ...joining, ...transform }],
      [3, 2],
      [leftOut(3, 2), repeated(3, 3)]
    ],
    [
      'a revert has kept the converted data',
      [firstVersion, transform, { ...repair, reverts: true }, transform],
      [3],
      [repeated(2, 3)]
    ]
  ])('needs a decision if %s', (_, versions, builtOn, undecided) => {
    const log = createLog(...versions)
    expect(findSkippedOrRepeatedTransforms(log, builtOn, [])).toEqual(undecided)
    expect(
      findSkippedOrRepeatedTransforms(
        log,
        builtOn,
        undecided.map(each => each.sourceVersion)
      )
    ).toEqual([])
  })

  it.each<[string, VersionSpec[], number[]]>([
    ['it follows another one', [firstVersion, transform, transform], [2]],
    ['the repair has its own', [firstVersion, transform, { ...repair, ...transform }], [1, 2]],
    ['the repair is the old code', [firstVersion, transform, { ...repair, code: 'v1' }], [1, 2]],
    ['the repair drops the new contract', [firstVersion, direct('b'), repair], [1, 2]],
    [
      'the repair has it as a step',
      [programRelease, legacyMigration, { ...repair, steps: { gone: ['version 2'] } }],
      [1, 2]
    ],
    [
      'the other channel gets the upgrade to the new contract',
      [firstVersion, beta(1), stable(1, direct('b')), joining],
      [3, 2]
    ]
  ])('needs no decision if %s', (_, versions, builtOn) => {
    expect(findSkippedOrRepeatedTransforms(createLog(...versions), builtOn, [])).toEqual([])
  })
})
