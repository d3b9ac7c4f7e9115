import { checkUpgrade, describeReport } from '@instar/check'
import { describe, expect, it } from 'vitest'
import { examples } from './checked-examples.js'

describe('upgrade check', () => {
  it.each(Object.entries(examples))('misses no specification in %s', async (_, example) => {
    expect((await checkUpgrade({ ...example, seed: 1, budget: { histories: 0 } })).unspecified).toEqual([])
  })

  // The long job checks all examples.
  it.each([
    'example A as twins',
    'example A in the interceptor model',
    'example A in the direct model, with a patch',
    'the tracker, with an extension and two derived upgrades',
    'the counter'
  ])('passes one history of %s', async name => {
    const report = await checkUpgrade({ ...examples[name]!, seed: 1, path: '1' })
    expect(report.passed, describeReport(report)).toBe(true)
  })
})
