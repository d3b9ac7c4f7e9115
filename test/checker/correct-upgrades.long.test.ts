import { describe, expect, it } from 'vitest'
import { describeReport } from '../../packages/check/src/index.js'
import { correctHandwritten } from '../../packages/check/test/handwritten/upgrades.js'
import { checkWithFixedSeed } from '../../packages/check/test/fixed-seed.js'
import { seed as runSeed } from '../draw.js'
import { propertyRuns } from '../property-budget.js'
import { listSearches, upgrades } from './all-correct.js'

describe(`with INSTAR_SEED=${runSeed}, the check passes`, () => {
  it.each(upgrades)('%s', async (name, upgrade) => {
    for (const { seed, histories } of listSearches(`check ${name}`)) {
      const report = await checkWithFixedSeed({ ...upgrade, seed, budget: { histories } })
      expect(report.failure ?? report.unrepeated, describeReport(report)).toBeUndefined()
    }
  })
})

// These classes are so small that each run can afford the later kinds of history, such as those with several callers.
describe('in its later histories too, the check passes', () => {
  it.each(Object.entries(correctHandwritten))('%s', async (_, { versions, specifications = [] }) => {
    const report = await checkWithFixedSeed({
      versions,
      specifications,
      budget: { histories: propertyRuns(10, 50) }
    })
    expect(report.passed, describeReport(report)).toBe(true)
  })
})
