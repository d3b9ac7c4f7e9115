// A rehearsal runs up to four tests on its copy of the state: it counts the data, replays recent reads, reads stored entries, and tests an
// exact rollback (docs/concepts/health.md). Each test consists of checks, and each check reports findings. The table `checks` says whether
// a finding stops the release, and what may accept it. To add a check, add its row, and return its findings from the test.
//
// A check that passes reports nothing. Otherwise it has failed, warns, does not apply, or has no verdict.
//
// The subject and the result of a finding reveal what a peer stores. So an announcement contains only the text of the check's row.

import { stripFullStop } from '../format.js'
import type { Reason } from '../reason.js'

/** The problem that one check has found with one subject. It contains no header, query string or stored value, except in `hint`. */
export interface Finding {
  readonly check: Check
  /** A route such as `GET /invoices/<n>`, a method, or data such as `comments` or `data/uploads`. Authors declare a loss by this name. */
  readonly subject: string
  /**
   * What the check has seen. The text continues a sentence that begins with the subject. If the check does not apply or has no verdict, the
   * text is the cause, as a clause that follows the word "because".
   */
  readonly result: string
  /** The amount of data before and after the migration. Only a count sets it. */
  readonly amounts?: { readonly before: number; readonly after: number } | undefined
  /** Advice for this peer's operator. That of a loss may quote stored values, so it never leaves the peer. */
  readonly hint?: string | undefined
  /** Set once the finding no longer stops the release. */
  readonly acceptedBy?: Acceptance | undefined
}

/** The ways to accept a finding: the operator's approval, the authors' signed resume, and a declaration in the release. */
export const acceptances = ['approval', 'resume', 'declaration'] as const
/** One of {@link acceptances}. */
export type Acceptance = (typeof acceptances)[number]

/**
 * What a finding says about the release. A check is `inapplicable` if a retry cannot help and the new release is not the cause, as with a
 * store that Instar reads in neither release. It is `undecided` if it applies, but has reached no verdict.
 */
export type FindingKind = 'failure' | 'warning' | 'inapplicable' | 'undecided'

interface Rule {
  readonly kind: FindingKind
  readonly stops: boolean
  /** Whether an approval accepts only the findings that the operator has seen, or also those that the same test reports later. */
  readonly approval?: 'seen' | 'later'
  readonly resume?: true
  /** The authors' option that accepts the finding in advance. */
  readonly declaration?: 'drops' | 'replay:off'
}

/** A resume accepts no loss, because each peer may lose different data (R28). */
const loss: Rule = { kind: 'failure', stops: true, approval: 'seen', declaration: 'drops' }
const regression: Rule = { kind: 'failure', stops: true, approval: 'later', resume: true, declaration: 'replay:off' }
const warning: Rule = { kind: 'warning', stops: false }
const inapplicable: Rule = { kind: 'inapplicable', stops: false }
/** Whatever accepts a test's failure also accepts that the test has no verdict. */
const undecided = (failure: Rule): Rule => ({ ...failure, kind: 'undecided' })

/** All checks, the worst first. Other peers see `text`. */
const checks = {
  database: { test: 'count', rule: loss, text: 'an image leaves a database behind' },
  unreadable: { test: 'count', rule: loss, text: 'data can no longer be read' },
  unusedDatabase: { test: 'count', rule: loss, text: 'another database is opened' },
  entries: { test: 'count', rule: loss, text: 'entries are missing' },
  rows: { test: 'count', rule: loss, text: 'rows are missing' },
  files: { test: 'count', rule: loss, text: 'files are missing' },
  abandonedFiles: { test: 'count', rule: loss, text: 'files stay behind, and are created again elsewhere' },
  cells: { test: 'count', rule: loss, text: 'a column has lost values' },
  variety: { test: 'count', rule: loss, text: 'a column is reset to one value' },
  emptiedCells: { test: 'count', rule: warning, text: 'a column has lost a few values' },
  temporaryData: { test: 'count', rule: warning, text: 'temporary data is gone' },
  replacedData: { test: 'count', rule: warning, text: 'data is replaced by a copy or a conversion' },
  storedEntry: { test: 'entries', rule: regression, text: 'readEntry fails' },
  exposed: { test: 'replay', rule: regression, text: 'a stranger gets private content' },
  error: { test: 'replay', rule: regression, text: 'a route fails' },
  lockOut: { test: 'replay', rule: regression, text: 'callers are locked out' },
  missingAsset: { test: 'replay', rule: regression, text: 'a page lacks a script or stylesheet' },
  emptyList: { test: 'replay', rule: regression, text: 'a list is empty' },
  shrunk: { test: 'replay', rule: regression, text: 'an answer has under a tenth of its bytes' },
  slow: { test: 'replay', rule: regression, text: 'a route takes ten times as long' },
  mostRoutesGone: { test: 'replay', rule: regression, text: 'most routes are gone' },
  translatedField: { test: 'replay', rule: regression, text: 'a translator drops a field or changes its type' },
  changedResult: { test: 'replay', rule: regression, text: 'a query has another result after a conversion' },
  logout: { test: 'replay', rule: warning, text: 'callers are logged out' },
  field: { test: 'replay', rule: warning, text: 'a field is gone or has another type' },
  routeGone: { test: 'replay', rule: warning, text: 'a route is gone' },
  refused: { test: 'replay', rule: warning, text: 'a route is refused' },
  roundTrip: { test: 'roundTrip', rule: warning, text: 'the old version cannot use the new files' },
  rehearsalUndecided: {
    test: 'rehearsal',
    rule: { kind: 'undecided', stops: true, approval: 'seen' },
    text: 'the rehearsal has no verdict'
  },
  countUndecided: { test: 'count', rule: undecided(loss), text: 'the count has no verdict' },
  replayUndecided: { test: 'replay', rule: undecided(regression), text: 'the replay has no verdict' },
  rehearsalInapplicable: { test: 'rehearsal', rule: inapplicable, text: 'the rehearsal does not apply' },
  countInapplicable: { test: 'count', rule: inapplicable, text: 'the count does not apply' },
  replayInapplicable: { test: 'replay', rule: inapplicable, text: 'the replay does not apply' }
} as const satisfies Record<string, { test: keyof typeof tests | Test; rule: Rule; text: string }>

/** The name of a check. */
export type Check = keyof typeof checks

/** The names of all checks, the worst first. */
export const checkNames = Object.keys(checks) as Check[]

/** For each test, the code of the reason that its findings cause, and the sentence around their list. */
const tests = {
  count: { code: 'loss', frame: (list: string) => `it loses data on a copy (${list})` },
  entries: { code: 'replay', frame: (list: string) => `in a replay of stored entries, ${list}` },
  replay: { code: 'replay', frame: (list: string) => `in a replay of recent requests, ${list}` },
  roundTrip: { code: 'rollbackTest', frame: (list: string) => `the test of the exact rollback failed: ${list}` },
  undecided: { code: 'rehearsal', frame: (list: string) => list }
} as const

/** How a sentence says that a test has left something out. */
const omissions = { rehearsal: 'not rehearsed', count: 'not counted', replay: 'not replayed' } as const
type Test = keyof typeof omissions

/** Returns what a finding of this check does, and what may accept it. */
export function ruleOf({ check }: Pick<Finding, 'check'>): Rule {
  return checks[check].rule
}

/**
 * Reports that a test has left something out.
 * @param subject data or routes, named as authors would declare them. An empty subject stands for the whole test
 * @param cause a clause that follows the word "because"
 * @param hint what the operator can do about a missing verdict
 */
export function createUntestedFinding(
  test: Test,
  kind: 'inapplicable' | 'undecided',
  subject: string,
  cause: string,
  hint?: string
): Finding {
  const check = `${test}${kind === 'undecided' ? 'Undecided' : 'Inapplicable'}` as const
  return { check, subject, result: cause, ...(hint !== undefined && { hint }) }
}

/** Whether a finding says that a check does not apply or has no verdict. */
export function isUntestedFinding(finding: Finding): boolean {
  return ['inapplicable', 'undecided'].includes(ruleOf(finding).kind)
}

/** Whether a finding is a failure without an approval, a resume or a declaration that accepts it. */
export function isOpenFailure(finding: Finding): boolean {
  return isBlockingFinding(finding) && ruleOf(finding).kind === 'failure'
}

/** Whether a finding stops the release now: its check stops releases, and the finding is not accepted. */
export function isBlockingFinding(finding: Finding): boolean {
  return ruleOf(finding).stops && finding.acceptedBy === undefined
}

/** Marks each blocking finding that `covers` selects as accepted, if the rule of its check allows this kind of acceptance. */
export function acceptFindings(
  findings: readonly Finding[],
  by: Acceptance,
  covers: (finding: Finding) => boolean = () => true
): Finding[] {
  return findings.map(each =>
    isBlockingFinding(each) && ruleOf(each)[by] !== undefined && covers(each) ? { ...each, acceptedBy: by } : each
  )
}

/** Returns the findings with the worst check first. The findings of one check keep their order. */
export function sortFindings(findings: readonly Finding[]): Finding[] {
  const rank = (finding: Finding): number =>
    checkNames.indexOf(finding.check) + (ruleOf(finding).stops ? 0 : checkNames.length)
  return findings.toSorted((a, b) => rank(a) - rank(b))
}

/** Returns a text such as `comments: 1,204 rows before, 0 after`, or `GET /notes answers with status 500`. */
export function describeFinding(finding: Finding): string {
  const { check, subject, result } = finding
  const { test } = checks[check]
  const isUntested = isUntestedFinding(finding)
  const text = isUntested ? `${omissions[test as Test]}, because ${result}` : result
  return subject === '' ? text : `${subject}${isUntested || test === 'count' ? ':' : ''} ${text}`.trim()
}

/** The hint of a missing verdict quotes no stored value, so it may go wherever the subject goes. */
function describeWithRemedy(finding: Finding): string {
  const { hint } = finding
  const hasRemedy = hint !== undefined && ruleOf(finding).kind === 'undecided'
  return hasRemedy ? `${describeFinding(finding)} (${stripFullStop(hint)})` : describeFinding(finding)
}

const shownMax = 3

/**
 * Describes findings with one clause for each test, and a last one for missing verdicts. The first clause decides the code. Returns undefined
 * if no check has failed, warns or lacks a verdict.
 */
export function describeFindings(findings: readonly Finding[]): Reason | undefined {
  const ofKinds = (...kinds: FindingKind[]): Finding[] => findings.filter(each => kinds.includes(ruleOf(each).kind))
  const groups = Map.groupBy([...ofKinds('failure', 'warning'), ...ofKinds('undecided')], each =>
    isUntestedFinding(each) ? 'undecided' : (checks[each.check].test as keyof typeof tests)
  )
  const clauses = [...groups].map(([name, own]) => {
    // Show one finding of each check before all others, so that many findings of one check do not hide the other checks.
    const firsts = own.filter((each, at) => own.findIndex(other => other.check === each.check) === at)
    const shown = [...new Set([...firsts, ...own])].slice(0, shownMax).map(describeWithRemedy)
    const more = own.length > shownMax ? [`and ${own.length - shownMax} more`] : []
    const { code, frame } = tests[name]
    const words = frame(firsts.map(each => checks[each.check].text).join('; '))
    return { code, words, withOutput: frame([...shown, ...more].join('; ')) }
  })
  const join = (field: 'words' | 'withOutput'): string => clauses.map(each => each[field]).join('; ')
  return clauses[0] && { code: clauses[0].code, words: join('words'), withOutput: join('withOutput') }
}
