import {
  classAtVersion,
  computeRollOutPosition,
  concatSequences,
  findClassUpgrade,
  findInstarUpdate,
  formatDuration,
  formatShortPeerIds,
  fullTextOf,
  isFailurePhase,
  isInMaintenanceWindow,
  isStoppedPhase,
  nextWindowOpeningMs,
  type Reason,
  type ReasonOrText,
  type Schedule,
  serviceTraitsOf,
  strategyNeedsApproval,
  stripFullStop,
  versionEntryOf
} from '@instar/formats'
import { isServableBeforeUpgrade } from '../hosting/goal.js'
import { hasMemberYieldedToThisPeer, needsSignedReplicaGroup } from '../hosting/availability.js'
import type { Now } from '../now.js'
import { findOperatorRestriction, findOperatorRestrictionOnService } from '../state/stop.js'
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
import { peerIdListFormat } from '../roster/roster-queries.js'
import { createGateWait, isBriefWait, type Wait } from '../state/wait.js'
import { isPausedBySchedule, mayBePausedBySchedule } from './health-gate.js'
import { detectRestartLoop } from '../health/crashes.js'
import { isCheckResultStableFor } from '../state/program-check.js'
import { findInstallationProgress, findRollOutSettings } from '../state/roll-out-settings.js'
import { isVersionOfOtherChannel, listVersionsSupersededBy } from '../state/upgrade-path.js'

/**
 * Checks whether the schedule lets this peer upgrade now (§1). There are three main conditions:
 *
 * 1. The operator's policy allows the upgrade.
 * 2. The other peers already serve the new version.
 * 3. The schedule's strategy allows the upgrade.
 *
 * Conditions 2 and 3 are skipped if the operator forces the upgrade (`goNow`), or once the deadline has passed. Even after the deadline, a
 * `manual` schedule still needs approval, and failures or inconclusive results still pause the roll-out.
 */
export function findScheduleWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const schedule = findRollOutSettings(state, progress)?.schedule
  const local =
    findOperatorPolicyWait(state, progress, schedule, now) ??
    findDowntimeWait(state, progress) ??
    findBusyProgramWait(state, progress, now) ??
    findExecWait(state, progress, now)
  if (schedule === undefined) return local
  const contact = findConnectivityWait(state, progress, now)
  if (mayBypassStrategy(state, progress, schedule, now)) return local ?? contact
  // Report a paused roll-out before any other reason, because other peers must see the pause in this peer's announcement.
  if (isPausedBySchedule(progress)) return findStrategyWait(state, progress, now)
  if (local !== undefined) return local
  // After the deadline, this peer no longer waits for other peers. It still waits for an approval if the schedule is `manual`.
  const others = isPastDeadline(state, schedule, progress.version, now)
    ? undefined
    : findPeerReadinessWait(state, progress, now)
  // If this peer is cut off from the network, report the lost connection rather than the wait for other peers. The lost connection is the
  // real reason why those peers appear unresponsive.
  if (others !== undefined) return contact ?? others
  const strategy = findStrategyWait(state, progress, now)
  if (strategy === undefined || isBriefWait(strategy)) return contact ?? strategy
  const isInQueue = strategy.kind === 'peers' && !lacksScheduleApproval(state, progress, schedule)
  return isInQueue && hasMemberYieldedToThisPeer(state, progress.version, now) ? contact : strategy
}

/** Whether the upgrade may bypass the schedule's strategy, because the operator has forced it or the deadline has passed (R16). */
export function mayBypassStrategy(state: PeerState, progress: VersionProgress, schedule: Schedule, now: Now): boolean {
  if (isCheckWaivedByOperator(progress, 'turn') || effectivePolicy(state).goNow) return true
  if (!isPastDeadline(state, schedule, progress.version, now)) return false
  return !lacksScheduleApproval(state, progress, schedule) && !mayBePausedBySchedule(state, progress, now)
}

/**
 * Whether this peer is ready to upgrade, but something at this peer would still block the switch when its wave begins. For example, the
 * operator may have put the version on hold, or may not have approved it yet.
 */
export function isSwitchBlockedLocally(state: PeerState, progress: VersionProgress, now: Now): boolean {
  if (findDowntimeWait(state, progress) !== undefined || needsSignedReplicaGroup(state, now)) return true
  if (findExecWait(state, progress, now) !== undefined) return true
  if (progress.schedule?.kind === 'load' || findBusyProgramWait(state, progress, now) !== undefined) return true
  const schedule = findRollOutSettings(state, progress)?.schedule
  return (
    schedule !== undefined &&
    (findOperatorPolicyWait(state, progress, schedule, now) !== undefined ||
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
 * Checks the operator's policy. The gate is closed if the operator has blocked the version, for example with a hold, or if no maintenance
 * window is open. Forcing the upgrade (`goNow`) bypasses only the maintenance window.
 */
export function findOperatorPolicyWait(
  state: PeerState,
  progress: VersionProgress,
  schedule: Schedule | undefined,
  now: Now
): Wait | undefined {
  const { version, isUpdate } = progress
  const stop = isUpdate ? findOperatorRestriction(state, version) : findOperatorRestrictionOnService(state, version)
  if (stop !== undefined) {
    const isAsked = stop.scope === 'unapproved'
    const reason: ReasonOrText = isAsked ? { code: 'approval', words: stop.reason } : stop.reason
    return createGateWait('schedule', { code: isAsked ? 'approval' : 'hold', reason, kind: 'approval' })
  }
  const { windows } = effectivePolicy(state)
  // A version that does not change this peer's class causes no downtime, so it needs no maintenance window.
  if (
    windows === undefined ||
    schedule === undefined ||
    isCheckWaivedByOperator(progress, 'wait') ||
    isInMaintenanceWindow(windows, now.wallMs)
  )
    return undefined
  const untilMs = nextWindowOpeningMs(windows, now.wallMs)
  const opens =
    untilMs === undefined
      ? 'none will ever open: set others with `instar peer policy windows`'
      : `the next opens at ${new Date(untilMs).toISOString()}`
  const reason = `no maintenance window of this peer is open; ${opens}`
  const code = untilMs === undefined ? 'window' : 'closedWindow'
  return createGateWait('schedule', { code, reason, cause: reason, untilMs, kind: 'time' })
}

/**
 * Blocks an upgrade if its rehearsal predicts that calls would be paused for longer than callers can wait. The author or the operator can
 * allow the longer pause. A peer with maintenance windows needs no such permission, because downtime is expected during a window.
 */
export function findDowntimeWait(state: PeerState, progress: VersionProgress): Wait | undefined {
  const { version, rehearsal } = progress
  const { holdMs = Infinity } = state.config
  const { pauseMs = 0, portWaitMs = 0 } = rehearsal.passed ?? {}
  const allowedMs = (state.lineage && findClassUpgrade(state.log, state.lineage, version))?.needs?.pauseMs ?? 0
  if (
    pauseMs - portWaitMs <= Math.max(holdMs, allowedMs) ||
    isCheckWaivedByOperator(progress, 'risk') ||
    effectivePolicy(state).windows !== undefined
  )
    return undefined
  const reason = `the upgrade would take longer than the ${formatDuration(holdMs)} that callers can wait; \`instar peer approve ${version}\` or a maintenance window allows it`
  return createGateWait('schedule', { code: 'pause', reason, cause: reason, kind: 'approval' })
}

/**
 * Blocks a rehearsal or a restart while the running program is busy, which it signals by failing its `settled` check. This gate only looks
 * at the last result, which may be outdated. So even if the gate is open, call `ensureProgramSettled` before the rehearsal or restart.
 */
export function findBusyProgramWait(state: Readonly<PeerState>, progress: VersionProgress, now: Now): Wait | undefined {
  const cause = state.settled.last?.cause
  if (cause === undefined || !needsSettledCheck(state, progress, now)) return undefined
  const busy = 'the running program does not pass its `settled` check'
  const ends = `the deadline or \`instar peer approve ${progress.version} --now\` also ends this wait`
  const withOutput = `${busy}: ${stripFullStop(fullTextOf(cause))}; ${ends}`
  const reason: Reason = { code: 'unsettled', words: `${busy}; ${ends}`, withOutput }
  // The check fails while the program runs a job, which ends by itself. But a faulty check fails for ever. The peer cannot tell the two
  // apart, so only a long wait is a problem.
  const isLong = now.monoMs - (state.settled.busySinceMonoMs ?? Infinity) >= state.config.timing.introduceGraceMs
  return createGateWait('schedule', { code: isLong ? 'settled' : 'busy', reason, cause: reason })
}

/** Blocks a switch while the operator runs a command with `instar exec`. A rehearsal is not blocked, because it only suspends that command. */
function findExecWait(state: Readonly<PeerState>, progress: VersionProgress, now: Now): Wait | undefined {
  if (state.hasExec !== true || !mayWaitForRunningWork(state, progress, now)) return undefined
  const words = `a command of \`instar exec\` runs; the deadline or \`instar peer approve ${progress.version} --now\` ends that command`
  return createGateWait('schedule', { code: 'busy', reason: { code: 'unsettled', words } })
}

/**
 * Whether the peer must ask the running program if it is idle (its `settled` check) before a rehearsal or an upgrade. The check is skipped
 * if the program is down or broken, so that such a program cannot delay the upgrade.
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
  if (isCheckWaivedByOperator(progress, 'wait') || repairsInstalledOrFailedVersion(state, progress)) return false
  const schedule = findRollOutSettings(state, progress)?.schedule
  return schedule !== undefined && !isPastDeadline(state, schedule, progress.version, now)
}

/**
 * Whether a version replaces a bad version that this peer has installed, or that has failed at this peer. Only such a repair or revert is
 * urgent enough to interrupt the service's work.
 */
export function repairsInstalledOrFailedVersion(state: Readonly<PeerState>, { version }: VersionProgress): boolean {
  const { running, versions } = state
  return listVersionsSupersededBy(state, version).some(
    each => (each <= running && !isVersionOfOtherChannel(state, each)) || versions.get(each)?.pastFailure !== undefined
  )
}

/**
 * Blocks the upgrade of a peer that is connected to no other member, even after the deadline. Such a peer would not learn that the version
 * was halted, and would wrongly assume that all other peers are offline. The gate stays open if the network has no other member.
 *
 * The gate also blocks a member whose certificate has expired, because the other peers no longer include it in the roll-out order (R21). In both
 * cases, the operator can open the gate with an approval.
 */
export function findConnectivityWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const { version } = progress
  const { roster, lapsesAtMs = Infinity } = state
  const policy = effectivePolicy(state)
  if (now.wallMs >= lapsesAtMs && roster.size > 0 && !isCheckWaivedByOperator(progress, 'wait') && !policy.goNow) {
    const reason = `its membership has lapsed, so it has no turn in the schedule; it waits for a new certificate, or for \`instar peer approve ${version} --now\``
    return createGateWait('schedule', { code: 'lapsed', reason, kind: 'approval' })
  }
  if (isCheckWaivedByOperator(progress, 'risk') || policy.approve || policy.goNow || !isOffline(state, now))
    return undefined
  const reason = `this peer reaches no other member, so it could miss a halt; it waits for a connection, or for \`instar peer approve ${version}\``
  return createGateWait('schedule', { code: 'contact', reason, kind: 'approval' })
}

/** Whether the network has other members, and this peer is connected to none of them. */
export function isOffline(state: PeerState, now: Now): boolean {
  const { neighbours, roster } = state
  const isMember = (entry: RosterEntry | undefined) => entry !== undefined && isAdmitted(state, entry, now)
  if (neighbours === undefined || neighbours.some(peer => isMember(roster.get(peer)))) return false
  return [...roster.values()].some(isMember)
}

/** Returns the wall clock time at which the next maintenance window opens. The peer must evaluate the schedule gate again at that time. */
export function nextMaintenanceWindowMs(state: PeerState, now: Now): number {
  const { windows } = effectivePolicy(state)
  return windows === undefined ? Number.POSITIVE_INFINITY : (nextWindowOpeningMs(windows, now.wallMs) ?? Infinity)
}

/** Returns the schedule by which this peer upgrades to a version. Returns undefined if the version does not change the class that this peer runs. */
export function scheduleOf(state: PeerState, version: number): Schedule | undefined {
  return state.lineage === undefined ? undefined : findClassUpgrade(state.log, state.lineage, version)?.schedule
}

/**
 * Returns the time from which this peer upgrades without waiting for the strategy (R16). A `manual` strategy still needs approval. The time
 * is the deadline plus a hash-based delay, so that late peers do not all upgrade at the same moment.
 */
export function effectiveDeadlineMs(state: PeerState, schedule: Schedule, version: number): number {
  const place = computeRollOutPosition(state.config.peer, versionEntryOf(state.log, version).chainId)
  // The extra delay of each peer normally begins at the deadline. If the authors resume a paused roll-out after the deadline, the delay
  // begins at the resume instead. Otherwise all waiting peers would upgrade at once.
  const resumed = state.resumedHere.get(version)
  const deadlineMs = adjustDeadlineForThisPeerMs(state, version, schedule.deadline)
  const fromMs = Math.max(deadlineMs, resumed?.isByOperator === false ? resumed.wallMs : 0)
  return fromMs + Math.floor(place * schedule.deadlineSpreadMs)
}

/**
 * Returns the wall clock time at which a deadline from a descriptor expires at this peer. The deadline is postponed by the time that passed
 * from the build of the release until this peer was ready to upgrade. Otherwise slow signers or a late publication would leave less time
 * for the roll-out.
 */
export function adjustDeadlineForThisPeerMs(state: PeerState, version: number, time: string): number {
  const progress = findInstallationProgress(state, version)
  const fromMs = progress?.readyMs ?? (progress?.phase === 'committed' ? 0 : (progress?.sinceWallMs ?? 0))
  return Date.parse(time) + Math.max(0, fromMs - Date.parse(versionEntryOf(state.log, version).descriptor.createdAt))
}

/**
 * Checks that the other peers serve the new version before this peer upgrades (§1). After its upgrade, this peer calls them with the new
 * version, so they must be able to handle such calls. The check ignores:
 *
 * - peers that have been silent for `introduceGraceMs`;
 * - peers whose host process keeps crashing;
 * - peers at which the version has failed or is stopped;
 * - peers that announce that they are blocked (see `isUpgradeBlockedLocally`);
 * - peers that do not serve the version yet, if they make up less than `peerShareToBlockUpgrade` of their class;
 * - peers that started more than `introduceGraceMs` after this peer became ready. In a large network, some peer has always just started, so
 *   the wait would never end.
 */
export function findPeerReadinessWait(
  state: PeerState,
  { version, readyMs }: VersionProgress,
  now: Now
): Wait | undefined {
  if (state.lineage === undefined || !isServableBeforeUpgrade(state, state.lineage, version)) return undefined
  if (findInstarUpdate(state.log, version) !== undefined || keepsContracts(state, version)) return undefined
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
  if (missing.length === 0) return undefined
  const peers = missing.length === 1 ? '1 peer does' : `${missing.length} peers do`
  const reason = `${peers} not serve version ${version} yet (${formatShortPeerIds(missing)}): it waits until they do, or are silent for ${formatDuration(introduceGraceMs)}`
  return createGateWait('schedule', { code: 'readiness', reason, peers: missing })
}

/**
 * Whether all contracts in `version` are the same as in the code that this peer runs. If so, other peers can already handle the calls that
 * this peer will make after its upgrade.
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
  // If the other peer has introduced the version but does not serve it, it has unloaded the version's simulation object (§2c). That peer
  // will serve the version only after its own upgrade.
  const isLeftOut = announcement.served !== undefined && (phase === 'introduced' || phase === 'waiting')
  return !isLeftOut && !isFailurePhase(phase) && !isStoppedPhase(phase)
}

/** The wait while the peer is still evaluating the schedule, which takes only a moment. */
export const evaluationWait = createGateWait('schedule', {
  code: 'evaluating',
  reason: { code: 'evaluating', words: 'the schedule is being evaluated' }
})

/**
 * Converts the schedule's latest decision to a wait (R15). If the decision was to upgrade but its inputs have since changed, the gate stays
 * closed until the schedule has been evaluated again.
 */
export function findStrategyWait(state: PeerState, { schedule }: VersionProgress, now: Now): Wait | undefined {
  if (schedule === undefined) return evaluationWait
  if (schedule.decision === 'upgrade')
    return schedule.rosterRevision !== state.rosterRevision && now.monoMs >= schedule.keptUntilMonoMs
      ? evaluationWait
      : undefined
  const { reason, waitsFor, blockedBy = [], kind, untilMs, failuresCount } = schedule
  // A single failed evaluation needs no person, because the peer retries.
  if (failuresCount > 1) return createGateWait('schedule', { code: 'schedule', reason, cause: reason })
  // The schedule lists the awaited peers in `waitsFor`, or in `blockedBy` if the wait has no timeout. Pass on either list, so that the
  // status can report awaited peers that are unreachable.
  const peers = waitsFor.length > 0 ? waitsFor : blockedBy
  return createGateWait('schedule', { code: kind === 'failures' ? kind : 'strategy', reason, peers, untilMs, kind })
}
