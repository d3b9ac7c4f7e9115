import { isStatePreservingVersion, type TestVersions } from '@instar/simulator-runtime/internal'
import { describe, expect, it } from 'vitest'
import { seed as runSeed } from '../draw.js'
import { roundHistoriesMin } from '../../packages/check/src/history/slices.js'
import type { ReleaseTerms } from '../../packages/check/src/release/release-checker.js'
import { judgeRelease } from '../../packages/check/test/release/verdict.js'
import { listSearches, upgrades } from './all-correct.js'

describe(`with INSTAR_SEED=${runSeed}, the check of a release lets each step pass in`, () => {
  it.each(upgrades)('%s', async (name, upgrade) => {
    // These lists hold definitions, and no paths of modules.
    const versions = upgrade.versions as TestVersions
    const specifications = (upgrade.specifications ?? []) as NonNullable<Parameters<typeof judgeRelease>[3]>
    const steps = versions.slice(1).map((next, i) => [versions[i]!, next] as const)
    for (const [i, [running, released]] of steps.entries()) {
      const names = new Set([running, released].map(each => (each.instar === 'class' ? each : each.to).contract))
      const calls = specifications.filter(each => each?.instar === 'calls' && names.has(each.contract))
      for (const { seed, histories } of listSearches(`release ${i} of ${name}`)) {
        const search = { seed, histories: Math.min(histories, roundHistoriesMin) }
        const { fault, harms, violations } = await judgeRelease(running, released, toTerms(released), calls, search)
        expect({ fault, harms, violations }, JSON.stringify(search)).toEqual({})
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
