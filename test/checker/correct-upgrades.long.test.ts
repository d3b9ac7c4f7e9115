// A finding stops a release, so the check must never refuse a correct upgrade. The store has its own test with 20 seeds.
import { isStatePreservingVersion, type TestVersions } from '@instar/simulator-runtime/internal'
import { describe, expect, it } from 'vitest'
import { createSeededRandom, seed as runSeed } from '../draw.js'
import { examples } from '../../packages/examples/test/checked-examples.js'
import { checkUpgrade, describeReport } from '../../packages/check/src/index.js'
import { listCorrectedUpgrades } from '../../packages/check/test/corpus/table.js'
import { correctReleases } from '../../packages/check/test/collections/releases.js'
import { correctUpgrades } from '../../packages/check/test/derived/upgrades.js'
import { releaseHistoryCount } from '../../packages/check/src/release/check-release.js'
import type { ReleaseTerms } from '../../packages/check/src/release/release-checker.js'
import { judgeRelease } from '../../packages/check/test/release/verdict.js'
import { fixtures } from './fixtures.js'

const corpus = listCorrectedUpgrades().map(
  ({ of, corrected }) => [`the correction of ${of.split(',')[0]}`, corrected] as const
)
const upgrades = [...Object.entries({ ...examples, ...fixtures, ...correctUpgrades, ...correctReleases }), ...corpus]

/**
 * The number of histories for each of the 20 seeds. The default check of all upgrades with all seeds would take half a day. So most seeds
 * run a short check, and one goes on to the later kinds of history, such as those with a large state.
 */
const historyCounts = [30, ...Array.from({ length: 19 }, () => 3)]

describe(`with 20 seeds (INSTAR_SEED=${runSeed}), the check passes`, () => {
  it.each(upgrades)('%s', async (name, upgrade) => {
    const random = createSeededRandom(`check ${name}`)
    for (const histories of historyCounts) {
      const seed = Math.floor(random() * 2 ** 31)
      const report = await checkUpgrade({ ...upgrade, seed, budget: { histories, timeMs: Infinity } })
      expect(report.failure ?? report.unrepeated, describeReport(report)).toBeUndefined()
    }
  })
})

describe(`with 20 seeds (INSTAR_SEED=${runSeed}), the check of a release lets each step pass in`, () => {
  it.each(upgrades)('%s', async (name, upgrade) => {
    const random = createSeededRandom(`release ${name}`)
    // These lists hold definitions, and no paths of modules.
    const versions = upgrade.versions as TestVersions
    const specifications = (upgrade.specifications ?? []) as NonNullable<Parameters<typeof judgeRelease>[3]>
    const steps = versions.slice(1).map((next, i) => [versions[i]!, next] as const)
    for (const [running, released] of steps) {
      const names = new Set([running, released].map(each => (each.instar === 'class' ? each : each.to).contract))
      const calls = specifications.filter(each => each?.instar === 'calls' && names.has(each.contract))
      for (const count of historyCounts) {
        const search = { seed: Math.floor(random() * 2 ** 31), histories: Math.min(count, releaseHistoryCount) }
        const { fault } = await judgeRelease(running, released, toTerms(released), calls, search)
        expect(fault, JSON.stringify(search)).toBeUndefined()
      }
    }
  })
})

/** Returns the terms that `instar release` chooses by default, as far as `judgeRelease` does not assume them. */
function toTerms(released: TestVersions[number]): Partial<ReleaseTerms> {
  if (released.instar === 'class' || isStatePreservingVersion(released)) return { sharesState: true }
  const { reverse, map } = released
  return {
    rollsBackData: (reverse ?? map) !== undefined,
    losesInRollback: reverse !== undefined && reverse.loses !== 'nothing'
  }
}
