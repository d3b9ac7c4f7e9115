import { describe, expect, it } from 'vitest'
import { describeReport } from '../../packages/check/src/index.js'
import { expectFinding, searchFailure } from '../../packages/check/test/replay/planted-mistake.js'
import { checkWithFixedSeed } from '../../packages/check/test/fixed-seed.js'
import { createSeededRandom, isSampledRun, seed as runSeed } from '../draw.js'
import { upgradesWithoutFixtures } from './all-correct.js'
import { plantedMistakes } from './all-planted.js'

// The fifteenth history is the first with a large state.
const histories = isSampledRun ? 15 : 200

describe(`in ${histories} histories with INSTAR_SEED=${runSeed}, the check passes`, () => {
  it.each(upgradesWithoutFixtures)('%s', async (name, upgrade) => {
    const seed = Math.floor(createSeededRandom(`later histories of ${name}`)() * 2 ** 31)
    const report = await checkWithFixedSeed({ ...upgrade, seed, budget: { histories } })
    expect(report.failure ?? report.unrepeated, describeReport(report)).toBeUndefined()
  })
})

describe('with other seeds too, the search finds an erasure within five histories if', () => {
  it.each(Object.entries(plantedMistakes.erasures))('%s', async (_, mistake) => {
    for (let seed = 2; seed <= (isSampledRun ? 4 : 20); seed++)
      expectFinding(await searchFailure({ ...mistake, seed }), mistake)
  })
})
