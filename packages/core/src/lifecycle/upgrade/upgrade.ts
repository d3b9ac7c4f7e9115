import { type AnnouncedWaitReason, awaitedPeersPerVersionMax } from '../../announcement/announcement.js'
import { omitUndefined } from '../../primitives/defined.js'
import { formatDuration } from '../../format.js'
import { listSchedulingFunctions, type Schedule } from '../../descriptor/schedule.js'
import {
  effectiveDeadlineMs,
  mayBypassStrategy,
  nextMaintenanceWindowMs,
  scheduleOf
} from '../../gates/schedule-gate.js'
import { findFirstClosedGate } from '../../gates/all-gates.js'
import { hasWaves } from '../../gates/waves.js'
import { requestSlot } from '../../gates/limit-gate.js'
import { ensureProgramSettled, settledCheckPendingText } from '../../gates/settled-check.js'
import { type ClosedGate } from '../../state/gate.js'
import type { ScheduleDecision } from '../../state/schedule-inputs.js'
import { takeFirst } from '../../roster/sorted-list.js'
import { listVersionsSupersededBy } from '../../state/upgrade-path.js'
import { computeBackoffMs } from '../../config.js'
import { awaitAnnouncements } from '../join.js'
import { describeUpgradeRetry } from './switch-host.js'
import { nextUpgradeVersion } from '../../hosting/goal.js'
import type { ScheduleOutcome } from '../../state/input.js'
import type { Now } from '../../now.js'
import { describeExpectedPause, rehearseBeforeUpgrade, withExpectedPause } from '../introduce/rehearse-state.js'
import { ensureScheduleBundles } from '../introduce/bundles.js'
import { maybeMeasureMachineResources, recheckResourceShortage, runPreflightCheck } from '../introduce/preflight.js'
import { recordUpgradeTo } from './record-upgrade.js'
import { isInRestartLoop } from '../../hosting/supervise.js'
import { lacksProbeBaseline } from '../trial/probe.js'
import { isStuckRollingBack, maybeRollBackBeforeRepair } from '../trial/rollback.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import {
  allocateEffectId,
  progressOf,
  setPhase,
  wakeAtMonotonicTime,
  wakeAtWallClockTime,
  type StepContext
} from '../../state/step-context.js'
import { buildScheduleInputs, scheduleThrottleMs } from '../schedule/schedule-inputs.js'
import { recordAwaitedPeers } from '../schedule/schedule-peers.js'
import { embedReasonInSentence, type ReasonOrText } from '../../reason.js'
import { findRollOutSettings } from '../../state/roll-out-settings.js'
import { findOperatorRestriction } from '../../state/stop.js'

/**
 * Begins the upgrade to the next version if all four checks (trust, health, limit and schedule) allow it. Otherwise records the reason for
 * the delay (§1, R16, R18).
 */
export function maybeBeginUpgrade(context: StepContext): void {
  const { state, now } = context
  const version = nextUpgradeVersion(state)
  if (version === undefined || state.lineage === undefined) return
  const progress = progressOf(state, version)
  if (progress.phase !== 'introduced' && progress.phase !== 'waiting') return
  const waitBecause = (reason: ReasonOrText): void => setPhase(context, version, 'waiting', { reason })
  // During a trial, only a version that repairs the running one is allowed to replace it (§4).
  const isRepair = listVersionsSupersededBy(state, version).includes(state.running)
  const runs = state.versions.get(state.running)?.phase
  if (runs === 'trial' && !isRepair)
    return waitBecause(`it waits until the trial of version ${state.running} has ended here`)
  // During a rollback, upgrade only to a version that fixes the running one, and only after a rollback attempt has failed.
  if (runs === 'rollingBack' && !(isRepair && isStuckRollingBack(state)))
    return waitBecause(`it waits until version ${state.running}, which failed its trial, is rolled back`)
  if (now.monoMs < progress.retryMonoMs) {
    wakeAtMonotonicTime(context, progress.retryMonoMs)
    return waitBecause(describeUpgradeRetry(state.config.timing, progress.attempt, progress.cause ?? 'unknown'))
  }
  maybeEvaluateSchedule(context, progress)
  // Keep reporting the resource shortage while the schedule is being evaluated, so that the status text does not flicker.
  if (progress.lack !== undefined && progress.effect !== undefined) return
  const rehearsal = rehearseBeforeUpgrade(context, progress)
  const closed = findFirstClosedGate(state, progress, now)
  const gate = closed?.gate === 'limit' ? undefined : closed
  const reason = rehearsal ?? (gate === undefined ? undefined : withExpectedPause(state, progress, gate.why))
  if (reason !== undefined) {
    recheckResourceShortage(context, progress, 'upgrade')
    const wait = rehearsal === undefined && gate !== undefined ? { wait: toAnnouncedWait(gate) } : {}
    setPhase(context, version, 'waiting', { reason, ...wait })
    return
  }
  const { host } = state
  // A host process that can no longer write cannot build the new state. Do not even try the upgrade, because repeated attempts would keep
  // the peer from replacing that process.
  if (host.isSpent) return waitBecause('the host process cannot write, and is replaced first')
  if (host.switching === undefined && host.status === 'down' && !isInRestartLoop(context)) {
    const cause = host.lastError ?? 'it is starting'
    return waitBecause(
      embedReasonInSentence(cause, clause => `the host process is down: ${clause}; the upgrade waits for it`)
    )
  }
  if (host.switching !== undefined) return
  if (lacksProbeBaseline(context, progress))
    return waitBecause('it probes the running version first, to compare the two versions')
  beginUpgrade(context, progress)
}

/**
 * Begins an upgrade as soon as all of these conditions hold:
 *
 * - The machine has enough resources.
 * - The peer's groups have given it permission to go down.
 * - The program has no work in progress.
 */
function beginUpgrade(context: StepContext, progress: VersionProgress): void {
  const { state, now } = context
  const { host } = state
  const { version } = progress
  // Check the machine's resources late, so that the measurement is fresh. A shortage during the switch would make the upgrade fail.
  const checked = runPreflightCheck(context, progress, 'upgrade')
  if (checked === 'asked') return
  if (checked !== 'clear') {
    setPhase(context, version, 'waiting', { reason: checked.lacks })
    return
  }
  if (scheduleOf(state, version) === undefined) {
    recordUpgradeTo(context, version)
    return
  }
  const limit = requestSlot(context, version)
  if (!limit.open) return setPhase(context, version, 'waiting', { reason: limit.why, wait: toAnnouncedWait(limit) })
  if (!ensureProgramSettled(context, progress))
    return setPhase(context, version, 'waiting', { reason: settledCheckPendingText })
  if (maybeRollBackBeforeRepair(context, version)) return
  setPhase(context, version, 'preparing', describeExpectedPause(state, progress))
  // The restart backoff applies only to the old version's host, so the new version's host starts immediately.
  if (host.status === 'down') host.retryMonoMs = now.monoMs
}

/** Evaluates the schedule again when an input changes, or at the time that the schedule's last decision requested (R15). */
export function maybeEvaluateSchedule(context: StepContext, progress: VersionProgress): void {
  const { state, now } = context
  const upgrade = findRollOutSettings(state, progress)
  if (upgrade === undefined || progress.effect !== undefined) return
  // If the operator forbids loading the version's code, do not evaluate the schedule. A scheduling function is part of that code.
  if (findOperatorRestriction(state, progress.version)?.keepsCodeOut === true) return
  const { schedule } = upgrade
  const overdueMs = effectiveDeadlineMs(state, schedule, progress.version)
  // Set no wake-up for a deadline that has passed. If something else still blocks the upgrade, the peer would wake up in a tight loop.
  if (now.wallMs < overdueMs) wakeAtWallClockTime(context, overdueMs)
  wakeAtWallClockTime(context, nextMaintenanceWindowMs(state, now))
  // After a restart, wait for fresh announcements. While this peer was down, another peer may have taken its position in a wave, and the
  // stored announcements would not show that.
  if (hasWaves(schedule.strategy) && state.epoch > 1 && state.roster.size > 0 && awaitAnnouncements(context)) return
  const last = progress.schedule
  if (last !== undefined && last.rosterRevision === state.rosterRevision && isDecisionUnexpired(last, now)) {
    wakeAtWallClockTime(context, last.lookAgainAtMs)
    wakeAtMonotonicTime(context, last.lookAgainMonoMs)
    return
  }
  if (last !== undefined && now.monoMs < last.keptUntilMonoMs) return wakeAtMonotonicTime(context, last.keptUntilMonoMs)
  if (last !== undefined && isDecisionUnexpired(last, now) && isEvaluationThrottled(context)) {
    wakeAtWallClockTime(context, last.lookAgainAtMs)
    wakeAtMonotonicTime(context, Math.min(last.lookAgainMonoMs, state.schedulesRestMonoMs))
    return
  }
  // Do not let an outdated `upgrade` decision start the upgrade while the schedule is being re-evaluated.
  if (last?.decision === 'upgrade') progress.schedule = undefined
  if (listSchedulingFunctions(schedule.strategy).length > 0 && !prepareSchedulingFunctions(context, progress, schedule))
    return
  state.schedulesRestMonoMs = now.monoMs + scheduleThrottleMs(state)
  progress.effect = allocateEffectId(context)
  progress.evaluating = state.rosterRevision
  const inputs = buildScheduleInputs(state, progress, upgrade, now)
  progress.evaluatingCounts = inputs.counts
  context.effects.push({ effect: 'evaluateSchedule', id: progress.effect, schedule, inputs })
}

function isEvaluationThrottled({ state, now, effects }: StepContext): boolean {
  // Do not throttle if this step has already begun to evaluate a schedule. A multi-version upgrade needs fresh decisions from the schedules
  // of all its versions at the same time.
  return now.monoMs < state.schedulesRestMonoMs && !effects.some(({ effect }) => effect === 'evaluateSchedule')
}

/** How long a measurement of the state's size stays valid as an input to scheduling functions. */
const stateSizeAgeMsMax = 60_000

/** Fetches the code of custom scheduling functions and measures the state's size for them. Returns whether the functions should run now. */
function prepareSchedulingFunctions(context: StepContext, progress: VersionProgress, schedule: Schedule): boolean {
  if (mayBypassStrategy(context.state, progress, schedule, context.now)) return false
  // Evaluate the schedule even after a failed download, so that the resulting error shows the operator which bundle is missing.
  const isFetched = ensureScheduleBundles(context, schedule).every(
    ({ status, attempt }) => status === 'ready' || attempt > 0
  )
  return maybeMeasureMachineResources(context, progress.version, stateSizeAgeMsMax) && isFetched
}

/** Whether the schedule's last decision has not expired yet. */
function isDecisionUnexpired(last: NonNullable<VersionProgress['schedule']>, now: Now): boolean {
  return now.wallMs < last.lookAgainAtMs && now.monoMs < last.lookAgainMonoMs
}

/**
 * Stores the decision of the schedule. If the evaluation failed, the decision is "wait", with the failure as its reason. The peer then
 * evaluates the schedule again after a delay, which doubles with each failure (R15).
 */
export function recordScheduleDecision(
  context: StepContext,
  progress: VersionProgress,
  outcome: ScheduleOutcome
): void {
  const rosterRevision = progress.evaluating
  progress.effect = undefined
  const { wallMs, monoMs } = context.now
  if (outcome.ok) {
    const { decision, reason } = outcome.decision
    const {
      waitsFor = [],
      blockedBy = [],
      kind = 'condition',
      untilMs
    } = outcome.decision.decision === 'wait' ? outcome.decision : {}
    const cause = { kind, ...omitUndefined({ untilMs }) }
    const lookAgainAtMs = nextEvaluationMs(outcome.decision, wallMs)
    const lookAgainMonoMs = monoMs + Math.max(0, lookAgainAtMs - wallMs)
    const schedule = findRollOutSettings(context.state, progress)?.schedule
    const hasFunction = schedule !== undefined && listSchedulingFunctions(schedule.strategy).length > 0
    // Keep a custom scheduling function's decision valid for a while. In a large network, the next announcement would otherwise invalidate
    // the decision at once.
    const keptUntilMonoMs = monoMs + (hasFunction ? decisionCacheMs(context.state, decision) : 0)
    const times = { lookAgainAtMs, lookAgainMonoMs, keptUntilMonoMs }
    const peers = { waitsFor, blockedBy, counts: progress.evaluatingCounts }
    progress.schedule = { decision, reason, ...times, ...peers, failuresCount: 0, rosterRevision, cause }
    // Tracking how long this peer waits for each other peer is costly. It only serves to time out slow peers in the schedule's `members`
    // input. So track nothing if the schedule has no such input.
    const isCounted =
      kind !== 'failures' &&
      waitsFor.length > 0 &&
      canHaveMembers(context.state, progress) &&
      waitsOnlyForStrategy(context, progress)
    recordAwaitedPeers(context.state, progress.waited, isCounted ? waitsFor : [], monoMs)
  } else {
    // Pause the timeouts for the peers that this peer waits for. The scheduling function is probably failing at those peers too, so the
    // delay is not their fault.
    recordAwaitedPeers(context.state, progress.waited, [], monoMs)
    const failuresCount = (progress.schedule?.failuresCount ?? 0) + 1
    const delayMs = computeBackoffMs(context.state.config.timing, failuresCount)
    progress.schedule = {
      decision: 'wait',
      reason: embedReasonInSentence(
        outcome.cause,
        clause => `the schedule could not be evaluated: ${clause}; retrying after ${formatDuration(delayMs)}`
      ),
      lookAgainAtMs: wallMs + delayMs,
      lookAgainMonoMs: monoMs + delayMs,
      keptUntilMonoMs: monoMs + delayMs,
      failuresCount,
      rosterRevision,
      waitsFor: [],
      cause: { kind: 'condition' }
    }
  }
}

/**
 * Whether the schedule's strategy is the only thing that delays this peer. Only then does this peer count its waiting time towards the
 * timeouts of the peers ahead of it. Any other blocker, such as a halt, probably delays those peers too. If they timed out during a halt,
 * all peers would upgrade at once when the halt ends.
 */
function waitsOnlyForStrategy({ state, now }: StepContext, progress: VersionProgress): boolean {
  if (progress.rehearsal.effect !== undefined) return false
  // A planned multi-version upgrade (`state.walk`) has already passed all other checks, so only the schedule's strategy can still delay it.
  return (state.walk !== undefined && !progress.isUpdate) || findFirstClosedGate(state, progress, now)?.rule === 'R15'
}

function canHaveMembers(state: PeerState, progress: VersionProgress): boolean {
  const schedule = findRollOutSettings(state, progress)?.schedule
  return state.config.groups.length > 0 || (schedule !== undefined && hasWaves(schedule.strategy))
}

/**
 * Converts the reason for a blocked upgrade to the form used in announcements. Other peers use it to trace which peer is waiting for which
 * (R18).
 */
export function toAnnouncedWait({ waitsFor, cause: { kind, untilMs } }: ClosedGate): AnnouncedWaitReason {
  return {
    kind,
    ...omitUndefined({
      untilMs: untilMs === undefined || untilMs < 0 ? undefined : Math.round(untilMs),
      for: waitsFor.length === 0 ? undefined : takeFirst(waitsFor, awaitedPeersPerVersionMax)
    })
  }
}

/** The delay before a schedule is evaluated again, if its decision contains neither `untilMs` nor `lookAgainMs`. */
const reevaluateMsDefault = 60_000
/** The minimum interval between evaluations of a schedule whose inputs have not changed. */
const reevaluateMsMin = 1000

/**
 * Returns how long a custom scheduling function's decision stays cached. A `wait` decision is cached longer in a larger network, where
 * evaluations cost more: about 0.05 ms for each peer with unique labels.
 */
function decisionCacheMs({ roster }: PeerState, decision: ScheduleDecision['decision']): number {
  return Math.max(reevaluateMsMin, decision === 'wait' ? Math.min(3 * roster.size, 30_000) : 0)
}

/** Returns the wall clock time of the schedule's next evaluation. */
function nextEvaluationMs(decision: ScheduleDecision, nowMs: number): number {
  // An `upgrade` decision also expires, because the schedule's time window may close while something else delays the upgrade.
  if (decision.decision === 'upgrade') return nowMs + reevaluateMsDefault
  const { untilMs = Infinity, lookAgainMs = Number.isFinite(untilMs) ? Infinity : reevaluateMsDefault } = decision
  return Math.max(nowMs + reevaluateMsMin, Math.min(untilMs, nowMs + lookAgainMs))
}
