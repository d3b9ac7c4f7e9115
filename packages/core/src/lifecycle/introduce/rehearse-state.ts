import {
  classAtVersion,
  classifyCollectionChange,
  type ClassUpgrade,
  computeBackoffMs,
  createFailureReason,
  type DataCountRequest,
  embedReasonInSentence,
  findClassUpgrade,
  formatCount,
  formatDuration,
  fullTextOf,
  type HostPlan,
  isOpenFailure,
  isSwitchingPhase,
  isUpgradeFailurePermanent,
  omitUndefined,
  publicTextOf,
  type ReasonOrText,
  resolveHealthPolicy,
  serviceTraitsOf,
  stripFullStop,
  type SwitchStage,
  versionEntryOf
} from '@instar/formats'
import { findCodeGateWait } from '../../gates/all-gates.js'
import { findBusyProgramWait } from '../../gates/schedule-gate.js'
import { ensureProgramSettled, findSettledCheckWait } from '../../gates/settled-check.js'
import { findTrustWait } from '../../gates/trust-gate.js'
import { listVersionsSupersededBy } from '../../state/upgrade-path.js'
import {
  buildHostPlan,
  buildReverseTransformPlan,
  buildUpgradePlan,
  hostGoalForVersion,
  listPlanBundles,
  needsRoundTripTest
} from '../../hosting/goal.js'
import { planLosslessRollback } from '../../hosting/extensions.js'
import { findRunBlocker, findUnrunnableWait } from '../../hosting/programs.js'
import { rollbackTargetOf } from '../../state/history.js'
import type { RehearsalOutcome, SwitchOutcome } from '../../state/input.js'
import type { Now } from '../../now.js'
import {
  explainBlockingFindings,
  listFindings,
  rehearsalSummaryWithoutMeasurements,
  type RollbackTestPlans,
  type StateRehearsalSummary
} from '../../state/rehearsal-summary.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from '../../state/state.js'
import { findReasonToStopVersion } from '../../state/stop.js'
import { classifyHostWait, isInRestartLoop } from '../../hosting/supervise.js'
import { allocateEffectId, setPhase, wakeAtMonotonicTime, type StepContext } from '../../state/step-context.js'
import type { InconclusiveRehearsalKind } from '../../health/inconclusive.js'
import { createEmptyReplay } from '../../health/replay.js'
import { classifyDownloadWait, ensureClassBundles, selectMissingBundles } from './bundles.js'
import { hasRehearsalFoundRegression } from '../../hosting/monitored-version.js'
import {
  acceptTestResults,
  buildDataCountRequest,
  mergeTestResults,
  recordRehearsalResult
} from '../../state/rehearsal-findings.js'
import { buildSampleReplayRequest, findReasonToSkipReplay, type SampleReplayRequest } from '../../state/replays.js'
import { createSkipReason, skipsEarlierVersion } from '../../state/skips.js'
import { findInconclusiveWait } from '../../problems/command-blockers.js'
import { isReadyToUpgrade } from '../../problems/problems.js'
import type { Wait } from '../../state/wait.js'

// A transform can fail on a single entry among a million. So the peer first rehearses the whole transform on a copy of its real state (R13,
// P2), while the host keeps serving. The stored result stays valid until the state's version changes.
//
// - If the rehearsal succeeds, the peer announces how long the upgrade will pause calls.
// - If the transform fails, the new version is `failed` until it is resumed (§4). The running version keeps serving (P2).
// - If a check has no verdict, the peer tries again. It then asks its operator, and keeps retrying. So it does if a program does not
//   become ready, but may still be correct.
// - If the replay finds worse responses, or the count finds data loss, the version counts as an inconclusive trial. The peer waits for a
//   person.
// - If the rehearsal could not run, for example because the disk was full, the peer reports the reason and retries later.
//
// A class without a transform has nothing to measure. The peer only replays sampled entries and queries, which can still block the release.
// But if its collections change, the peer validates every entry and builds the new indexes on a whole copy.
//
// Stopping a version also cancels its rehearsal (P1).

/** The backoff between inconclusive rehearsals. It is long, because each rehearsal copies the data and suspends the program. */
const inconclusiveRetries = { retryMinMs: 60_000, retryMaxMs: 3_600_000 }

/** After this many failed attempts, the replay of samples has no verdict. A person can accept that, since the upgrade may repair the cause. */
const sampleAttemptsMax = 3

/** Starts a rehearsal of the version's transform if one is needed. */
export function maybeRehearse(context: StepContext, progress: VersionProgress): void {
  const { state, now } = context
  const { version, rehearsal } = progress
  if (!lacksRehearsal(state, progress, now) || rehearsal.effect !== undefined) return
  if (now.monoMs < rehearsal.retryMonoMs) return wakeAtMonotonicTime(context, rehearsal.retryMonoMs)
  if (findCodeGateWait(state, version, now) ?? findBusyProgramWait(state, progress, now)) return
  // Fetch the bundles again if necessary. If a release was halted since the first download, a migration step may now have to come from a
  // different release.
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  if (upgrade !== undefined) ensureClassBundles(context, upgrade)
  const plan = buildRehearsalPlans(state, version, now)
  if ('refused' in plan || !ensureProgramSettled(context, progress)) return
  rehearsal.effect = allocateEffectId(context)
  const { stateVersion: _, ...plans } = plan
  const sample = findSampleRequest(state, progress)
  context.effects.push({ effect: 'rehearseState', id: rehearsal.effect, version, ...plans, ...sample })
}

/** Returns the wait for the rehearsal on a copy of the state. Returns undefined if none is needed, or if a closed gate prevents it. */
export function findRehearsalWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const { version, rehearsal } = progress
  const inconclusive = findInconclusiveWait(state, progress)
  if (inconclusive !== undefined || !lacksRehearsal(state, progress, now)) return inconclusive
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  const subject = !needsRehearsal(state, version) || upgrade?.transform === 'none' ? 'the new release' : 'its transform'
  const reason =
    rehearsal.cause &&
    embedReasonInSentence(rehearsal.cause, clause => `${subject} could not be tried yet: ${clause}; it is retried`)
  // A single failed attempt needs no person, because the peer retries.
  const retry: Wait | undefined = reason && {
    code: rehearsal.attempt > 1 ? 'rehearsal' : 'testing',
    reason,
    cause: reason
  }
  const testing: Wait = retry ?? { code: 'testing', reason: `testing ${subject} on a copy of the state` }
  if (rehearsal.effect !== undefined) return testing
  if (now.monoMs < rehearsal.retryMonoMs || findCodeGateWait(state, version, now) !== undefined) return retry
  if (findBusyProgramWait(state, progress, now) !== undefined) return undefined
  const plan = buildRehearsalPlans(state, version, now)
  if ('refused' in plan) {
    const refusal = `${subject} has yet to be tried on a copy of the state: ${plan.refused}`
    return findUnrunnableWait(state, version) ?? retry ?? { code: plan.code, reason: refusal }
  }
  const settled = findSettledCheckWait(state, progress, now)
  return retry ?? (settled === undefined ? testing : { ...settled, code: 'testing' })
}

function lacksRehearsal(state: PeerState, progress: VersionProgress, now: Now): boolean {
  const isNeeded = needsRehearsal(state, progress.version) || findSampleRequest(state, progress) !== undefined
  // Skip the rehearsal if the host keeps crashing. Only a running host can copy the state, and a failed upgrade would disturb no calls
  // anyway. A rehearsal also needs the code of the running version, to compare the two.
  const isImpossible =
    (state.host.status === 'down' && isInRestartLoop({ state, now })) || state.givesUpLostCode === true
  const passed = findValidRehearsal(state, progress)
  const isUndecided = explainBlockingFindings(passed) !== undefined && !listFindings(passed).some(isOpenFailure)
  return isNeeded && !isImpossible && (passed === undefined || isUndecided)
}

/** Whether the upgrade or its rollback runs the author's code over the whole state, or gives that state other collections. */
function needsRehearsal({ log, lineage, running }: Readonly<PeerState>, version: number): boolean {
  if (lineage && classifyCollectionChange(log, lineage, running, version) === 'changes') return true
  const upgrade = lineage === undefined ? undefined : findClassUpgrade(log, lineage, version)
  if (serviceTraitsOf(upgrade).takesSnapshot) return true
  return upgrade !== undefined && (upgrade.transform !== 'none' || upgrade.back === 'transform')
}

/** Returns the request to replay sampled entries and queries, if the upgrade needs no full rehearsal on the real state. */
function findSampleRequest(
  state: Readonly<PeerState>,
  { version, hasReadEntry }: VersionProgress
): SampleReplayRequest | undefined {
  if (needsRehearsal(state, version)) return undefined
  const { log, lineage, running } = state
  const upgrade = lineage && findClassUpgrade(log, lineage, version)
  if (lineage === undefined || upgrade === undefined) return undefined
  const keepsEntries =
    upgrade.transform === 'none' && classifyCollectionChange(log, lineage, running, version) !== 'restores'
  return buildSampleReplayRequest(state, version, hasReadEntry === true && keepsEntries)
}

/**
 * Returns the result of the last successful rehearsal on the current state. Returns undefined if that rehearsal only replayed samples,
 * because it has then measured neither the upgrade's pause nor its disk space.
 */
export function findFullRehearsalSummary(
  state: Readonly<PeerState>,
  progress: VersionProgress
): StateRehearsalSummary | undefined {
  const passed = findValidRehearsal(state, progress)
  return passed?.isSample ? undefined : passed
}

/** Returns the result of the last successful rehearsal, or undefined if it does not apply to the current state. */
function findValidRehearsal(
  { host }: Readonly<PeerState>,
  { rehearsal: { passed } }: VersionProgress
): StateRehearsalSummary | undefined {
  return passed?.stateVersion === host.stateVersion ? passed : undefined
}

/** The host plans that a rehearsal tests: `plan` for the upgrade, and `back` for the rollback if there is a reverse transform. */
export interface RehearsalHostPlans {
  readonly plan: HostPlan
  readonly back?: HostPlan
  readonly roundTrip?: RollbackTestPlans
  /** Set if the rehearsal also replays recent reads or stored entries. */
  readonly replays?: true
  /** Set if the version supersedes the running code, whose results may therefore be wrong. */
  readonly isRepair?: true
  /** Set if the rehearsal also counts the rows, files or entries before and after the migration, to detect a loss of data. */
  readonly counts?: DataCountRequest
  /** Set if the rehearsal only replays a sample of the stored entries and of recent queries. */
  readonly isSample?: true
  /** Set if a rehearsal that replays only samples (`isSample`) leaves out the stored entries. */
  readonly skipsEntries?: true
  readonly stateVersion: number
}

/**
 * Returns the host plans for a rehearsal on a copy of the state, or the reason why it cannot run now. A rehearsal loads code, so the trust
 * metadata must be fresh (P1). Failures at other peers do not prevent a rehearsal.
 */
export function buildRehearsalPlans(
  state: Readonly<PeerState>,
  version: number,
  now: Now
): RehearsalHostPlans | { readonly refused: string; readonly code: Wait['code'] } {
  const { lineage, running, host } = state
  if (lineage === undefined) return refused('it has not joined the network yet')
  if (version <= running) return refused(`version ${running} runs here already`)
  const upgrade = findClassUpgrade(state.log, lineage, version)
  if (upgrade === undefined)
    return refused(`version ${version} does not change the class: there is nothing to rehearse`)
  const blocker = findRunBlocker(state, version)
  if (blocker !== undefined) return refused(blocker)
  const stop = findReasonToStopVersion(state, version)
  if (stop !== undefined) return refused(stop.reason)
  const trust = findTrustWait(state, version, now)
  if (trust !== undefined) return refused(publicTextOf(trust.reason))
  if (host.status !== 'up' || host.stateVersion === undefined)
    return refused('its host is down', classifyHostWait(state))
  if (host.switching !== undefined) return refused('its host process is being replaced')
  const progress = state.versions.get(version)
  if (progress?.skippedFor !== undefined) return refused(createSkipReason(progress.skippedFor).words)
  const settled = progress && findBusyProgramWait(state, progress, now)
  if (settled !== undefined) return refused(publicTextOf(settled.reason))
  const plan = buildUpgradePlan(state, version)
  const before = rollbackTargetOf(state, version)
  const back = upgrade.back === 'transform' ? buildReverseTransformPlan(state, version, before) : undefined
  const needed = [...listPlanBundles(plan), ...(back === undefined ? [] : listPlanBundles(back))]
  const [missing] = selectMissingBundles(state, needed)
  if (missing !== undefined)
    return refused(`bundle ${missing.slice(0, 12)}… is not here yet`, classifyDownloadWait(state, needed, now))
  const roundTrip =
    needsRoundTripTest(upgrade) && plan.steps.length === 1 && !skipsEarlierVersion(state, version)
      ? buildRoundTripPlans(state, plan, upgrade)
      : undefined
  const replays = findReasonToSkipReplay(state, version) === undefined || undefined
  const isRepair = repairsRunningCode(state, version) || undefined
  return {
    plan: roundTrip?.upgraded ?? plan,
    ...omitUndefined({ back, roundTrip, replays, isRepair, counts: buildDataCountRequest(state, version) }),
    stateVersion: host.stateVersion
  }
}

function buildRoundTripPlans(state: Readonly<PeerState>, plan: HostPlan, upgrade: ClassUpgrade): RollbackTestPlans {
  const before = buildHostPlan(state, hostGoalForVersion(state, state.running), 0)
  return {
    before,
    upgraded: { ...plan, rollback: { by: 'exact', object: before.object } },
    back: { ...before, ...planLosslessRollback(state, plan.object.version, state.running) },
    ...omitUndefined({ probe: upgrade.health?.probe && resolveHealthPolicy(upgrade).probe })
  }
}

function refused(reason: string, code: Wait['code'] = 'testing') {
  return { refused: reason, code }
}

/** Stores the result of a rehearsal, whether it ran automatically or at an operator's request. */
export function recordStateRehearsal(context: StepContext, progress: VersionProgress, outcome: RehearsalOutcome): void {
  const { state, now } = context
  const { version, rehearsal } = progress
  rehearsal.effect = undefined
  if (outcome.ok) {
    if (outcome.rehearsed.stateVersion !== state.host.stateVersion) return
    // Ignore a result that arrives after the upgrade has begun. By then, the peer has already decided whether to keep a copy of the old
    // state.
    if (isSwitchingPhase(progress.phase)) return
    judgeRehearsal(context, progress, outcome.rehearsed)
  } else if (!isUpgradeFailurePermanent(state.config.timing, rehearsal.attempt + 1, outcome)) {
    rehearsal.attempt++
    rehearsal.cause = outcome.cause
    rehearsal.retryMonoMs = now.monoMs + computeBackoffMs(state.config.timing, rehearsal.attempt)
    if (rehearsal.attempt >= sampleAttemptsMax) maybeGiveUpSample(context, progress, outcome.cause)
  } else if (isReadyToUpgrade(progress)) {
    const { cause } = outcome
    const withOutput = `its rehearsal on a copy of the state failed: ${fullTextOf(cause)}`
    setPhase(context, version, 'failed', { cause: { ...cause, withOutput } })
  }
}

/** Stores the result of a rehearsal. Without a verdict, the rehearsal is repeated, and its second result stops the version. */
function judgeRehearsal(context: StepContext, progress: VersionProgress, rehearsed: StateRehearsalSummary): void {
  const { state } = context
  const { version, rehearsal } = progress
  const { doubt, unrehearsed } = rehearsed
  const last = findValidRehearsal(state, progress)
  const merged = mergeTestResults(state, version, {
    next: rehearsed,
    last,
    counts: buildDataCountRequest(state, version)
  })
  // A rehearsal that has not run the new program disproves no finding.
  if (last !== undefined && unrehearsed !== undefined && hasRehearsalFoundRegression(progress))
    return recordRehearsalResult(context, progress, { ...last, ...omitUndefined({ count: merged.count }) })
  const hasFailed = listFindings(merged).some(isOpenFailure)
  // A revert waits only if its own program has not started.
  const isExcused =
    doubt === undefined
      ? versionEntryOf(state.log, version).descriptor.reverts !== undefined
      : doubt === state.isolationCauses
  const isApproved = isExcused || isCheckWaivedByOperator(progress, 'rehearsal')
  const results = isApproved && !hasFailed ? acceptTestResults(merged, 'approval') : merged
  const undecided = hasFailed ? undefined : explainBlockingFindings(results)
  if (undecided !== undefined && doubt !== undefined && unrehearsed !== undefined) {
    // A program that has not started has had its second try within the rehearsal.
    planRetry(context, progress, inconclusiveRetries)
    Object.assign(rehearsal, { doubt: createFailureReason(doubt, unrehearsed.result), passed: undefined })
  } else if (undecided !== undefined && rehearsal.attempt === 0 && explainBlockingFindings(last) === undefined) {
    // The first retry needs no person.
    planRetry(context, progress, state.config.timing)
    Object.assign(rehearsal, { cause: undecided, passed: undefined })
  } else {
    if (unrehearsed === undefined) setIsolationCauses(context, undefined)
    if (undecided === undefined)
      Object.assign(rehearsal, { attempt: 0, retryMonoMs: 0, cause: undefined, doubt: undefined })
    else planRetry(context, progress, inconclusiveRetries)
    recordRehearsalResult(context, progress, { ...rehearsed, ...results })
  }
}

function planRetry({ now }: StepContext, { rehearsal }: VersionProgress, backoff: typeof inconclusiveRetries): void {
  const retryMonoMs = now.monoMs + computeBackoffMs(backoff, ++rehearsal.attempt)
  Object.assign(rehearsal, { retryMonoMs, cause: undefined, doubt: undefined })
}

function maybeGiveUpSample(context: StepContext, progress: VersionProgress, cause: ReasonOrText): void {
  const { state, now } = context
  const { stateVersion } = state.host
  if (
    !findSampleRequest(state, progress) ||
    stateVersion === undefined ||
    findValidRehearsal(state, progress) !== undefined
  )
    return
  // The running release may be the cause, for example by filling the disk. That must not block its repair.
  const kind = repairsRunningCode(state, progress.version) ? 'inapplicable' : 'undecided'
  const replay = createEmptyReplay(
    kind,
    `${progress.rehearsal.attempt} attempts have failed: ${stripFullStop(fullTextOf(cause))}`
  )
  judgeRehearsal(context, progress, { ...rehearsalSummaryWithoutMeasurements, stateVersion, atMs: now.wallMs, replay })
}

function repairsRunningCode(state: Readonly<PeerState>, version: number): boolean {
  const { log, lineage, running } = state
  return (
    lineage !== undefined &&
    listVersionsSupersededBy(state, version).includes(classAtVersion(log, lineage, running).codeVersion)
  )
}

const stagesWithNewProgram = new Set<SwitchStage | undefined>(['opened', 'transforming', 'transformed'])

/**
 * Finds out whether an inconclusive rehearsal was a false alarm. A program can fail to start in a rehearsal only because the rehearsal
 * isolates it. The outcome of the real switch shows whether that was so. After a false alarm, the peer no longer asks its operator when a
 * later rehearsal is inconclusive for the same cause.
 */
export function detectRehearsalFalseAlarm(
  context: StepContext,
  { rehearsal }: VersionProgress,
  outcome: SwitchOutcome
): void {
  const doubt = rehearsal.passed?.doubt
  if (doubt === undefined) return
  if (outcome.ok) setIsolationCauses(context, doubt)
  // The old release did not restart either, so the rehearsal had found a real problem. Discard the rehearsal's result. Otherwise the switch
  // would succeed once the problem is fixed, and the peer would wrongly conclude that the rehearsal was a false alarm.
  else if (!outcome.restored) rehearsal.passed = undefined
  // The old release did not start in the rehearsal, but it has just restarted outside the rehearsal. So only the rehearsal's isolation had
  // kept it from starting.
  else if (doubt === 'bothFail' && outcome.transient !== true && stagesWithNewProgram.has(outcome.stage))
    setIsolationCauses(context, doubt)
}

function setIsolationCauses({ state, entries }: StepContext, causes: InconclusiveRehearsalKind | undefined): void {
  if (state.isolationCauses !== causes) entries.push({ type: 'isolation', ...omitUndefined({ causes }) })
  state.isolationCauses = causes
}

/** Ends rehearsals that are no longer needed, because the version was stopped or the upgrade has begun. */
export function cancelUnneededRehearsals(context: StepContext): void {
  const { state } = context
  for (const progress of state.versions.values()) {
    const { rehearsal, version } = progress
    if (rehearsal.effect === undefined) continue
    if (isReadyToUpgrade(progress) && version > state.running && findReasonToStopVersion(state, version) === undefined)
      continue
    context.effects.push({ effect: 'cancelRehearsal', id: rehearsal.effect })
    rehearsal.effect = undefined
  }
}

/** Describes how long calls will wait during the upgrade, if a rehearsal has measured that pause. The peer announces the text in advance. */
export function describeExpectedPause(state: Readonly<PeerState>, progress: VersionProgress): string | undefined {
  const passed = findFullRehearsalSummary(state, progress)
  if (passed === undefined) return undefined
  if (passed.overlaps === true) return 'calls will not wait, because the releases overlap'
  const pause = formatDuration(Math.max(1, passed.pauseMs))
  const reason =
    passed.unrehearsed === undefined
      ? `calls will wait about ${pause}, based on a rehearsal with ${describeRehearsedData(passed)}`
      : `calls will wait ${pause} for the snapshot, and an unknown time for the rest, because the rehearsal was skipped`
  const { whyNoOverlap } = passed
  return whyNoOverlap === undefined ? reason : `${reason}; the releases cannot overlap, because ${whyNoOverlap}`
}

function describeRehearsedData({ entries, files }: StateRehearsalSummary): string {
  const parts = [entries > 0 || files === 0 ? `${entries} entries` : '', files > 0 ? formatCount(files, 'file') : '']
  return parts.filter(part => part !== '').join(' and ')
}
