import { describe, expect, it } from 'vitest'
import { describeReport } from '../src/index.js'
import { versions } from './desk.js'
import { checkWithFixedSeed } from './fixed-seed.js'

describe('the report of a check', () => {
  it('lists what no call sequence has covered', async () => {
    const report = await checkWithFixedSeed({ versions, budget: { histories: 15 } })
    expect(report.passed, describeReport(report)).toBe(true)
    expect(describeReport(report).split('\n\n')[1]).toMatchInlineSnapshot(`
      "The check did not cover everything:
      - These methods never succeeded: v1.unlock. Use defineCalls in <module>.specification.ts to give opening calls, such as a login, or arguments.
      - These commands never changed the stored state: v1.remember. A class must keep its data in collections or ctx.state, not in fields. If it does, give the commands other arguments.
      - These queries always returned the same result: v1.remembered.
      - These lists never had two entries, so their order was not checked: the stored lists of v1, v1.overview().lamps.
      - The state only grew in these places: the number of entries in "log" of v1. If no command removes anything there, the disk will fill up.
      - These methods need a network: v1.tidy. Call them in the actions of defineNetwork."
    `)
  })
})
