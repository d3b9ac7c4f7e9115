import { describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import { roundHistoriesMin } from '../../src/history/slices.js'
import {
  changingReleases,
  createCentsRelease,
  createShopRelease,
  passingReleases,
  stoppedReleases
} from './releases.js'
import { judgeRelease } from './verdict.js'

const histories = propertyRuns(4, roundHistoriesMin)

describe('in its generated histories, the check of a release', () => {
  it.for(stoppedReleases)('stops at %s for %s', async ([text, , running, released, terms]) => {
    const { fault } = await judgeRelease(running, released, terms)
    expect(fault?.text).toMatch(text)
    expect(fault?.steps.length).toBeGreaterThan(0)
  })

  it.for(changingReleases)('only shows %s', async ([, running, released, terms]) => {
    expect(await judgeRelease(running, released, terms, [], { histories })).toEqual({
      histories,
      planned: histories,
      change: expect.stringMatching(/^(get|put|build)\(.* returns .* instead of /) as string
    })
  })

  it.for(passingReleases)('passes %s', async ([, running, released, terms]) => {
    const verdict = await judgeRelease(running, released, terms, [], { histories })
    expect([verdict.histories, verdict.fault]).toEqual([histories, undefined])
  })

  it('takes no new record for an overwritten one, even if a counter has the hidden value', async () => {
    expect((await judgeRelease(...createShopRelease())).fault).toBeUndefined()
  })

  it.for([
    ['warns of', (price: number) => price * 100, { remark: expect.stringContaining('Math.round') as string }],
    ['stops at', (price: number) => Math.floor(price) * 100, { fault: expect.anything() as object }]
  ] as const)('%s a conversion to cents by %s', async ([, up, expected]) => {
    const { fault, remark } = await judgeRelease(...createCentsRelease(up))
    expect(fault === undefined ? { remark } : { fault }).toEqual(expected)
  })
})
