// A finding stops a release, so the check must never refuse a correct upgrade. The store has its own test with 20 seeds.
import { examples } from '../../packages/examples/test/checked-examples.js'
import { listCorrectedUpgrades } from '../../packages/check/test/corpus/table.js'
import { correctReleases } from '../../packages/check/test/collections/releases.js'
import { correctUpgrades } from '../../packages/check/test/derived/upgrades.js'
import { fixtures } from './fixtures.js'

const corpus = listCorrectedUpgrades().map(
  ({ of, corrected }) => [`the correction of ${of.split(',')[0]}`, corrected] as const
)

/** All correct upgrades of the repository, with their names. */
export const upgrades = [
  ...Object.entries({ ...examples, ...fixtures, ...correctUpgrades, ...correctReleases }),
  ...corpus
]

/**
 * The number of histories for each of the 20 seeds. The default check of all upgrades with all seeds would take half a day. So most seeds
 * run a short check, and one goes on to the later kinds of history, such as those with a large state.
 */
export const historyCounts = [30, ...Array.from({ length: 19 }, () => 3)]
