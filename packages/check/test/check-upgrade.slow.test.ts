import { describe, expect, it } from 'vitest'
import { checkUpgrade, describeReport } from '../src/index.js'
import { correctHandwritten, forgetfulShadow } from './handwritten/upgrades.js'
import { checkWithFixedSeed } from './fixed-seed.js'

describe('the checker', () => {
  it.each(Object.entries(correctHandwritten))(
    'passes one history of %s',
    async (_, { unspecified = [], ...checked }) => {
      const report = await checkWithFixedSeed({ ...checked, path: '1' })
      expect(report, describeReport(report)).toMatchObject({ passed: true, histories: 1, unspecified })
    }
  )

  it('shows the shortest call sequence for a shadow that forgets to remove an entry, and can replay it', async () => {
    const { failure, plannedHistories } = await checkUpgrade({ ...forgetfulShadow, seed: 1 })
    expect(plannedHistories).toBe(400)
    expect(failure).toMatchObject({ kind: 'sequence', seed: 1 })
    expect(failure?.transcript).toMatchInlineSnapshot(`
        "2026-01-01 (times in UTC, the code runs in the time zone UTC)
        00:00:00   introduce 2
                     expected  v1 {}   v2 {}
                     real      v1 {}
        00:00:12   v2.tag("b", 1) = nothing   (the future simulation object of version 2)
                     expected  v1 {"b"}   v2 {"b" → 1}
                     real      v1 {"b"}   simulation object of v2 {"b" → 1}
        00:00:13   v1.remove("b") = true      (the object)
                     expected  v1 {}   v2 {}
                     real      v1 {}   simulation object of v2 {"b" → 1}
        00:00:14   v1.add("b") = nothing      (the object)
                     expected  v1 {"b"}   v2 {"b" → 0}
                     real      v1 {"b"}   simulation object of v2 {"b" → 1}
        00:00:14 → v2.tagOf("b") = 1          (the future simulation object of version 2)
                     expected  v1 {"b"}   v2 {"b" → 0}
                     real      v1 {"b"}   simulation object of v2 {"b" → 1}
        sequence: v2.tagOf("b") does not get the result of the class of version 2
          expected  0
          actual    1"
      `)
    const again = await checkUpgrade({ ...forgetfulShadow, seed: failure?.seed ?? 0, path: failure?.path ?? '' })
    expect(again.failure?.transcript).toBe(failure?.transcript)
    expect(again.histories).toBe(1)
  })
})
