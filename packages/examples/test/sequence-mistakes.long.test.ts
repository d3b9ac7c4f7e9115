import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { arbitraryHistories, validateHistory } from './histories.js'
import { mistakes } from './sequence-examples.js'

describe('the search for a wrong sequence finds', () => {
  it.each(Object.entries(mistakes))('%s', async (_, example) => {
    const run = fc.assert(
      fc.property(arbitraryHistories(example, { minLength: 20, maxLength: 60 }), async history => {
        expect(await validateHistory(example, history)).toBeUndefined()
      }),
      { numRuns: 300, seed: 1, endOnFailure: true }
    )
    await expect(run).rejects.toThrow('Property failed')
  })
})
