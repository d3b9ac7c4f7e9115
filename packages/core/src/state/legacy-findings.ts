// Instar 0.5.0 has no findings. Each of its tests has a list of its own: `losses`, `differences` or `failures`. The journal and the control
// API carry these lists beside the findings, because a peer can go back to 0.5.0, and the command of 0.5.0 can operate a newer peer. Up to
// 0.6.0, whatever a test has left out is a text in `gaps` or `skipped`. No other file reads these fields.

import {
  type Check,
  checkNames,
  createLossFinding,
  createUntestedFinding,
  type DataCount,
  describeFinding,
  type Finding,
  isUntestedFinding,
  omitUndefined,
  ruleOf
} from '@instar/formats'
import type { RehearsalTestResults, RollbackTestResult } from './rehearsal-summary.js'
import {
  createOmittedRoutesFinding,
  findCauseOfEmptyReplay,
  type ReplayResult,
  type RouteOmissionCause
} from '../health/replay.js'

/** The kinds of losses that Instar 0.5.0 knows. */
export const legacyLossKinds = ['database', 'entries', 'rows', 'files', 'cells', 'variety'] as const
/** The kinds of differences that Instar 0.5.0 knows. */
export const legacyDifferenceKinds = [
  ...(['exposed', 'error', 'lockOut', 'missingAsset', 'emptyList', 'shrunk', 'slow', 'mostRoutesGone'] as const),
  ...(['logout', 'field', 'routeGone', 'refused'] as const)
] as const

interface LegacyCountFields {
  readonly gaps: readonly string[]
  readonly losses: ReadonlyArray<{
    readonly kind: (typeof legacyLossKinds)[number]
    readonly name: string
    readonly before: number
    readonly after: number
    readonly acceptedBy?: 'authors' | 'operator' | undefined
  }>
}

interface LegacyReplayFields {
  readonly differences: ReadonlyArray<{
    readonly kind: (typeof legacyDifferenceKinds)[number]
    readonly route: string
    readonly words: string
    readonly isCaught: boolean
  }>
  readonly isAccepted?: true | undefined
  readonly skipped?: string | undefined
  readonly leftOut?:
    | ReadonlyArray<{ readonly cause: RouteOmissionCause; readonly count: number; readonly routes: readonly string[] }>
    | undefined
}

interface LegacyRoundTripFields {
  readonly failures: readonly string[]
}

type Stored<Result, Legacy> = Omit<Result, 'findings'> & Legacy & { readonly findings?: readonly Finding[] | undefined }

/** The results of a rehearsal's tests in the journal and in the control API. If Instar 0.5.0 has written them, they have no `findings`. */
export interface StoredTestResults {
  readonly unrehearsed?: Finding | undefined
  readonly skipped?: string | undefined
  readonly count?: Stored<DataCount, LegacyCountFields> | undefined
  readonly replay?: Stored<ReplayResult, LegacyReplayFields> | undefined
  readonly roundTrip?: Stored<RollbackTestResult, LegacyRoundTripFields> | undefined
}

/** Adds the list of Instar 0.5.0 to a count. 0.5.0 stops a release for each loss in the list, so warnings are left out. */
export function toStoredCount<T extends DataCount>(count: T): T & LegacyCountFields {
  const losses = count.findings
    .filter(each => ruleOf(each).kind === 'failure')
    .map(({ check, subject: name, amounts = { before: 1, after: 0 }, acceptedBy }) => ({
      kind: legacyLossKinds.find(each => each === check) ?? 'files',
      name,
      ...amounts,
      ...(acceptedBy && { acceptedBy: acceptedBy === 'declaration' ? ('authors' as const) : ('operator' as const) })
    }))
  return { ...count, losses, gaps: count.findings.filter(isUntestedFinding).map(describeFinding) }
}

/** Adds the list of Instar 0.5.0 to a replay. */
export function toStoredReplay<T extends ReplayResult>(replay: T): T & LegacyReplayFields {
  const isCaught = (finding: Finding): boolean => ruleOf(finding).stops && finding.acceptedBy !== 'declaration'
  const compared = replay.findings.filter(each => !isUntestedFinding(each))
  const differences = compared.map(each => ({
    kind: legacyDifferenceKinds.find(kind => kind === each.check) ?? 'error',
    route: each.subject,
    words: each.result,
    isCaught: isCaught(each)
  }))
  const caught = compared.filter(isCaught)
  const isAccepted = caught.length > 0 && caught.every(each => each.acceptedBy !== undefined)
  return {
    ...replay,
    differences,
    ...(isAccepted && { isAccepted }),
    ...omitUndefined({ skipped: findCauseOfEmptyReplay(replay) })
  }
}

/** Adds the lists of Instar 0.5.0 to the results of a rehearsal's tests. */
export function toStoredTestResults<T extends RehearsalTestResults>({
  count,
  replay,
  roundTrip,
  unrehearsed,
  ...rest
}: T): Omit<T, keyof RehearsalTestResults> & StoredTestResults {
  return {
    ...rest,
    ...omitUndefined({
      unrehearsed,
      skipped: unrehearsed?.result,
      count: count && toStoredCount(count),
      replay: replay && toStoredReplay(replay),
      roundTrip: roundTrip && { ...roundTrip, failures: roundTrip.findings.map(describeFinding) }
    })
  }
}

/** Reads the results of a rehearsal's tests, whichever release of Instar has written them. */
export function fromStoredTestResults<T extends StoredTestResults>({
  count,
  replay,
  roundTrip,
  unrehearsed,
  skipped,
  ...rest
}: T): Omit<T, keyof StoredTestResults> & RehearsalTestResults {
  return {
    ...rest,
    ...omitUndefined({
      unrehearsed: unrehearsed ?? toUntestedFindings('rehearsal', skipped)[0],
      count: count && fromStoredCount(count),
      replay: replay && fromStoredReplay(replay),
      roundTrip: roundTrip && fromStoredRoundTrip(roundTrip)
    })
  }
}

function fromStoredCount({ losses, gaps, findings, ...count }: Stored<DataCount, LegacyCountFields>): DataCount {
  const converted = losses.map(({ acceptedBy, ...loss }): Finding => ({
    ...createLossFinding(loss),
    ...(acceptedBy && { acceptedBy: acceptedBy === 'authors' ? 'declaration' : 'approval' })
  }))
  const uncounted = gaps.flatMap(each => toUntestedFindings('count', `the peer has reported: ${each}`))
  return { ...count, findings: addUntested(areKnown(findings) ? findings : converted, uncounted) }
}

function fromStoredReplay(stored: Stored<ReplayResult, LegacyReplayFields>): ReplayResult {
  const { differences, isAccepted, skipped, leftOut = [], findings, ...replay } = stored
  const converted = differences.map(({ kind, route: subject, words: result, isCaught }): Finding => {
    const check: Check = replay.isOfEntries ? 'storedEntry' : kind === 'field' && isCaught ? 'translatedField' : kind
    const acceptedBy = isCaught ? isAccepted && 'approval' : 'declaration'
    return { check, subject, result, ...(ruleOf({ check }).stops && acceptedBy && { acceptedBy }) }
  })
  // A route for which the time was too short has stopped no release of that age.
  const omitted = leftOut.map(({ cause, routes }) =>
    createOmittedRoutesFinding(cause === 'late' ? 'hangs' : cause, routes)
  )
  const untested = [...toUntestedFindings('replay', skipped), ...omitted]
  return { ...replay, findings: addUntested(areKnown(findings) ? findings : converted, untested) }
}

function fromStoredRoundTrip(stored: Stored<RollbackTestResult, LegacyRoundTripFields>): RollbackTestResult {
  const { failures, findings, ...roundTrip } = stored
  const converted = failures.map((result): Finding => ({ check: 'roundTrip', subject: '', result }))
  return { ...roundTrip, findings: areKnown(findings) ? findings : converted }
}

function toUntestedFindings(test: 'rehearsal' | 'count' | 'replay', cause: string | undefined): Finding[] {
  return cause === undefined ? [] : [createUntestedFinding(test, 'inapplicable', '', cause)]
}

/** Adds what a test has left out, unless its findings say that already. */
function addUntested(findings: readonly Finding[], untested: readonly Finding[]): readonly Finding[] {
  return findings.some(isUntestedFinding) ? findings : [...findings, ...untested]
}

/** A later release of Instar may have further checks. Its lists for 0.5.0 then still say whether the release is stopped. */
function areKnown(findings: readonly Finding[] | undefined): findings is readonly Finding[] {
  return findings?.every(each => checkNames.includes(each.check)) === true
}
