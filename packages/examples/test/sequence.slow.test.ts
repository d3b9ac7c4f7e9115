import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import { arbitraryHistories, validateHistory, type Example } from './histories.js'
import { right } from './sequence-examples.js'

const lengths = { minLength: 5, maxLength: 40 }

describe('every sequence of calls and events', () => {
  it.each(Object.keys(right))(
    'of %s gets the same answers as the reference, or declared refusals (R7, R8, R10)',
    async name => {
      const example = right[name] as Example
      await fc.assert(
        fc.property(arbitraryHistories(example, lengths), async history => {
          expect(await validateHistory(example, history)).toBeUndefined()
        }),
        { numRuns: propertyRuns(3, 800) }
      )
    }
  )
})
