import { checkUpgrade, describeReport } from '@instar/check'
import { describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import { listCorrectedUpgrades } from './table.js'

describe('the checker accepts the corrected version of', () => {
  it.each(listCorrectedUpgrades())('$of', async ({ corrected }) => {
    const report = await checkUpgrade({ ...corrected, seed: 1, budget: { histories: propertyRuns(5, 200) } })
    expect(report.passed, describeReport(report)).toBe(true)
  })
})
