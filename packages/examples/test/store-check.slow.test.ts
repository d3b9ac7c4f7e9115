import { checkUpgrade, describeReport } from '@instar/check'
import { describe, expect, it } from 'vitest'
import upgrade from '../src/store/causal-store.js'
import specification from '../src/store/causal-store.specification.js'
import first from '../src/store/store.js'

describe('upgrade check', () => {
  it('passes the store', async () => {
    const report = await checkUpgrade({
      versions: [first, upgrade],
      specifications: [specification],
      seed: 1,
      budget: { histories: 2 }
    })
    expect(report.passed, describeReport(report)).toBe(true)
  })
})
