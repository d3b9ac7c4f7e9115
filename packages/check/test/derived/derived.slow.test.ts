import { describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import { checkUpgrade, describeReport } from '../../src/index.js'
import { correctUpgrades, faultyUpgrades, upgradeWithCoverageGaps } from './upgrades.js'
import { erasingServices } from './write-backs.js'

describe('without a specification, the check', () => {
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
    expect(`${report.failure?.text}\n${report.failure?.remedy}`, describeReport(report)).toMatch(message)
    expect(report.failure?.kind).toBe(kind)
  })

  it.each(Object.entries(erasingServices))('finds an erasure within five histories if %s', async (_, checked) => {
    for (let seed = 1; seed <= propertyRuns(1, 20); seed++) {
      const report = await checkUpgrade({ ...checked, seed, budget: { histories: 5 } })
      expect(report.failure?.kind, describeReport(report)).toBe('erasure')
    }
  })

  it('accepts a value that is filled in for an old caller after the switch, and survives the rollback', async () => {
    const report = await checkUpgrade({
      ...correctUpgrades['a null that `up` fills in']!,
      seed: 514_339_815,
      path: '2'
    })
    expect(report.passed, describeReport(report)).toBe(true)
  })

  it('lists a declared loss among its gaps, which the signers see', async () => {
    const report = await checkUpgrade({ ...correctUpgrades['a declared erasure']!, seed: 1, budget: { histories: 1 } })
    expect(describeReport(report)).toMatch(/The author has declared these losses.*: save loses the rank in version 2/)
  })

  it('reports a stored name without entries, and a method that refuses every call', async () => {
    const { gaps } = await checkUpgrade({ ...upgradeWithCoverageGaps, seed: 1, budget: { histories: 6 } })
    expect(gaps.filter(({ kind }) => kind === 'neverStored' || kind === 'alwaysRefused')).toEqual([
      { kind: 'alwaysRefused', subject: 'future.clear of version 2' },
      { kind: 'neverStored', subject: '"drafts" of version 2' }
    ])
  })
})
