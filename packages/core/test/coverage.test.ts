import { expect, it } from 'vitest'
import {
  buildRehearsalCoverage,
  encodeCoverageAsLetters,
  reasonsForSkippingReplay,
  rehearsalCoverageSchema
} from '../src/health/coverage.js'

const nothing = { reads: 0, findings: [] }

it('has the names and numbers of a rehearsal, but announces only letters', () => {
  const coverage = buildRehearsalCoverage(2, {
    skipped: undefined,
    replay: { ...nothing, reads: 3, sampled: 4, leftOut: [{ cause: 'late', count: 1, routes: ['GET /report'] }] },
    count: {
      counted: { tables: 2 },
      gaps: ['old.db is damaged'],
      findings: [{ check: 'rows', subject: 'drafts', result: '12 rows before, 0 after', acceptedBy: 'declaration' }]
    }
  })
  expect(coverage.details).toEqual({
    reads: 'compared 3 of 4 recent reads',
    leftOut: 'left out 1 route for which the time was too short (GET /report)',
    counted: 'counted 2 tables',
    gaps: 'did not count all data: old.db is damaged',
    losses: 'dropped data on purpose (drafts: 12 rows before, 0 after)'
  })
  expect(encodeCoverageAsLetters(coverage)).toBe('rclga')
})

it('announces each public reason for a skipped replay with a letter of its own', () => {
  const letters = [...Object.values(reasonsForSkippingReplay), 'of a secret'].map(skipped =>
    encodeCoverageAsLetters(
      buildRehearsalCoverage(2, { skipped: undefined, replay: { ...nothing, skipped }, count: undefined })
    )
  )
  expect(letters).toEqual(['n', 'q', 's', 'w', 'v', 'p', 'x'])
})

it('cuts the reason of a skipped rehearsal to the length that other peers accept', () => {
  const coverage = buildRehearsalCoverage(2, { skipped: 'x'.repeat(5000), replay: nothing, count: undefined })
  expect(encodeCoverageAsLetters(rehearsalCoverageSchema.parse(coverage))).toBe('u')
})
