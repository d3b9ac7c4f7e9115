import { describe, expect, it } from 'vitest'
import { describeReport } from '../../src/index.js'
import { judgeRelease, replayRelease } from '../release/verdict.js'
import type { WrittenHistory } from '../replay/written-history.js'
import { checkWithFixedSeed } from '../fixed-seed.js'
import { correctReleases, faultyReleases, handMadeIndex } from './releases.js'

describe('with collections, the check', () => {
  // The long job checks all correct releases.
  it.each(['a patch that adds a unique index', 'a changed key', 'a dropped collection', 'twins with a specification'])(
    'passes one history of %s',
    async name => {
      const report = await checkWithFixedSeed({ ...correctReleases[name]!, path: '1' })
      expect(report.passed, describeReport(report)).toBe(true)
    }
  )

  it('reports no erasure for a field that `up` shortens on purpose', async () => {
    const report = await checkWithFixedSeed({
      ...correctReleases['a declared loss of a field']!,
      seed: 77,
      path: '7'
    })
    expect(report.passed, describeReport(report)).toBe(true)
  })

  it.each(['abandoned', 'abandonedInExtension'] as const)('stops a release whose hand-made index is %s', async name => {
    const [running, released] = handMadeIndex[name].versions
    const history: WrittenHistory = {
      steps: ['upgrade', ['v1.save', 'a', { title: '', owner: 'ada' }]],
      probes: [['v1.ofOwner', 'ada']]
    }
    const { fault } = await replayRelease(history, running, released)
    expect(fault?.text).toMatch(/^after a rollback/)
    expect(fault?.remedy).toMatch(/no longer writes 'byOwner'.*Keep writing.*--back copy/)
    expect((await replayRelease(history, running, released, { rollsBackData: false })).fault).toBeUndefined()
  })

  it('finds the harm of untyped data that a rollback leaves behind', async () => {
    const [running, released] = faultyReleases['untyped data that a rollback leaves behind']!.versions
    const { violations } = await judgeRelease(running, released!, {}, [], { histories: 4 })
    expect(violations).toMatchObject([{ kind: 'leftover', text: expect.stringContaining('add unchanged') }])
  })

  it('names a new query that reads a hand-made index which the old data lacks', async () => {
    const message = /miss the records from before the upgrade: ofOwner reads 'byOwner'/
    const [running, released] = handMadeIndex.added.versions
    expect((await judgeRelease(running, released, {}, [], { histories: 1 })).harms).toMatchObject([
      { kind: 'index', subject: 'byOwner' }
    ])
    expect(describeReport(await checkWithFixedSeed({ ...handMadeIndex.added, budget: { histories: 1 } }))).toMatch(
      message
    )
  })
})
