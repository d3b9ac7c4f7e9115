import { describe, expect, it } from 'vitest'
import { defineNetwork, describeReport } from '../../src/index.js'
import { judgeRelease } from '../release/verdict.js'
import { checkWithFixedSeed } from '../fixed-seed.js'
import { correctReleases, handMadeIndex } from './releases.js'

describe('with collections, the check', () => {
  it.each([
    'a patch of a class with a unique index',
    'an extension of a strict collection',
    'a changed key',
    'a converter with a lookup',
    'an adopted sublevel whose hand-made index is still written',
    'twins'
  ])('reaches each method and the upgrade of %s', async name => {
    const report = await checkWithFixedSeed({ ...correctReleases[name]!, budget: { histories: 1 } })
    expect(report.passed, describeReport(report)).toBe(true)
    expect(report.gaps.filter(each => each.kind === 'neverSucceeded' || each.kind === 'neverUpgraded')).toEqual([])
  })

  it('accepts that a rollback brings back the dropped data of entries that the trial has not written', async () => {
    const [running, released] = correctReleases['a declared loss of a field']!.versions
    expect((await judgeRelease(running, released!, {}, [], { histories: 60 })).fault).toBeUndefined()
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
    const report = await checkWithFixedSeed({ versions, specifications: [network], budget: { histories: 8 } })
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
})
