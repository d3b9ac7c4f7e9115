// The table of checks decides what may accept a finding, and Instar 0.5.0 reads the findings in its own form.

import { describe, expect, it } from 'vitest'
import {
  acceptances,
  acceptFindings,
  checkNames,
  createLossFinding,
  createUntestedFinding,
  describeFindings,
  type Finding,
  isBlockingFinding,
  isUntestedFinding,
  ruleOf
} from '@instar/formats'
import { fromStoredTestResults, toStoredTestResults } from '../src/index.js'

const loss = createLossFinding({ kind: 'rows', name: 'comments', before: 1204, after: 0 })
const error: Finding = { check: 'error', subject: 'GET /notes', result: 'answers with status 500' }
const logout: Finding = { check: 'logout', subject: 'GET /me', result: 'shows that callers are logged out' }
const counted = { counted: { tables: 1 } }

it.each([
  ['a loss', loss, ['approval', 'declaration']],
  ['a regression', error, ['approval', 'resume', 'declaration']],
  ['a warning', logout, []]
])('lets only the columns of its rule accept %s', (_, finding, expected) => {
  expect(acceptances.filter(by => acceptFindings([finding], by)[0]?.acceptedBy === by)).toEqual(expected)
})

it('keeps subjects and results out of the public text, and hints out of both texts', () => {
  expect(describeFindings([{ ...loss, hint: 'all begin with ada' }, error])).toEqual({
    code: 'loss',
    words: 'it loses data on a copy (rows are missing); in a replay of recent requests, a route fails',
    withOutput:
      'it loses data on a copy (comments: 1,204 rows before, 0 after); in a replay of recent requests, GET /notes answers with status 500'
  })
})

it('names the remedy of a missing verdict, after all failures', () => {
  const hung = createUntestedFinding('count', 'undecided', 'db', 'it hangs', 'Restart it.')
  expect(describeFindings([hung, error])).toMatchObject({
    code: 'replay',
    withOutput: expect.stringMatching(/status 500; db: not counted, because it hangs \(Restart it\)$/)
  })
})

describe('the form of Instar 0.5.0', () => {
  const results = {
    count: { ...counted, findings: [{ ...loss, acceptedBy: 'declaration' } as const] },
    replay: { reads: 2, findings: [{ ...error, acceptedBy: 'approval' } as const, logout] },
    roundTrip: { calls: 1, unchecked: [], findings: [{ check: 'roundTrip', subject: '', result: 'it fails' } as const] }
  }
  const legacy = {
    count: {
      ...counted,
      gaps: [],
      losses: [{ kind: 'rows', name: 'comments', before: 1204, after: 0, acceptedBy: 'authors' }]
    },
    replay: {
      reads: 2,
      isAccepted: true,
      differences: [
        { kind: 'error', route: 'GET /notes', words: 'answers with status 500', isCaught: true },
        { kind: 'logout', route: 'GET /me', words: 'shows that callers are logged out', isCaught: false }
      ]
    },
    roundTrip: { calls: 1, unchecked: [], failures: ['it fails'] }
  } as const

  it('is written beside the findings, and read without them', () => {
    expect(toStoredTestResults(results)).toMatchObject(legacy)
    expect(fromStoredTestResults(legacy)).toEqual(results)
  })

  it('has the texts of what a test has left out, which do not apply when they are read alone', () => {
    const untested = test => [createUntestedFinding(test, 'inapplicable', '', 'of this')]
    const left = { unrehearsed: untested('rehearsal')[0], replay: { reads: 0, findings: untested('replay') } }
    const stored = toStoredTestResults({ ...left, count: { ...counted, findings: untested('count') } })
    expect(stored).toMatchObject({
      skipped: 'of this',
      replay: { skipped: 'of this', differences: [] },
      count: { gaps: ['not counted, because of this'], losses: [] }
    })
    expect(fromStoredTestResults(stored).count?.findings).toEqual(untested('count'))
    const replay = { reads: 0, skipped: 'of this', differences: [], findings: [] }
    expect(fromStoredTestResults({ skipped: 'of this', replay })).toEqual(left)
  })

  it.each(checkNames.filter(check => !isUntestedFinding({ check })))(
    'stops a release at 0.5.0 exactly if the check %s stops it here',
    check => {
      const findings = [{ check, subject: 'a', result: 'b' }]
      const { count, replay } = toStoredTestResults({ count: { ...counted, findings }, replay: { reads: 1, findings } })
      const { stops } = ruleOf({ check })
      expect([count?.losses.length === 1, replay?.differences[0]?.isCaught]).toEqual([stops, stops])
    }
  )

  it('is used if a later release has written a check that this one lacks', () => {
    const findings = [{ ...loss, check: 'later' } as unknown as Finding]
    const losses = [{ kind: 'files', name: 'data', before: 1, after: 0 } as const]
    const { count } = fromStoredTestResults({ count: { ...counted, gaps: [], findings, losses } })
    expect(count?.findings.map(isBlockingFinding)).toEqual([true])
  })
})
