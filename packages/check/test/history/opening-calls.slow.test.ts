import { defineContract } from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
import { assertPassed, defineCalls, describeReport, type CheckUpgradeInit } from '../../src/index.js'
import { checkWithFixedSeed } from '../fixed-seed.js'
import { correctLogins, listing, loginWith, patchVault, Vault, vault } from './logins.js'

const check = (patch: typeof Vault, init: Partial<CheckUpgradeInit>) =>
  checkWithFixedSeed({ ...patchVault(patch), budget: { histories: 1 }, ...init })

describe('opening calls', () => {
  it('are suggested by a check that does not get past a login', async () => {
    expect(describeReport(await check(listing(2), { specifications: [] }))).toMatch(
      /never succeeded: .*v1\.put\. Use defineCalls .* a login/
    )
  })

  it('let most calls succeed', async () => {
    const puts = { tried: 0, done: 0 }
    class Counting extends Vault {
      override async put(key: string, note: string, token: string): Promise<void> {
        puts.tried++
        await super.put(key, note, token)
        puts.done++
      }
    }
    assertPassed(await check(Counting, {}))
    expect(puts.done / puts.tried).toBeGreaterThan(0.6)
  })

  it('let every method succeed after a login that sets a cookie and redirects', async () => {
    const checked = correctLogins['a login that redirects in a twin']!
    const report = await checkWithFixedSeed({ ...checked, budget: { histories: 1 } })
    assertPassed(report)
    expect(report.gaps.filter(({ kind }) => kind === 'neverSucceeded')).toEqual([])
  })

  it('are refused if one of them fails', async () => {
    await expect(check(Vault, { specifications: loginWith('1234') })).rejects.toThrow(
      'The opening calls of Vault failed: v1.login("1234") = Failed (Vault (version 1), login: wrong password). Correct opening in defineCalls.'
    )
  })

  it('are refused if no version has their contract', async () => {
    const other = defineCalls(defineContract('Safe', vault.methods), {})
    await expect(check(Vault, { specifications: [other] })).rejects.toThrow(/^defineCalls names Safe .* no version has/)
  })
})
