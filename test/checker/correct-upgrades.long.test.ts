import { describe, expect, it } from 'vitest'
import { createSeededRandom, seed as runSeed } from '../draw.js'
import { checkUpgrade, describeReport } from '../../packages/check/src/index.js'
import { historyCounts, upgrades } from './all-correct.js'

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
