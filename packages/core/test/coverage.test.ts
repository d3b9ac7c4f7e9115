import { expect, it } from 'vitest'
import { createUntestedFinding } from '@instar/formats'
import {
  buildRehearsalCoverage,
  encodeCoverageAsLetters,
  reasonsForSkippingReplay,
  rehearsalCoverageSchema
} from '../src/health/coverage.js'
import { createEmptyReplay, createOmittedRoutesFinding } from '../src/health/replay.js'

const nothing = { reads: 0, findings: [] }

it('has the names and numbers of a rehearsal, but announces only letters', () => {
  const coverage = buildRehearsalCoverage(2, {
    unrehearsed: undefined,
    replay: { reads: 3, sampled: 4, findings: [createOmittedRoutesFinding('hangs', ['GET /report'])] },
    count: {
      counted: { tables: 2 },
      findings: [
        { check: 'rows', subject: 'drafts', result: '12 rows before, 0 after', acceptedBy: 'declaration' },
        createUntestedFinding('count', 'inapplicable', 'old.db', 'it is damaged')
      ]
    }
  })
  expect(coverage.details).toEqual({
    reads: 'compared 3 of 4 recent reads',
    leftOut: 'left out some routes (GET /report: not replayed, because the running release streams or hangs there)',
    counted: 'counted 2 tables',
    gaps: 'did not count all data (old.db: not counted, because it is damaged)',
    losses: 'dropped data on purpose (drafts: 12 rows before, 0 after)'
  })
  expect(encodeCoverageAsLetters(coverage)).toBe('rclga')
})

it('announces each public reason for a skipped replay with a letter of its own', () => {
  const letters = [...Object.values(reasonsForSkippingReplay), 'of a secret'].map(cause =>
    encodeCoverageAsLetters(
      buildRehearsalCoverage(2, {
        unrehearsed: undefined,
        replay: createEmptyReplay('inapplicable', cause),
        count: undefined
      })
    )
  )
  expect(letters).toEqual(['n', 'q', 's', 'w', 'v', 'p', 'x'])
})

it('cuts the reason of a skipped rehearsal to the length that other peers accept', () => {
  const coverage = buildRehearsalCoverage(2, {
    unrehearsed: createUntestedFinding('rehearsal', 'inapplicable', '', 'x'.repeat(5000)),
    replay: nothing,
    count: undefined
  })
  expect(encodeCoverageAsLetters(rehearsalCoverageSchema.parse(coverage))).toBe('u')
})
