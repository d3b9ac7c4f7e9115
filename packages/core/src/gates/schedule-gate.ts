import { omitUndefined } from '../primitives/defined.js'
import { formatDuration, stripFullStop } from '../format.js'
import { type Schedule, strategyNeedsApproval } from '../descriptor/schedule.js'
import { isServableBeforeUpgrade } from '../hosting/goal.js'
import { hasMemberYieldedUpgradeTurn, isUngroupedReplica } from '../hosting/availability.js'
import type { Now } from '../now.js'
import { isFailurePhase, isStoppedPhase } from '../phase.js'
import { findOperatorStop, findOperatorStopForServiceVersion } from '../state/stop.js'
import { effectivePolicy } from '../state/policy.js'
import { isCheckWaivedByOperator, type PeerState, type VersionProgress } from '../state/state.js'
import {
  announcesBlockedUpgrade,
  announcesCrashLoop,
  findAnnouncedPhase,
  isAdmitted,
  isServingVersion,
  type RosterEntry
} from '../roster/entry.js'
import { findClassesBlockingUpgrade } from './peer-queries.js'
import { concatSequences } from '../roster/sorted-list.js'
import { peerIdListFormat } from '../roster/roster-queries.js'
import { classAtVersion, findClassUpgrade, findInstarUpdate, versionEntryOf } from '../version-log/version-log.js'
import { createClosedGate, formatShortPeerIds, type GateState, openGateState } from '../state/gate.js'
import { isInMaintenanceWindow, nextWindowOpeningMs } from '../descriptor/maintenance-window.js'
import { isPausedBySchedule, mayBePausedBySchedule } from './health-gate.js'
import { computeRollOutPosition } from '../roster/roll-out-position.js'
import { detectRestartLoop } from '../health/crashes.js'
import { isCheckResultStableFor } from '../state/program-check.js'
import { embedReasonInSentence, fullTextOf, type Reason, type ReasonOrText } from '../reason.js'
import { findInstallationProgress, findRollOutSettings } from '../state/roll-out-settings.js'
import { isVersionOfOtherChannel, listVersionsSupersededBy } from '../state/upgrade-path.js'
import { serviceTraitsOf } from '../service-traits.js'

/**
 * Whether the schedule lets this peer upgrade now (§1). The operator's policy always applies. Normally, all other peers must also serve the
 * version, and the strategy must allow the upgrade. Those two checks are skipped once the operator forces the upgrade (`goNow`) or the
 * deadline passes. The deadline neither replaces the approval that a `manual` schedule needs, nor ends a pause after failures or inconclusive results.
 */
export function evaluateScheduleGate(state: PeerState, progress: VersionProgress, now: Now): GateState {
  const schedule = findRollOutSettings(state, progress)?.schedule
  const own = evaluateOperatorPolicyGate(state, progress, schedule, now)
  const downtime = own.open ? evaluateDowntimeGate(state, progress) : own
  const settled = downtime.open ? evaluateSettledGate(state, progress, now) : downtime
  const policy = settled.open ? evaluateExecGate(state, progress, now) : settled
  if (schedule === undefined) return policy
  const contact = evaluateConnectivityGate(state, progress, now)
  if (mayBypassStrategy(state, progress, schedule, now)) return policy.open ? contact : policy
  // Report a paused roll-out before any other reason, because other peers must see the pause in this peer's announcement.
  if (isPausedBySchedule(progress)) return evaluateStrategyGate(state, progress, now)
  if (!policy.open) return policy
  // After the deadline, this peer no longer waits for other peers. It still waits for an approval if the schedule is `manual`.
  const others = isPastDeadline(state, schedule, progress.version, now)
    ? openGateState
    : evaluatePeerReadinessGate(state, progress, now)
  // If this peer is cut off from the network, report the lost connection instead. The other peers only appear silent because of it.
  if (!others.open) return contact.open ? others : contact
  const strategy = evaluateStrategyGate(state, progress, now)
  if (strategy.open) return contact
  const isInQueue = strategy.cause.kind === 'peers' && !lacksScheduleApproval(state, progress, schedule)
  return isInQueue && hasMemberYieldedUpgradeTurn(state, progress.version, now) ? contact : strategy
}

/** Whether the upgrade may bypass the schedule's strategy, because the operator has forced it or the deadline has passed (R16). */
export function mayBypassStrategy(state: PeerState, progress: VersionProgress, schedule: Schedule, now: Now): boolean {
  if (isCheckWaivedByOperator(progress, 'turn') || effectivePolicy(state).goNow) return true
  if (!isPastDeadline(state, schedule, progress.version, now)) return false
  return !lacksScheduleApproval(state, progress, schedule) && !mayBePausedBySchedule(state, progress, now)
}

/**
 * Whether a local cause would keep this peer from switching when its wave comes, although it is ready. Examples are a hold and a missing
 * approval.
 */
export function isSwitchBlockedLocally(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (!evaluateDowntimeGate(state, progress).open || isUngroupedReplica(state, now)) return true
  if (!evaluateExecGate(state, progress, now).open) return true
  if (progress.schedule?.cause.kind === 'load' || !evaluateSettledGate(state, progress, now).open) return true
  const schedule = findRollOutSettings(state, progress)?.schedule
  return (
    schedule !== undefined &&
    (!evaluateOperatorPolicyGate(state, progress, schedule, now).open ||
      lacksScheduleApproval(state, progress, schedule))
  )
}

/** Whether the schedule needs an approval that the operator of this peer has not given. */
export function lacksScheduleApproval(state: PeerState, progress: VersionProgress, { strategy }: Schedule): boolean {
  const { approve, goNow } = effectivePolicy(state)
  return strategyNeedsApproval(strategy) && !(isCheckWaivedByOperator(progress, 'question') || approve || goNow)
}

function isPastDeadline(state: PeerState, schedule: Schedule, version: number, now: Now): boolean {
  return now.wallMs >= effectiveDeadlineMs(state, schedule, version)
}

/**
 * Checks the operator's policy, which can block an upgrade by a local stop or a closed maintenance window. Forcing the upgrade
 * (`goNow`) bypasses only the maintenance window.
 */
export function evaluateOperatorPolicyGate(
  state: PeerState,
  progress: VersionProgress,
  schedule: Schedule | undefined,
  now: Now
): GateState {
  const { version, isUpdate } = progress
  const stop = isUpdate ? findOperatorStop(state, version) : findOperatorStopForServiceVersion(state, version)
  if (stop !== undefined) {
    const why: ReasonOrText = stop.scope === 'unapproved' ? { code: 'approval', words: stop.reason } : stop.reason
    return createClosedGate('schedule', '§1', why, [], { kind: 'approval' })
  }
  const { windows } = effectivePolicy(state)
  // A version that does not change this peer's class causes no downtime, so it needs no maintenance window.
  if (
    windows === undefined ||
    schedule === undefined ||
    isCheckWaivedByOperator(progress, 'wait') ||
    isInMaintenanceWindow(windows, now.wallMs)
  )
    return openGateState
  const opensMs = nextWindowOpeningMs(windows, now.wallMs)
  const opens =
    opensMs === undefined
      ? 'none will ever open: set others with `instar peer policy windows`'
      : `the next opens at ${new Date(opensMs).toISOString()}`
  return createClosedGate('schedule', '§1', `no maintenance window of this peer is open; ${opens}`, [], {
    kind: 'time',
    ...omitUndefined({ untilMs: opensMs })
  })
}

/**
 * Blocks an upgrade whose rehearsal predicts a longer pause than callers can wait. The author or the operator can allow that pause. A peer
 * with maintenance windows needs no such permission, because it upgrades only in a window.
 */
export function evaluateDowntimeGate(state: PeerState, progress: VersionProgress): GateState {
  const { version, rehearsal } = progress
  const { holdMs = Infinity } = state.config
  const { pauseMs = 0, portWaitMs = 0 } = rehearsal.passed ?? {}
  const allowedMs = (state.lineage && findClassUpgrade(state.log, state.lineage, version))?.needs?.pauseMs ?? 0
  if (
    pauseMs - portWaitMs <= Math.max(holdMs, allowedMs) ||
    isCheckWaivedByOperator(progress, 'risk') ||
    effectivePolicy(state).windows !== undefined
  )
    return openGateState
  const reason = `the upgrade would take longer than the ${formatDuration(holdMs)} that callers can wait; \`instar peer approve ${version}\` or a maintenance window allows it`
  return createClosedGate('schedule', '§8', reason, [], { kind: 'approval' })
}

/**
 * Blocks a rehearsal or a restart while the running program fails its `settled` check. A failed check means that the program has work in
 * progress. An open gate alone does not permit the step: the caller must still call `ensureProgramSettled`.
 */
export function evaluateSettledGate(state: Readonly<PeerState>, progress: VersionProgress, now: Now): GateState {
  const cause = state.settled.last?.cause
  if (cause === undefined || !needsSettledCheck(state, progress, now)) return openGateState
  const busy = 'the running program does not pass its `settled` check'
  const ends = `the deadline or \`instar peer approve ${progress.version} --now\` also ends this wait`
  const withOutput = `${busy}: ${stripFullStop(fullTextOf(cause))}; ${ends}`
  return createClosedGate('schedule', '§1', { code: 'unsettled', words: `${busy}; ${ends}`, withOutput })
}

/** Blocks a switch while the operator runs a command with `instar exec`. A rehearsal is not blocked, because it only suspends that command. */
function evaluateExecGate(state: Readonly<PeerState>, progress: VersionProgress, now: Now): GateState {
  if (state.hasExec !== true || !mayWaitForRunningWork(state, progress, now)) return openGateState
  const words = `a command of \`instar exec\` runs; the deadline or \`instar peer approve ${progress.version} --now\` ends that command`
  return createClosedGate('schedule', '§1', { code: 'unsettled', words, withOutput: words })
}

/**
 * Whether the running program must pass its `settled` check before the next step towards a version. A program that is down or broken cannot
 * delay the step.
 */
export function needsSettledCheck(state: Readonly<PeerState>, progress: VersionProgress, now: Now): boolean {
  const { host, settled, config } = state
  if (!serviceTraitsOf(host.plan?.object).hasSettledCheck) return false
  if (host.status === 'down' || detectRestartLoop(state, now.monoMs) !== undefined) return false
  return (
    !isCheckResultStableFor(settled.last, 'unready', config.timing.programSilenceMs) &&
    mayWaitForRunningWork(state, progress, now)
  )
}

function mayWaitForRunningWork(state: Readonly<PeerState>, progress: VersionProgress, now: Now): boolean {
  if (isCheckWaivedByOperator(progress, 'wait') || isRepairOfLocalVersion(state, progress)) return false
  const schedule = findRollOutSettings(state, progress)?.schedule
  return schedule !== undefined && !isPastDeadline(state, schedule, progress.version, now)
}

/**
 * Whether a version repairs or reverts a version that this peer has installed, or that has failed here. Only such a repair is urgent enough
 * to interrupt the service's work.
 */
export function isRepairOfLocalVersion(state: Readonly<PeerState>, { version }: VersionProgress): boolean {
  const { running, versions } = state
  return listVersionsSupersededBy(state, version).some(
    each => (each <= running && !isVersionOfOtherChannel(state, each)) || versions.get(each)?.pastFailure !== undefined
  )
}

/**
 * Blocks the upgrade of a peer that is connected to no other member, even after the deadline. Such a peer would miss a halt, and would
 * consider all other peers silent. A member with an expired certificate is blocked too, because the other peers no longer include it in the
 * roll-out order. The gate stays open for the only member of a network. An approval by the operator also opens it.
 */
export function evaluateConnectivityGate(state: PeerState, progress: VersionProgress, now: Now): GateState {
  const { version } = progress
  const { neighbours, roster, lapsesAtMs = Infinity } = state
  const policy = effectivePolicy(state)
  if (now.wallMs >= lapsesAtMs && roster.size > 0 && !isCheckWaivedByOperator(progress, 'wait') && !policy.goNow) {
    const reason = `its membership has lapsed, so it has no turn in the schedule; it waits for a new certificate, or for \`instar peer approve ${version} --now\``
    return createClosedGate('schedule', 'R21', reason, [], { kind: 'approval' })
  }
  const isMember = (entry: RosterEntry | undefined) => entry !== undefined && isAdmitted(state, entry, now)
  if (neighbours === undefined || neighbours.some(peer => isMember(roster.get(peer)))) return openGateState
  if (
    isCheckWaivedByOperator(progress, 'risk') ||
    policy.approve ||
    policy.goNow ||
    ![...roster.values()].some(isMember)
  )
    return openGateState
  const reason = `this peer reaches no other member, so it could miss a halt; it waits for a connection, or for \`instar peer approve ${version}\``
  return createClosedGate('schedule', '§1', reason, [], { kind: 'approval' })
}

/** Returns the wall clock time at which the next maintenance window opens. The peer must evaluate the schedule gate again at that time. */
export function nextMaintenanceWindowMs(state: PeerState, now: Now): number {
  const { windows } = effectivePolicy(state)
  return windows === undefined ? Number.POSITIVE_INFINITY : (nextWindowOpeningMs(windows, now.wallMs) ?? Infinity)
}

/** Returns the schedule of a version for this peer, or undefined if the version does not change its class. */
export function scheduleOf(state: PeerState, version: number): Schedule | undefined {
  return state.lineage === undefined ? undefined : findClassUpgrade(state.log, state.lineage, version)?.schedule
}

/**
 * Returns the time from which this peer upgrades without waiting for the strategy (R16). A `manual` strategy still needs approval. The time
 * is the deadline plus a hash-based delay, so that late peers do not all upgrade at the same moment.
 */
export function effectiveDeadlineMs(state: PeerState, schedule: Schedule, version: number): number {
  const place = computeRollOutPosition(state.config.peer, versionEntryOf(state.log, version).chainId)
  // Each peer's delay normally counts from the deadline. If a signed resume has ended a pause after the deadline, the delay counts from the
  // resume instead.
  const resumed = state.resumedHere.get(version)
  const deadlineMs = toLocalTimeLimitMs(state, version, schedule.deadline)
  const fromMs = Math.max(deadlineMs, resumed?.isByOperator === false ? resumed.wallMs : 0)
  return fromMs + Math.floor(place * schedule.deadlineSpreadMs)
}

/**
 * Converts a time limit of a descriptor to this peer's wall clock time. The limit is extended by the time between the build of the release
 * and the moment when this peer was ready. So slow signers or a late publication do not shorten the roll-out.
 */
export function toLocalTimeLimitMs(state: PeerState, version: number, time: string): number {
  const progress = findInstallationProgress(state, version)
  const fromMs = progress?.readyMs ?? (progress?.phase === 'committed' ? 0 : (progress?.sinceWallMs ?? 0))
  return Date.parse(time) + Math.max(0, fromMs - Date.parse(versionEntryOf(state.log, version).descriptor.createdAt))
}

/**
 * Checks that the other peers serve the new version before this peer upgrades (§1). They must be able to serve this peer's calls, which use
 * the new version after the upgrade. The check ignores:
 *
 * - peers that have been silent for `introduceGraceMs`;
 * - peers whose host process keeps crashing;
 * - peers at which the version has failed or is stopped;
 * - peers that announce that they are blocked (see `isUpgradeBlockedLocally`);
 * - late peers, if they are too small a share of their class to block an upgrade;
 * - peers that started more than `introduceGraceMs` after this peer became ready, because a large network always has a newcomer.
 */
export function evaluatePeerReadinessGate(
  state: PeerState,
  { version, readyMs }: VersionProgress,
  now: Now
): GateState {
  if (state.lineage === undefined || !isServableBeforeUpgrade(state, state.lineage, version)) return openGateState
  if (findInstarUpdate(state.log, version) !== undefined || keepsContracts(state, version)) return openGateState
  const { introduceGraceMs } = state.config.timing
  const newMs = (readyMs ?? now.wallMs) + introduceGraceMs
  const late = findClassesBlockingUpgrade(state, now, {
    name: 'late',
    version,
    parameter: newMs,
    keyOf: ({ entry, announcement, isInGrace, objectsIn }) =>
      isInGrace && willServeSoon(entry, version) && (announcement.run?.startedMs ?? 0) <= newMs ? objectsIn : undefined,
    listing: peerIdListFormat
  })
  const missing = concatSequences(late.map(([, peers]) => peers))
  if (missing.length === 0) return openGateState
  const peers = missing.length === 1 ? '1 peer does' : `${missing.length} peers do`
  const reason = `${peers} not serve version ${version} yet (${formatShortPeerIds(missing)}): it waits until they do, or are silent for ${formatDuration(introduceGraceMs)}`
  return createClosedGate('schedule', '§1', reason, missing)
}

/**
 * Whether no contract has changed between the code that runs here and `version`. If so, other peers can handle the calls of `version` with
 * the version that they already serve.
 */
function keepsContracts(state: PeerState, version: number): boolean {
  const { log, lineage, running } = state
  const since = lineage === undefined ? running : classAtVersion(log, lineage, running).codeVersion
  return log
    .slice(since, version)
    .every(each => isVersionOfOtherChannel(state, each.version) || each.descriptor.classes.every(one => one.compatible))
}

/** Whether a peer does not serve the version yet, but will probably do so soon. */
function willServeSoon({ announcement }: RosterEntry, version: number): boolean {
  if (announcement.floor >= version || isServingVersion(announcement, version) || announcesCrashLoop(announcement))
    return false
  if (announcesBlockedUpgrade(announcement, version)) return false
  const phase = findAnnouncedPhase(announcement, version)
  if (phase === undefined) return true
  // The other peer has unloaded this version's simulation object (§2c). That peer will serve the version only after its own upgrade.
  const isLeftOut = announcement.served !== undefined && (phase === 'introduced' || phase === 'waiting')
  return !isLeftOut && !isFailurePhase(phase) && !isStoppedPhase(phase)
}

/** The reason that is shown during the short wait for a schedule's decision. */
const evaluatingReason: Reason = { code: 'evaluating', words: 'the schedule is being evaluated' }

/** Returns the schedule's latest decision. If the inputs have changed since then, the gate is closed until a new decision arrives. */
export function evaluateStrategyGate(state: PeerState, { schedule }: VersionProgress, now: Now): GateState {
  if (schedule === undefined) return createClosedGate('schedule', 'R15', evaluatingReason)
  if (schedule.decision === 'wait') {
    const { reason, waitsFor, blockedBy = [], cause } = schedule
    // If a wait has no timeout, the schedule names its peers in `blockedBy` instead of `waitsFor`. The status must still report those peers
    // if they are silent.
    return createClosedGate('schedule', 'R15', reason, waitsFor.length > 0 ? waitsFor : blockedBy, cause)
  }
  if (schedule.rosterRevision !== state.rosterRevision && now.monoMs >= schedule.keptUntilMonoMs) {
    return createClosedGate(
      'schedule',
      'R15',
      embedReasonInSentence(evaluatingReason, clause => `${clause}: its inputs have changed`)
    )
  }
  return openGateState
}
