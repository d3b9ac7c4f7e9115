import { describe, expect, it } from 'vitest'
import { propertyRuns, propertyTimeout } from '../../../../test/property-budget.js'
import { checkUpgrade, describeReport } from '../../src/index.js'
import { judgeRelease } from '../release/verdict.js'
import { correctReleases, faultyReleases, type Release } from './releases.js'

const judge = ({ versions: [running, released] }: Release, histories?: number) =>
  judgeRelease(running, released!, {}, [], { ...(histories && { histories }) })

describe('with collections, the check', { timeout: propertyTimeout(120_000) }, () => {
  it.each(Object.entries(correctReleases))('passes %s', async (_, release) => {
    const histories = propertyRuns(4, 60)
    const report = await checkUpgrade({ ...release, seed: 1, budget: { histories } })
    expect(report.passed, describeReport(report)).toBe(true)
    expect(report.gaps.filter(each => each.kind === 'neverSucceeded' || each.kind === 'neverUpgraded')).toEqual([])
    expect((await judge(release, histories)).fault).toBeUndefined()
  })

  it.each(Object.entries(faultyReleases))('finds %s', async (_, { kind, message, release, ...checked }) => {
    const report = await checkUpgrade({ ...checked, seed: 1 })
    expect(`${report.failure?.text}\n${report.failure?.remedy}`, describeReport(report)).toMatch(message)
    expect(report.failure?.kind).toBe(kind)
    if (release !== undefined) expect((await judge(checked)).fault?.text).toMatch(release)
  })
})
