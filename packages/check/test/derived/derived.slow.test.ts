import { describe, expect, it } from 'vitest'
import { describeReport } from '../../src/index.js'
import { checkWithFixedSeed } from '../fixed-seed.js'
import { correctUpgrades, upgradeWithCoverageGaps } from './upgrades.js'

describe('without a specification, the check', () => {
  it.each(Object.entries(correctUpgrades))('passes one history of %s', async (_, checked) => {
    const report = await checkWithFixedSeed({ ...checked, path: '1' })
    expect(report, describeReport(report)).toMatchObject({ passed: true, unspecified: [] })
  })

  it('accepts a value that is filled in for an old caller after the switch, and survives the rollback', async () => {
    const report = await checkWithFixedSeed({
      ...correctUpgrades['a null that `up` fills in']!,
      seed: 514_339_815,
      path: '2'
    })
    expect(report.passed, describeReport(report)).toBe(true)
  })

  it('lists a declared loss among its gaps, which the signers see', async () => {
    const report = await checkWithFixedSeed({ ...correctUpgrades['a declared erasure']!, budget: { histories: 1 } })
    expect(describeReport(report)).toMatch(/The author has declared these losses.*: save loses the rank in version 2/)
  })

  it('reports a stored name without entries, and a method that refuses every call', async () => {
    const { gaps } = await checkWithFixedSeed({ ...upgradeWithCoverageGaps, budget: { histories: 1 } })
    expect(gaps.filter(({ kind }) => kind === 'neverStored' || kind === 'alwaysRefused')).toEqual([
      { kind: 'alwaysRefused', subject: 'future.clear of version 2' },
      { kind: 'neverStored', subject: '"drafts" of version 2' }
    ])
  })
})
