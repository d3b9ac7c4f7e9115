// Stores the findings of a version's rehearsals, and applies approvals, resumes and declarations to them. The table in health/findings.ts
// says which of these may accept which finding.

import {
  acceptFindings,
  chainIdPrefixOf,
  type ClassLineage,
  createUntestedFinding,
  type DataCount,
  type DataCountRequest,
  findClassUpgrade,
  type Finding,
  findSupersedingVersion,
  isBlockingFinding,
  describeFinding,
  isDeclaredLoss,
  isUntestedFinding,
  listVersionsWithAncestors,
  omitUndefined,
  ruleOf,
  serviceTraitsOf,
  sortFindings,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import { toStoredTestResults } from './legacy-findings.js'
import { listFindings, type RehearsalTestResults, type StateRehearsalSummary } from './rehearsal-summary.js'
import { findLastRehearsedOrInstalledVersion, findReasonToSkipReplay } from './replays.js'
import type { PeerState, VersionProgress } from './state.js'
import type { StepContext } from './step-context.js'

/**
 * Returns the settings for counting the data in the rehearsal of an upgrade. The settings list the data losses that the authors have
 * declared. Returns undefined for a revert, because a revert never waits for a count.
 */
export function buildDataCountRequest(
  { log, lineage, running }: Readonly<PeerState>,
  version: number
): DataCountRequest | undefined {
  if (lineage === undefined || versionEntryOf(log, version).descriptor.reverts !== undefined) return undefined
  return { declared: listDeclaredDataLosses(log, lineage, running, version) }
}

/**
 * Lists the data losses that the authors have declared as intended (`drops`) for the upgrade from `from` to `to`. Searches all releases
 * whose changes the upgrade contains, even those of other channels. Superseded and reverted releases are ignored.
 */
export function listDeclaredDataLosses(log: VersionLog, lineage: ClassLineage, from: number, to: number): string[] {
  const had = new Set(listVersionsWithAncestors(log, [from]))
  const crossed = listVersionsWithAncestors(log, [to]).filter(
    each => !had.has(each) && findSupersedingVersion(log, each) === undefined
  )
  return [...new Set(crossed.flatMap(each => findClassUpgrade(log, lineage, each)?.drops ?? []))]
}

/**
 * Stores the result of a rehearsal, and writes it to the journal. The result must survive a restart, because the sampled requests do not.
 * Without them, a repeated rehearsal might miss a problem that this rehearsal has found.
 */
export function recordRehearsalResult(
  context: StepContext,
  { version, rehearsal }: VersionProgress,
  rehearsed: StateRehearsalSummary
): void {
  rehearsal.passed = rehearsed
  const chainId = chainIdPrefixOf(context.state.log, version) ?? ''
  context.entries.push({ type: 'rehearsed', version, chainId, ...toStoredTestResults(rehearsed) })
}

interface MergeInput {
  readonly next: RehearsalTestResults
  /** The results of the previous rehearsal of the same upgrade. */
  readonly last?: RehearsalTestResults | undefined
  /** Holds the declared losses. */
  readonly counts: DataCountRequest | undefined
}

/**
 * Returns the test results of a new rehearsal in the form in which the peer stores them. Each finding is marked if a declaration, a resume
 * or an earlier approval accepts it. An earlier finding stays until a rehearsal has tested its subject again.
 */
export function mergeTestResults(
  state: Readonly<PeerState>,
  version: number,
  { next, last, counts }: MergeInput
): RehearsalTestResults {
  const { routes = [], ...replay } = next.replay ?? { reads: 0, findings: [] }
  const listUncounted = (count?: DataCount) => count?.findings.filter(isUntestedFinding).map(describeFinding) ?? []
  const hasCountedLess = listUncounted(next.count).some(each => !listUncounted(last?.count).includes(each))
  // A restart empties the sample of reads. That must not turn a missing verdict into a pass.
  const hasReplayed = replay.reads > 0 || replay.findings.some(isBlockingFinding)
  const keepsLastReplay =
    !hasReplayed && last?.replay?.findings.some(each => isUndecided(each) && isBlockingFinding(each))
  const merged = omitUndefined({
    unrehearsed: next.unrehearsed,
    count: keepUntestedFindings(next.count, last?.count, () => !hasCountedLess),
    // A rehearsal that the operator starts reads all entries of a class, so it always tests them again.
    replay: keepUntestedFindings(keepsLastReplay ? undefined : next.replay && replay, last?.replay, each =>
      each.check === 'storedEntry' ? !replay.findings.some(isUndecided) : routes.includes(each.subject)
    ),
    roundTrip: next.roundTrip
  })
  const isDeclared = (finding: Finding): boolean =>
    ruleOf(finding).declaration === 'drops'
      ? isDeclaredLoss(counts?.declared ?? [], finding.subject)
      : findReasonToSkipReplay(state, version) !== undefined
  const approved = listFindings(last).filter(each => each.acceptedBy === 'approval')
  return mapFindings(merged, findings => {
    const declared = acceptFindings(findings, 'declaration', isDeclared)
    const resumed = acceptFindings(declared, 'resume', () => state.resumed.has(version))
    return acceptFindings(resumed, 'approval', finding => approved.some(each => isCoveredByApproval(each, finding)))
  })
}

function isUndecided(finding: Finding): boolean {
  return ruleOf(finding).kind === 'undecided'
}

/** If the new result has not tested the subject of an earlier failure, keeps that finding, with the earlier totals and omissions. */
function keepUntestedFindings<Result extends { readonly findings: readonly Finding[] }>(
  next: Result | undefined,
  last: Result | undefined,
  wasTested: (finding: Finding) => boolean
): Result | undefined {
  if (next === undefined || last === undefined) return next ?? last
  const untested = last.findings.filter(
    each =>
      ruleOf(each).kind === 'failure' && !wasTested(each) && !next.findings.some(other => isSameFinding(each, other))
  )
  if (untested.length === 0) return next
  const found = next.findings.filter(each => !isUntestedFinding(each))
  return { ...last, findings: sortFindings([...found, ...untested, ...last.findings.filter(isUntestedFinding)]) }
}

/**
 * Whether the operator's approval of an earlier finding also covers this one. Live data changes between two rehearsals, so the approval of
 * a loss still applies if the lost share has grown by less than ten percentage points.
 */
function isCoveredByApproval(approved: Finding, finding: Finding): boolean {
  if (isUndecided(approved) || isUndecided(finding)) return isSameFinding(approved, finding)
  if (ruleOf(finding).approval === 'later') return ruleOf(approved).approval === 'later'
  const keptShare = ({ amounts }: Finding): number => (amounts === undefined ? 0 : amounts.after / amounts.before)
  return isSameFinding(approved, finding) && keptShare(approved) - keptShare(finding) < 0.1
}

function isSameFinding(one: Finding, other: Finding): boolean {
  return one.check === other.check && one.subject === other.subject
}

/**
 * Applies an approval or a signed resume to the findings that stop a version now. Before an approval, the caller has checked that the
 * operator has seen exactly these losses.
 */
export function acceptRehearsalFindings(
  context: StepContext,
  progress: VersionProgress,
  by: 'approval' | 'resume'
): void {
  const { passed } = progress.rehearsal
  if (passed === undefined || !listFindings(passed).some(each => isBlockingFinding(each) && ruleOf(each)[by])) return
  recordRehearsalResult(context, progress, { ...passed, ...acceptTestResults(passed, by) })
}

/** Marks each finding that this kind of acceptance may accept. */
export function acceptTestResults(results: RehearsalTestResults, by: 'approval' | 'resume'): RehearsalTestResults {
  return mapFindings(results, all => acceptFindings(all, by))
}

function mapFindings(
  { count, replay, roundTrip, unrehearsed }: RehearsalTestResults,
  change: (findings: readonly Finding[]) => Finding[]
): RehearsalTestResults {
  const map = <Result extends { readonly findings: readonly Finding[] }>(result: Result | undefined) =>
    result && { ...result, findings: change(result.findings) }
  return omitUndefined({
    count: map(count),
    replay: map(replay),
    roundTrip: map(roundTrip),
    unrehearsed: unrehearsed && change([unrehearsed])[0]
  })
}

/** Returns the data count of the release that this peer has rehearsed or installed last. Undefined if that release converts no state. */
export function findLastDataCount(
  state: Readonly<PeerState>,
  version = findLastRehearsedOrInstalledVersion(state)
): (DataCount & { readonly version: number }) | undefined {
  const { log, lineage, versions } = state
  if (lineage === undefined || version === undefined) return undefined
  const passed = versions.get(version)?.rehearsal.passed
  if (passed?.count !== undefined) return { version, ...passed.count }
  const upgrade = findClassUpgrade(log, lineage, version)
  if (!serviceTraitsOf(upgrade).hasOwnRelease && (upgrade?.transform ?? 'none') === 'none') return undefined
  const isRevert = versionEntryOf(log, version).descriptor.reverts !== undefined
  const cause = isRevert ? 'a revert waits for no count' : (passed?.unrehearsed?.result ?? 'no rehearsal has run')
  return { version, counted: {}, findings: [createUntestedFinding('count', 'inapplicable', '', cause)] }
}
