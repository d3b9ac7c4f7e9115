import {
  computeBackoffMs,
  embedReasonInSentence,
  formatDuration,
  hasWaves,
  listSchedulingFunctions,
  type ReasonOrText,
  type Schedule,
  type ScheduleDecision
} from '@instar/formats'
import {
  effectiveDeadlineMs,
  evaluationWait,
  mayBypassStrategy,
  nextMaintenanceWindowMs,
  scheduleOf
} from '../../gates/schedule-gate.js'
import { findUpgradeGateWait } from '../../gates/all-gates.js'
import { findSlotWait, requestSlot } from '../../gates/limit-gate.js'
import { ensureProgramSettled, findSettledCheckWait } from '../../gates/settled-check.js'
import { type Wait } from '../../state/wait.js'
import { listVersionsSupersededBy } from '../../state/upgrade-path.js'
import { awaitAnnouncements } from '../join.js'
import { nextUpgradeVersion } from '../../hosting/goal.js'
import type { ScheduleOutcome } from '../../state/input.js'
import type { Now } from '../../now.js'
import { describeExpectedPause, findRehearsalWait, maybeRehearse } from '../introduce/rehearse-state.js'
import { ensureScheduleBundles } from '../introduce/bundles.js'
import { maybeMeasureMachineResources, recheckResourceShortage, requireResources } from '../introduce/preflight.js'
import { recordUpgradeTo } from './record-upgrade.js'
import { createHostDownWait, mustUpgradeDirectly } from '../../hosting/supervise.js'
import { findProbeBaselineWait } from '../trial/probe.js'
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
import { findRollOutSettings } from '../../state/roll-out-settings.js'
import { findOperatorRestriction } from '../../state/stop.js'
import { explainBlockByEarlierVersion } from '../../problems/command-blockers.js'
import { isReadyToUpgrade } from '../../problems/problems.js'
import {
  afterRetryDelay,
  findUnmetPrecondition,
  type Precondition,
  pursuePreconditions,
  withFailedAttempt
} from '../preconditions.js'

/** The precondition that the peer's groups let it go down (R17). */
export const slotForUpgrade: Precondition = {
  find: (state, { version }, now) => findSlotWait(state, version, now),
  work: (context, { version }) => requestSlot(context, version)
}

/** The conditions for the switch to the next version, in the order in which the peer works on them (§1). */
const beforeSwitch: readonly Precondition[] = [
  { find: findRunningVersionWait },
  afterRetryDelay(createRetryWait),
  { work: maybeEvaluateSchedule },
  // A machine that lacks resources starts no other work while the schedule is being evaluated.
  {
    find: (_, { lack, effect }) => (lack && effect !== undefined ? { ...evaluationWait, code: 'measuring' } : undefined)
  },
  { work: maybeRehearse },
  {
    find: (state, progress, now) =>
      findRehearsalWait(state, progress, now) ?? findGateWaitWithPause(state, progress, now),
    work: (context, progress, wait) => wait && recheckResourceShortage(context, progress, 'upgrade')
  },
  // A host process that can no longer write cannot build the new state. Do not even try the upgrade, because repeated attempts would keep
  // the peer from replacing that process.
  {
    find: ({ host }) =>
      host.isSpent ? { code: 'host', reason: 'the host process cannot write, and is replaced first' } : undefined
  },
  { find: findHostSwitchWait },
  { find: findHostDownWait },
  { find: findProbeBaselineWait },
  // Check the machine's resources late, so that the measurement is fresh. A shortage during the switch would make the upgrade fail.
  requireResources('upgrade'),
  slotForUpgrade,
  { find: findSettledCheckWait, work: ensureProgramSettled }
]

/** Begins the upgrade to the next version once all of its preconditions hold (§1, R16). */
export function maybeBeginUpgrade(context: StepContext): void {
  const { state, now } = context
  const version = nextUpgradeVersion(state)
  if (version === undefined || state.lineage === undefined) return
  const progress = progressOf(state, version)
  if (!isReadyToUpgrade(progress)) return
  const wait = pursuePreconditions(context, progress, beforeSwitch)
  if (wait?.code === 'measuring' || wait?.code === 'switching') return
  if (wait !== undefined) return setPhase(context, version, 'waiting')
  if (scheduleOf(state, version) === undefined) return recordUpgradeTo(context, version)
  if (maybeRollBackBeforeRepair(context, version)) return
  setPhase(context, version, 'preparing')
  // The restart backoff applies only to the old version's host, so the new version's host starts immediately.
  if (state.host.status === 'down') state.host.retryMonoMs = now.monoMs
}

/** Returns why the peer does not begin the switch to its next version, for which it is ready (R18). */
export function findUpgradeWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  return withFailedAttempt(findUnmetPrecondition(state, progress, now, beforeSwitch), progress)
}

/** During a trial, only a repair may replace the running version. During a rollback, a repair must also wait until an attempt has failed (§4). */
function findRunningVersionWait(state: PeerState, { version }: VersionProgress): Wait | undefined {
  const { running, versions } = state
  const phase = versions.get(running)?.phase
  if (phase !== 'trial' && phase !== 'rollingBack') return undefined
  // A trial whose code is lost cannot start, and so would never end.
  if (phase === 'trial' && state.givesUpLostCode === true && state.host.status === 'down') return undefined
  const isRepair = listVersionsSupersededBy(state, version).includes(running)
  if (isRepair && (phase === 'trial' || isStuckRollingBack(state))) return undefined
  const reason =
    phase === 'trial'
      ? `it waits until the trial of version ${running} has ended here`
      : `it waits until version ${running}, which failed its trial, is rolled back`
  return { code: 'earlier', reason: explainBlockByEarlierVersion(state, version) ?? reason }
}

function createRetryWait({ attempt, cause }: VersionProgress, { config }: PeerState): Wait {
  const delay = formatDuration(computeBackoffMs(config.timing, attempt))
  const frame = (clause: string) => `attempt ${attempt} failed: ${clause}; it is retried after ${delay}`
  return { code: 'retry', reason: embedReasonInSentence(cause ?? 'unknown', frame) }
}

/** Returns the wait of the first closed gate. Its texts also say how long calls will have to wait during the upgrade (§8). */
function findGateWaitWithPause(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const wait = findUpgradeGateWait(state, progress, now)
  const pause = wait && describeExpectedPause(state, progress)
  if (wait === undefined || pause === undefined) return wait
  const extend = (text: ReasonOrText) => embedReasonInSentence(text, clause => `${clause}; ${pause}`)
  return { ...wait, reason: extend(wait.reason), cause: wait.cause && extend(wait.cause) }
}

/** Returns the wait until the host process has finished its current switch. */
export function findHostSwitchWait({ host }: PeerState): Wait | undefined {
  return host.switching && { code: 'switching', reason: 'its host process is being replaced' }
}

/** Returns the wait for a host process that is down. If the old version cannot start, the peer upgrades without one. */
export function findHostDownWait(state: PeerState, _: VersionProgress, now: Now): Wait | undefined {
  if (state.host.status === 'up' || mustUpgradeDirectly({ state, now })) return undefined
  return createHostDownWait(state, error => `the host process is down: ${error}; the upgrade waits for it`)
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
    const lookAgainAtMs = nextEvaluationMs(outcome.decision, wallMs)
    const lookAgainMonoMs = monoMs + Math.max(0, lookAgainAtMs - wallMs)
    const schedule = findRollOutSettings(context.state, progress)?.schedule
    const hasFunction = schedule !== undefined && listSchedulingFunctions(schedule.strategy).length > 0
    // Keep a custom scheduling function's decision valid for a while. In a large network, the next announcement would otherwise invalidate
    // the decision at once.
    const keptUntilMonoMs = monoMs + (hasFunction ? decisionCacheMs(context.state, decision) : 0)
    const times = { lookAgainAtMs, lookAgainMonoMs, keptUntilMonoMs }
    const peers = { waitsFor, blockedBy, counts: progress.evaluatingCounts }
    progress.schedule = { decision, reason, ...times, ...peers, failuresCount: 0, rosterRevision, kind, untilMs }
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
      kind: 'condition'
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
  return (
    (state.walk !== undefined && !progress.isUpdate) || findUpgradeGateWait(state, progress, now)?.code === 'strategy'
  )
}

function canHaveMembers(state: PeerState, progress: VersionProgress): boolean {
  const schedule = findRollOutSettings(state, progress)?.schedule
  return state.config.groups.length > 0 || (schedule !== undefined && hasWaves(schedule.strategy))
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
