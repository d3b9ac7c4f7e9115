import { describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import { checkUpgrade, defineNetwork, describeReport } from '../../src/index.js'
import { judgeRelease } from '../release/verdict.js'
import { correctReleases, faultyReleases, handMadeIndex, type Release } from './releases.js'

const judge = ({ versions: [running, released] }: Release, histories?: number) =>
  judgeRelease(running, released!, {}, [], { ...(histories && { histories }) })

describe('with collections, the check', () => {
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

  it('reports no erasure for a field that `up` shortens on purpose', async () => {
    const report = await checkUpgrade({ ...correctReleases['a declared loss of a field']!, seed: 77, path: '7' })
    expect(report.passed, describeReport(report)).toBe(true)
  })

  it('accepts that a rollback brings back the dropped data of entries that the trial has not written', async () => {
    expect((await judge(correctReleases['a declared loss of a field']!, 60)).fault).toBeUndefined()
  })

  it.each(['a renamed field', 'a patch that adds a unique index'])('passes %s in a network', async name => {
    const { versions } = correctReleases[name]!
    const network = defineNetwork({
      nodes: ['ada', 'ben'],
      actions: {
        save: ({ at, pick }) =>
          at(versions[0].contract)['save']!(pick([1, 2]), { title: '', owner: 'ada', at: new Date(0) })
      }
    })
    const report = await checkUpgrade({ versions, specifications: [network], seed: 1, budget: { histories: 8 } })
    expect(report.passed, describeReport(report)).toBe(true)
  })

  it.each(['abandoned', 'abandonedInExtension'] as const)('stops a release whose hand-made index is %s', async name => {
    const [running, released] = handMadeIndex[name].versions
    const { fault } = await judgeRelease(running, released)
    expect(fault?.text).toMatch(/^after a rollback/)
    expect(fault?.remedy).toMatch(/no longer writes 'byOwner'.*Keep writing.*--back copy/)
    expect(
      (await judgeRelease(running, released, { rollsBackData: false }, [], { histories: 4 })).fault
    ).toBeUndefined()
  })

  it('names a new query that reads a hand-made index which the old data lacks', async () => {
    const message = /miss the records from before the upgrade: ofOwner reads 'byOwner'/
    expect((await judge(handMadeIndex.added, 4)).missed).toMatch(message)
    expect(describeReport(await checkUpgrade({ ...handMadeIndex.added, seed: 1, budget: { histories: 4 } }))).toMatch(
      message
    )
  })
})
