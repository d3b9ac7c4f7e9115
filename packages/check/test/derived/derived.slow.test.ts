import { describe, expect, it } from 'vitest'
import { propertyRuns, propertyTimeout } from '../../../../test/property-budget.js'
import { checkUpgrade, describeReport } from '../../src/index.js'
import { correctUpgrades, faultyUpgrades, upgradeWithCoverageGaps } from './upgrades.js'

describe('without a specification, the check', { timeout: propertyTimeout(120_000) }, () => {
  it.each(Object.entries(correctUpgrades))('passes %s', async (_, checked) => {
    const report = await checkUpgrade({
      ...checked,
      seed: 1,
      budget: { histories: propertyRuns(4, 200) }
    })
    expect(report, describeReport(report)).toMatchObject({ passed: true, unspecified: [] })
  })

  it.each(Object.entries(faultyUpgrades))('finds %s', async (_, { kind, message, ...checked }) => {
    const report = await checkUpgrade({ ...checked, seed: 1 })
    expect(report.failure?.text, describeReport(report)).toMatch(message)
    expect(report.failure?.kind).toBe(kind)
  })

  it('reports a stored name without entries, and a method that refuses every call', async () => {
    const { gaps } = await checkUpgrade({ ...upgradeWithCoverageGaps, seed: 1, budget: { histories: 6 } })
    expect(gaps.filter(({ kind }) => kind === 'neverStored' || kind === 'alwaysRefused')).toEqual([
      { kind: 'alwaysRefused', subject: 'future.clear of version 2' },
      { kind: 'neverStored', subject: '"drafts" of version 2' }
    ])
  })
})
