// Updates Instar itself (docs/operating/updating-instar.md). Two processes share the work: the previous release, and the new one (the
// *candidate*).
//
//   previous release:  fetching → waiting → (rehearsal, slot) → activating → exit
//   candidate:         trial → commit, or rollingBack → exit
//
// The gates, the operator's commands and the health evaluation are the same as for the service (roll-out-settings.ts).
//
// The rules here never read which version of the service runs. So an update is still installed if a multi-version upgrade or a new peer
// skips its version number. The service, in turn, never waits for an update that has failed. An update counts as committed once the peer
// runs that release of Instar or a newer one.

import {
  classesAtVersion,
  computeBackoffMs,
  createFailureReason,
  embedReasonInSentence,
  findInstarUpdate,
  formatDuration,
  formatHintToRaiseTimeout,
  isFailurePhase,
  isSwitchingPhase,
  omitUndefined,
  type Reason
} from '@instar/formats'
import { listMatchingPeers } from '../../gates/peer-queries.js'
import {
  findGroupLimitWaitForInstarUpdate,
  findSlotWait,
  requestSlot,
  updateTrialWait
} from '../../gates/limit-gate.js'
import { crashLoopThreshold, recentCrashes } from '../../health/crashes.js'
import { createTrialMonitor, emptyCallStats, type TrialMonitor } from '../../health/evaluate-health.js'
import { findUpdateStop, listPendingUpdates } from '../../hosting/instar-releases.js'
import { isUpdatingInstar, isUpgradeUnfinished } from '../../hosting/availability.js'
import type { Wait } from '../../state/wait.js'
import type { CoreEvent, LoadOutcome } from '../../state/input.js'
import { findReasonToStopInstarUpdate, isVersionOnHold } from '../../state/stop.js'
import type { InstarUpdateProgress, PeerState, VersionProgress } from '../../state/state.js'
import { type StepContext, wakeAtMonotonicTime } from '../../state/step-context.js'
import { ensureBundle, findDownloadWait } from '../introduce/bundles.js'
import { findHostSwitchWait, maybeEvaluateSchedule } from '../upgrade/upgrade.js'
import { ensureUpdateProgress, maybeStartUpdateTask, setUpdatePhase } from '../progress/update-progress.js'
import { ensureProgramSettled, findSettledCheckWait } from '../../gates/settled-check.js'
import { findUpgradeGateWait } from '../../gates/all-gates.js'
import { findHealthWait } from '../../gates/health-gate.js'
import { scheduleOf } from '../../gates/schedule-gate.js'
import { findInconclusiveReason } from '../../hosting/monitored-version.js'
import { accumulateRollOutPauseTime } from '../schedule/schedule-inputs.js'
import { findProbeBaselineWait } from '../trial/probe.js'
import { recordTrialCallStats } from '../trial/health-signals.js'
import { servingMs } from '../../hosting/serving-clock.js'
import { evaluateTrial, findCommitWait } from '../trial/trial.js'
import { hasService } from '../../roster/entry.js'
import type { Now } from '../../now.js'
import {
  afterRetryDelay,
  findUnmetPrecondition,
  type Precondition,
  pursuePreconditions,
  withFailedAttempt
} from '../preconditions.js'

/** Advances the pending updates of Instar. Call it before `reconcileSlots`. */
export function advanceInstarUpdates(context: StepContext): void {
  const { state } = context
  const { versions, launch } = state.update
  if (launch.trial !== undefined) return evaluateCandidate(context, ensureUpdateProgress(context, launch.trial.version))
  const pending = listPendingUpdates(state)
  for (const version of versions.keys()) {
    if (pending.some(each => each.version === version)) continue
    versions.delete(version)
    // Run the earlier rules again, because an upgrade of the service may have waited for this update.
    context.changesCount++
  }
  if (state.config.updates === undefined || isUpdatingInstar(state)) return
  for (const { version } of pending) {
    const progress = ensureUpdateProgress(context, version)
    if (isFailurePhase(progress.phase)) continue
    const stop = findUpdateStop(state, version)
    if (stop === undefined) prepareUpdate(context, progress)
    else setUpdatePhase(context, progress, stop.phase)
  }
}

/** Returns why an update of Instar does not advance. */
export function findUpdateWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const { version, phase, trial } = progress
  if (phase === 'trial') {
    const wait = trial && (findUpdateCheckWait(state, version) ?? findCommitWait(state, progress, trial, now))
    // The trial of an update needs no person, because a later release rolls a stalled one back.
    return wait && { ...wait, code: 'trial' }
  }
  if (isFailurePhase(phase) || isSwitchingPhase(phase)) return undefined
  const stop = findUpdateStop(state, version)
  if (stop !== undefined) return { code: 'stopped', reason: stop.reason }
  if (isUpdatingInstar(state)) return updateTrialWait
  if (phase === 'fetching') return findDownloadWait(state, [archiveOf(state, version).bundle], now, 'archive')
  const wait = phase === 'waiting' ? findUnmetPrecondition(state, progress, now, beforeRestart) : undefined
  // For a version of the service, the status names the peers at which it has failed. For an update, it shows this reason.
  return wait?.code === 'failures' ? { ...wait, cause: wait.reason } : withFailedAttempt(wait, progress)
}

/** The conditions for the restart with a new release. Even the rehearsal waits for the gates, because it runs outside the sandbox. */
const beforeRestart: readonly Precondition[] = [
  afterRetryDelay(({ cause = 'no cause is known' }) => ({
    code: 'retry',
    reason: embedReasonInSentence(cause, clause => `this machine cannot install it now: ${clause}`)
  })),
  { work: maybeEvaluateSchedule },
  { find: findUpgradeGateWait },
  // Do not stop here merely because too many members of a group are down. `requestSlot` must still run below, or this peer would lose its
  // position in the queue of members that want to go down.
  { find: (state, _, now) => (isUpgradeUnfinished(state) ? findGroupLimitWaitForInstarUpdate(state, now) : undefined) },
  {
    find: findUpdateRehearsalWait,
    work: (context, progress, wait) =>
      wait &&
      maybeStartUpdateTask(context, progress, { step: 'rehearse', ...archiveOf(context.state, progress.version) })
  },
  { find: findProbeBaselineWait },
  { find: findHostSwitchWait },
  { find: ({ update }) => update.work && { code: 'asking', reason: 'another step of an update is running' } },
  { find: (state, _, now) => findSlotWait(state, 'restart', now), work: context => requestSlot(context, 'restart') },
  { find: findSettledCheckWait, work: ensureProgramSettled }
]

/** Fetches the new release of Instar, and restarts the peer once all preconditions hold. */
function prepareUpdate(context: StepContext, progress: InstarUpdateProgress): void {
  const { state, now } = context
  const archive = archiveOf(state, progress.version)
  const { status } = ensureBundle(context, archive.bundle)
  setUpdatePhase(context, progress, status === 'ready' ? 'waiting' : 'fetching')
  if (status !== 'ready') return
  accumulateRollOutPauseTime(context, progress)
  if (pursuePreconditions(context, progress, beforeRestart) !== undefined) return
  progress.before = {
    hadContact: listFetchSources(context).length > 0,
    wasServing: state.host.status === 'up' && recentCrashes(state, now.monoMs).length === 0,
    hasAnsweredProbe: progress.probe.before === 'answered',
    ...state.update.calls
  }
  setUpdatePhase(context, progress, 'activating')
  maybeStartUpdateTask(context, progress, { step: 'restart', ...archive })
}

function archiveOf({ log, config }: PeerState, version: number) {
  const { release = '', files } = findInstarUpdate(log, version) ?? {}
  return { version, release, bundle: files?.[config.updates?.platform ?? ''] ?? '' }
}

function findUpdateRehearsalWait(state: PeerState, { version, isRehearsed }: VersionProgress): Wait | undefined {
  if (isRehearsed) return undefined
  const reason = `Instar ${archiveOf(state, version).release} is tested on a copy of the peer's data`
  return { code: state.update.work === undefined ? 'asking' : 'testing', reason }
}

/** Commits or rolls back the trial of an update. It runs in the process of the new release. */
function evaluateCandidate(context: StepContext, progress: InstarUpdateProgress): void {
  const { state } = context
  const { version } = progress
  const update = findInstarUpdate(state.log, version)
  if (state.update.work?.task.step === 'commit') return
  if (progress.phase !== 'rollingBack') {
    setUpdatePhase(context, progress, 'trial')
    const cause = findStartFailure(context, progress)
    const isStopped = findReasonToStopInstarUpdate(state, version) !== undefined || isVersionOnHold(state, version)
    if (cause === undefined && update?.release === state.config.instar && !isStopped)
      maybeCommit(context, progress, update.stableMs)
    // `cause` is undefined if a halt or the operator's hold has stopped the update, because the release has not failed in that case.
    else setUpdatePhase(context, progress, 'rollingBack', cause)
  }
  if (progress.phase !== 'rollingBack') return
  if (state.update.work?.task.step !== 'leave') state.update.work = undefined
  maybeStartUpdateTask(context, progress, { step: 'leave', version })
}

/**
 * Returns why the new release of Instar has failed its start, or undefined if it has not. The start fails if the peer reaches no other
 * member, or if the service does not start. Each of these counts only if it worked under the previous release.
 */
function findStartFailure(context: StepContext, { before }: InstarUpdateProgress): Reason | undefined {
  const { state, now } = context
  const { host, update, config, startedMonoMs } = state
  const { updateSilenceMs } = config.timing
  const elapsedMs = now.monoMs - startedMonoMs
  if (elapsedMs < updateSilenceMs) wakeAtMonotonicTime(context, startedMonoMs + updateSilenceMs)
  else if (before?.hadContact === true && !update.hasProof)
    return {
      code: 'trialTimeout',
      words: `it could not sync with another member and fetch from it within ${formatDuration(updateSilenceMs)} ${formatHintToRaiseTimeout('updateSilenceMs')}`
    }
  // A program's first start can be slow, so allow the longer timeout `transformMs`. Use the shorter timeout once the start has failed more than once.
  const limit = host.failures > 1 ? 'updateSilenceMs' : 'transformMs'
  const isLate = host.status === 'down' && elapsedMs >= config.timing[limit]
  // A host that has started and then crashed is no start failure. The trial's health evaluation handles crashes.
  if (before?.wasServing !== true || !isLate || (host.crashes > 0 && host.failures <= 1)) return undefined
  return embedReasonInSentence(
    host.lastError ?? createFailureReason('notStarted', 'it does not start'),
    clause => `the service does not run under it: ${clause} ${formatHintToRaiseTimeout(limit)}`
  )
}

/**
 * Refreshes and returns the health signals for the trial of an update of Instar. Every crash of the host since the start of this process
 * counts towards the trial.
 */
function refreshTrialMonitor({ state, now }: StepContext, progress: InstarUpdateProgress): TrialMonitor {
  const { host, startedMonoMs } = state
  const {
    wasServing = false,
    hasAnsweredProbe = false,
    calls = emptyCallStats,
    outgoing,
    answers
  } = progress.before ?? {}
  if (progress.trial === undefined) progress.stableSinceMs = startedMonoMs
  const watch = (progress.trial ??= {
    ...createTrialMonitor(now, wasServing ? servingMs(state, now) : now.monoMs),
    crashesBefore: wasServing ? 0 : crashLoopThreshold.times,
    missedBefore: !hasAnsweredProbe,
    before: calls,
    answersBefore: answers
  })
  watch.outgoing.before ??= outgoing
  if (wasServing && host.crashes > watch.crashes) progress.stableSinceMs = servingMs(state, now)
  watch.crashes = host.crashes
  if (host.lastError !== undefined) watch.lastCrash = { cause: host.lastError, call: undefined }
  return watch
}

/** Stores a report on the service's calls: as the baseline before an update, or as evidence in its trial. */
export function recordCallStatsForInstarUpdate(
  context: StepContext,
  report: Extract<CoreEvent, { fact: 'calls' }>
): void {
  const { update } = context.state
  const { figures: calls, outgoing, answers } = report
  update.calls = { calls, ...omitUndefined({ outgoing: outgoing?.figures, answers }) }
  const { version = 0, trial, before } = update.versions.get(update.launch.trial?.version ?? 0) ?? {}
  if (trial === undefined) return
  // Ignore outgoing calls if there is no baseline for them. Otherwise their failures would count against the new release of Instar, even if
  // it has not caused them.
  const { outgoing: _, ...incoming } = report
  const evaluated = before?.outgoing === undefined ? incoming : report
  recordTrialCallStats(context, trial, {
    ...evaluated,
    fact: 'health',
    version,
    round: trial.round,
    answered: calls.calls - calls.errors
  })
}

/**
 * How long the trial of an update of Instar may last beyond its minimum duration while a later release is waiting. After this time, the
 * update is rolled back.
 */
const trialOvertimeMs = 10 * 60_000

function maybeCommit(context: StepContext, progress: InstarUpdateProgress, stableMs: number): void {
  const { state, now } = context
  const { version } = progress
  const watch = refreshTrialMonitor(context, progress)
  evaluateTrial(context, progress, watch)
  if (progress.phase !== 'trial') return
  if (findUpdateCheckWait(state, version) !== undefined) startUpdateCheck(context, progress)
  else if (findCommitWait(state, progress, watch, now) === undefined)
    return maybeStartUpdateTask(context, progress, { step: 'commit', version })
  // An inconclusive trial or a paused roll-out stays stalled until a person acts. So roll a stalled update back if a later release is
  // waiting for it. Otherwise the later release would be stalled too. An outage can stall a trial as well, so the overtime is on the
  // monotonic clock.
  const sinceMonoMs = progress.before?.wasServing === true ? state.host.upMonoMs : state.startedMonoMs
  const isStalled =
    findInconclusiveReason(progress) !== undefined ||
    findHealthWait(state, version, now, progress) !== undefined ||
    now.monoMs >= sinceMonoMs + stableMs + trialOvertimeMs
  const waiting = isStalled ? findWaitingVersion(state, version) : undefined
  if (waiting === undefined) return
  const words = `its trial had not passed when version ${waiting} was waiting for it`
  setUpdatePhase(context, progress, 'rollingBack', { code: 'replaced', words })
}

/** Returns the wait for the checks that only an update of Instar needs. */
function findUpdateCheckWait(state: PeerState, version: number): Wait | undefined {
  if (needsListenerCheck(state)) return { code: 'trial', reason: "it sends the service's check through each listener" }
  if (state.update.versions.get(version)?.before?.hadContact !== true || state.update.hasProof) return undefined
  const reason = 'it must sync with another member and fetch from it, to prove that it could receive its own repair'
  return { code: 'trial', reason }
}

function needsListenerCheck({ host, update }: PeerState): boolean {
  return host.status === 'up' && !update.areListenersChecked
}

function startUpdateCheck(context: StepContext, progress: InstarUpdateProgress): void {
  const { state } = context
  const { version } = progress
  if (needsListenerCheck(state)) return maybeStartUpdateTask(context, progress, { step: 'checkListeners', version })
  const asked = listFetchSources(context).filter(({ peer }) => state.asked.has(peer))
  // Skip members that have moved past every version that this peer knows, because they may have deleted all bundles that this peer could
  // request. Members can be that far ahead, because this peer does not yet store versions that need the release of Instar that is on trial.
  const sources = asked.filter(({ peer }) => (state.roster.get(peer)?.announcement.floor ?? 0) <= state.log.length)
  if (asked.length > 0) maybeStartUpdateTask(context, progress, { step: 'prove', version, sources })
}

/** Returns a version that is waiting for the trial of this update to end: a later update of Instar, or a version of the service. */
function findWaitingVersion(state: PeerState, update: number): number | undefined {
  const later = listPendingUpdates(state).find(
    ({ version }) => version > update && findReasonToStopInstarUpdate(state, version) === undefined
  )
  const ready = [...state.versions.values()].find(
    ({ version, phase }) => (phase === 'introduced' || phase === 'waiting') && scheduleOf(state, version) !== undefined
  )
  return (later ?? ready)?.version
}

/**
 * Lists the connected members from which the new release of Instar can make a test download. Each entry names a small bundle that the
 * member is sure to have: the module of the member's class.
 */
function listFetchSources({ state, now }: StepContext): Array<{ peer: string; bundle: string }> {
  const { log, neighbours = [], roster } = state
  const members = listMatchingPeers(
    state,
    now,
    'sources',
    0,
    ({ announcement }) => announcement.served !== undefined || !hasService(announcement)
  )
  return neighbours.flatMap(peer => {
    const own = members.has(peer) ? roster.get(peer)?.announcement : undefined
    // A member without a service announces no class. But it stores the code that this peer runs, so take the class from this peer's own announcement.
    const announced = own && (hasService(own) ? own : state.announced)
    const upgrade =
      announced && classesAtVersion(log, Math.min(announced.running.version, log.length)).get(announced.class)
    return upgrade === undefined ? [] : { peer, bundle: upgrade.bundle }
  })
}

/** Records the result of an `updateInstar` effect. A task that stops the peer has a result only if the task fails. */
export function handleInstarUpdateTaskResult(context: StepContext, id: number, outcome: LoadOutcome): void {
  const { update, config } = context.state
  if (update.work?.id !== id) return
  const { task } = update.work
  const progress = ensureUpdateProgress(context, task.version)
  update.work = undefined
  if (outcome.ok) {
    if (task.step === 'rehearse') Object.assign(progress, { isRehearsed: true, cause: undefined })
    if (task.step === 'prove') update.hasProof = true
    if (task.step === 'checkListeners') update.areListenersChecked = true
    if (task.step === 'commit') update.launch = { bundles: update.launch.bundles }
    return
  }
  if (!outcome.transient)
    return setUpdatePhase(context, progress, progress.phase === 'trial' ? 'rollingBack' : 'failed', outcome.cause)
  if (task.step === 'restart') setUpdatePhase(context, progress, 'waiting')
  if (progress.phase === 'waiting') progress.cause = outcome.cause
  progress.retryMonoMs =
    context.now.monoMs + computeBackoffMs(config.timing, task.step === 'prove' ? 1 : ++progress.attempt)
}
