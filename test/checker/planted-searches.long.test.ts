import { describe, expect, it } from 'vitest'
import { sampledCorpus } from '../../packages/check/test/corpus/table.js'
import {
  expectFinding,
  findReleaseFault,
  searchFailure,
  type PlantedMistake
} from '../../packages/check/test/replay/planted-mistake.js'
import { checkWithFixedSeed } from '../../packages/check/test/fixed-seed.js'
import { plantedMistakes, toPlantedMistake } from './all-planted.js'

describe.each(Object.entries(plantedMistakes))('in the group %s, the search finds', (_, mistakes) => {
  it.each(Object.entries<PlantedMistake>(mistakes))('%s', async (_, mistake) => {
    expectFinding(await searchFailure(mistake), mistake)
    if (mistake.release !== undefined) expect((await findReleaseFault(mistake))?.text).toMatch(mistake.release)
  })
})

describe('in the corpus, the search finds', () => {
  it.each(sampledCorpus)('$name: $planted', async each => {
    const mistake = toPlantedMistake(each)
    // Only the reruns of a whole check show that a failure depends on chance.
    const failure =
      each.needs === 'chance' ? (await checkWithFixedSeed(each.wrong)).failure : await searchFailure(mistake)
    expectFinding(failure, mistake)
  })
})
