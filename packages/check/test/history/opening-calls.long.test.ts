import { describe, expect, it } from 'vitest'
import { assertPassed } from '../../src/index.js'
import { createChecker } from '../replay/planted-mistake.js'
import { checkWithFixedSeed } from '../fixed-seed.js'
import { correctLogins, listing, patchVault, Vault } from './logins.js'

describe('opening calls', () => {
  it.each(Object.entries({ 'a login that returns a token': patchVault(Vault), ...correctLogins }))(
    'let every method succeed after %s',
    async (_, checked) => {
      const report = await checkWithFixedSeed({ ...checked, budget: { histories: 10 } })
      assertPassed(report)
      expect(report.gaps.filter(({ kind }) => kind === 'neverSucceeded')).toEqual([])
    }
  )

  it('also begin a history with a large state', async () => {
    const { failure } = await createChecker(patchVault(listing(30))).examine({ kind: 'history', number: 14 })
    expect(failure?.transcript).toMatch(/begin after \d+ commands/)
  })
})
