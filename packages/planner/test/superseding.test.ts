import { defined, appendVersion, type ClassUpgrade, type VersionLog } from '@instar/core'
import { describe, expect, it } from 'vitest'
import { type PeerStatus } from '@instar/node/control'
import type { ClassChange } from '../src/draft/class-change.js'
import { choosePlace, placeAfter } from '../src/draft/place-on-path.js'
import { assignSourceVersions, versionsWithoutUpgrade, type ModuleFrom } from '../src/draft/superseding.js'

const network = '0'.repeat(64)
const at = '2030-01-01T00:00:00.000Z'

function upgradeOf(oldClass: string | undefined, newClass: string, bundle: string): ClassUpgrade {
  return {
    ...defined({ oldClass }),
    newClass,
    bundle: bundle.repeat(64).slice(0, 64),
    entry: 'a.mjs',
    compatible: false,
    transform: 'none',
    state: 'managed',
    durability: 'os',
    back: 'none',
    schedule: { strategy: { type: 'eager' }, deadline: at, deadlineSpreadMs: 0 },
    probationMs: 0,
    stableMs: 0,
    retirement: { quietMs: 0 }
  }
}

/** The class Set changes in versions 2 and 3. The class Queue changes only in version 2. */
const log = [
  [upgradeOf(undefined, 'Set', 'a'), upgradeOf(undefined, 'Queue', 'b')],
  [upgradeOf('Set', 'Set', 'c'), upgradeOf('Queue', 'Queue', 'd')],
  [upgradeOf('Set', 'Set', 'e')]
].reduce<VersionLog>(
  (before, classes, i) =>
    appendVersion(before, {
      ...{ format: 1, network, version: i + 1, previous: before.at(-1)?.chainId ?? network },
      ...{ title: 'one', notes: '', createdAt: at, runtime: '>=0.0.0', supersedes: [], classes }
    }),
  []
)

/** Assigns modules such as `Set` or `Set@2`, and returns each source version with its module. */
async function assign(mainBase: number, sources: readonly string[], versions = log) {
  const modules = sources.map(source => {
    const [newClass, from] = source.split('@')
    return { source, facts: { newClass }, from: from && Number(from) } as ModuleFrom
  })
  const change = async ({ facts: { newClass } }: ModuleFrom) =>
    ({ fields: { oldClass: newClass, newClass } }) as ClassChange
  const place = placeAfter(versions, { stable: mainBase })
  const built = await assignSourceVersions(modules, versions, place, change)
  return {
    upgrades: built.map(each => `${each.sourceVersion} ${each.module.source}`),
    missing: versionsWithoutUpgrade(built, versions, mainBase, place.supersedes)
  }
}

function withFourth(upgrade: Partial<ClassUpgrade>, supersedes: number[] = []): VersionLog {
  const { descriptor, chainId } = log[2]!
  const classes = [{ ...upgradeOf('Set', 'Set', 'f'), compatible: true, transform: 'none' as const, ...upgrade }]
  return appendVersion(log, { ...descriptor, version: 4, previous: chainId, supersedes, classes })
}

function mainBaseOf(versions: VersionLog, supersedes: number): number {
  const status = { running: {}, host: {}, versions: [], peers: [] } as unknown as PeerStatus
  return choosePlace(versions, status, { supersedes }).mainBase
}

describe('a repair', () => {
  it('also supersedes the versions that a superseded repair has superseded', () => {
    expect(mainBaseOf(withFourth({}), 4)).toBe(3)
    expect(mainBaseOf(withFourth({}, [3, 2]), 4)).toBe(1)
  })

  it.each([1, 4])('cannot supersede version %i of three', version => {
    expect(() => mainBaseOf(log, version)).toThrow(`Version ${version} cannot be superseded`)
  })

  it('uses a module for the last good version, unless another module is named for it', async () => {
    expect(await assign(2, ['Set'])).toEqual({ upgrades: ['2 Set'], missing: [3] })
    expect(await assign(2, ['Set', 'Set@3'])).toEqual({ upgrades: ['3 Set@3', '2 Set'], missing: [] })
    expect(await assign(2, ['Set', 'Set@2'])).toEqual({ upgrades: ['3 Set', '2 Set@2'], missing: [] })
    await expect(assign(2, ['Set', 'Set@2', 'Set@3'])).rejects.toThrow('No peer would use Set')
  })

  it('lacks an upgrade from a version that changed another class', async () => {
    expect(await assign(2, ['Queue'])).toEqual({ upgrades: ['3 Queue', '2 Queue'], missing: [3] })
  })

  const program = { files: {}, run: ['a'], ready: '/', config: [] }
  it.each<[Partial<ClassUpgrade>, number[]]>([
    [{}, []],
    [{ transform: 'whole' }, [4]],
    [{ compatible: false }, [4]],
    [{ program, back: 'exact' }, []],
    [{ program, back: 'copy' }, [4]]
  ])('reuses a module only on the same layout: after %j, it lacks the source versions %j', async (upgrade, missing) => {
    expect(await assign(3, ['Set'], withFourth(upgrade))).toMatchObject({ missing })
  })
})
