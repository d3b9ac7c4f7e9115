import { describe, expect, it } from 'vitest'
import { describeReport } from '../../src/index.js'
import { moduleUrl, specifications } from './module-files.js'
import { checkWithFixedSeed } from '../fixed-seed.js'

describe('a check of modules', () => {
  it('passes a correct upgrade, also in the histories that reload the modules', async () => {
    const versions = [moduleUrl('names.mjs'), moduleUrl('tags.mjs')]
    const report = await checkWithFixedSeed({ versions, specifications, workers: 2, budget: { histories: 20 } })
    expect(report, describeReport(report)).toMatchObject({ passed: true, histories: 20 })
  })

  it('finds a transform that loses the state of a simulation object', async () => {
    const report = await checkWithFixedSeed({
      versions: [moduleUrl('names.mjs'), moduleUrl('tags-forgotten.mjs')],
      specifications,
      workers: 1
    })
    expect(report.failure).toMatchObject({
      kind: 'identity',
      expected: expect.stringMatching(/^[12]$/) as string,
      actual: '0'
    })
    expect(report.failure?.transcript).toContain('upgrade to 2')
  })

  it('reports an error that the code throws outside of any call', async () => {
    const versions = [moduleUrl('names.mjs'), moduleUrl('names-throw-later.mjs')]
    await expect(checkWithFixedSeed({ versions, workers: 1 })).rejects.toMatchObject({
      code: 'HostFailed',
      message: expect.stringMatching(/^The check has no verdict.*threw outside of a call: planted: too late/) as string
    })
  })

  it('stops when its signal aborts', async () => {
    const stopped = new AbortController()
    const checking = checkWithFixedSeed({
      versions: [moduleUrl('names.mjs'), moduleUrl('tags.mjs')],
      specifications,
      workers: 1,
      onProgress: () => stopped.abort(new Error('enough')),
      signal: stopped.signal
    })
    await expect(checking).rejects.toThrow('enough')
  })

  it('finds the same flaw without a specification, because no event may change an answer (R10)', async () => {
    const versions = [moduleUrl('names.mjs'), moduleUrl('tags-forgotten.mjs')]
    const { failure } = await checkWithFixedSeed({ versions, workers: 1 })
    expect(failure).toMatchObject({ kind: 'identity', actual: '0' })
    expect(failure?.text).toContain('returns a different result after upgrade')
  })

  it('finds state that is kept in a variable, because a new process loses it', async () => {
    const report = await checkWithFixedSeed({
      versions: [moduleUrl('names.mjs'), moduleUrl('tags-remembered.mjs')],
      specifications,
      workers: 2
    })
    expect(report.failure?.transcript, describeReport(report)).toMatch(/restart|crash/)
  })
})
