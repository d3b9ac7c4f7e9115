// A finding stops a release, so the check must never refuse a correct upgrade. The store has its own tests.
import { examples } from '../../packages/examples/test/checked-examples.js'
import { listCorrectedUpgrades } from '../../packages/check/test/corpus/table.js'
import { correctReleases } from '../../packages/check/test/collections/releases.js'
import { correctUpgrades } from '../../packages/check/test/derived/upgrades.js'
import { createSeededRandom, isSampledRun } from '../draw.js'
import { fixtures } from './fixtures.js'

const corpus = listCorrectedUpgrades().map(
  ({ of, corrected }) => [`the correction of ${of.split(',')[0]}`, corrected] as const
)

/** The correct upgrades that were written as examples or as tests of the checker, with their names. */
export const upgradesWithoutFixtures = [
  ...Object.entries({ ...examples, ...correctUpgrades, ...correctReleases }),
  ...corpus
]

/** All correct upgrades of the repository, with their names. */
export const upgrades = [...upgradesWithoutFixtures, ...Object.entries(fixtures)]

/**
 * Returns the seeds with which this run checks an upgrade, each with its number of histories. They depend on the run's seed and on `name`.
 * A sampled run has two seeds. Other runs have 20, and the first goes on to the later kinds of history, such as those with a large state.
 */
export function listSearches(name: string): Array<{ readonly seed: number; readonly histories: number }> {
  const random = createSeededRandom(name)
  const counts = isSampledRun ? [3, 1] : [30, ...Array.from({ length: 19 }, () => 3)]
  return counts.map(histories => ({ seed: Math.floor(random() * 2 ** 31), histories }))
}
