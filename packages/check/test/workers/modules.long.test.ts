import { describe, expect, it } from 'vitest'
import { checkUpgrade, describeReport } from '../../src/index.js'
import { moduleUrl, specifications } from './module-files.js'

describe('a check of modules', () => {
  it(
    'finds the same flaw without a specification, because no event may change an answer (R10)',
    { timeout: 60_000 },
    async () => {
      const versions = [moduleUrl('names.mjs'), moduleUrl('tags-forgotten.mjs')]
      const { failure } = await checkUpgrade({ versions, seed: 1, workers: 1 })
      expect(failure).toMatchObject({ kind: 'identity', actual: '0' })
      expect(failure?.text).toContain('returns a different result after upgrade')
    }
  )

  it('finds state that is kept in a variable, because a new process loses it', { timeout: 60_000 }, async () => {
    const report = await checkUpgrade({
      versions: [moduleUrl('names.mjs'), moduleUrl('tags-remembered.mjs')],
      specifications,
      seed: 1,
      workers: 2
    })
    expect(report.failure?.transcript, describeReport(report)).toMatch(/restart|crash/)
  })
})
