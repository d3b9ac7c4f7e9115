import { invariant, listFailedOrInconclusiveVersions } from '@instar/formats'
import { refreshPeerQueryCache } from '../gates/peer-queries.js'
import { recordSettledCheck, retryFailedSettledCheck } from '../gates/settled-check.js'
import { maybeAnnounce } from './announce.js'
import { discardPassedProgramCheck, reconcileSlots, recordCaughtUpCheck } from './reconcile-slots.js'
import { prefetchBundlesForOtherPeers, prefetchMessageConverters, recordFetchOutcome } from './introduce/bundles.js'
import { recordLostBundle, recoverLostCode } from './lost-code.js'
import { maybeCleanUp, recordCleanUpDone } from './retire/clean.js'
import type { Effect } from '../state/effect.js'
import {
  maybePruneDepartedPeers,
  receiveAnnouncement,
  updatePeerLiveness,
  watchCertificateValidity
} from './receive-announcement.js'
import { advanceInstarUpdates, handleInstarUpdateTaskResult, recordCallStatsForInstarUpdate } from './update/update.js'
import { advanceMultiVersionUpgrade } from './upgrade/catch-up.js'
import { addTrustedVersion, adoptTrustedHistory, applyForkDecision, trackNewVersions } from '../state/history.js'
import { introduceVersions, recordSimulationStateBuilt, recordTestLoadOutcome } from './introduce/introduce.js'
import { handleSwitchOutcome, reconcileHost, recordSwitchStage } from './upgrade/switch-host.js'
import { handleConfigChange, maybeResetCrashLoop, recordExecCommandStatus } from '../hosting/supervise.js'
import { handleHostExit, handleSimulationFailure } from './crashes.js'
import type { CoreEvent, EffectOutcome, Input } from '../state/input.js'
import { applyOperatorCommand, applyResumeOrders, stopOrResumeVersions } from './orders.js'
import { evaluateLoadedSimulations } from '../hosting/probation.js'
import { recordMachineMeasurement } from './introduce/preflight.js'
import { accumulateDowntime, recordOutage } from '../hosting/serving-clock.js'
import { recordVersionUse, retireByOperatorCommand, retireVersions } from './retire/retire.js'
import { cancelUnneededRehearsals, recordStateRehearsal } from './introduce/rehearse-state.js'
import { changePolicy } from '../state/policy.js'
import { maybeJoinNetwork, recordSyncedPeer } from './join.js'
import { runLifecycleRules, type LifecycleRule } from './run-rules.js'
import { markRosterLoaded, maybeStartServiceEarly } from './early-start.js'
import { restoreStateAtStart } from './start.js'
import { canRunLifecycleRules, hasJoined, type PeerState } from '../state/state.js'
import { advanceDatabaseOutageCheck, handleDatabaseCheckResult, maybeCheckDatabases } from './trial/database-outage.js'
import { endFirstStart } from './trial/first-start.js'
import { handleProbeResult, sendDueProbes } from './trial/probe.js'
import { recordCallStats, recordUnreadableData, restartStablePeriod } from './trial/health-signals.js'
import { advanceTrial } from './trial/trial.js'
import { handleMultiVersionCodeLoadResult, handleMultiVersionRehearsalResult } from './upgrade/multi-version-upgrade.js'
import { createStepContext, wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'
import { accumulateRollOutPauseTime } from './schedule/schedule-inputs.js'
import { maybeBeginUpgrade, recordScheduleDecision } from './upgrade/upgrade.js'
import { refreshUpgradePath } from './upgrade/record-upgrade.js'

/** The result of processing one input: the new state, and the effects to run. */
export interface StepResult {
  readonly state: PeerState
  /** The caller must start these effects in order. `persist` comes first and must be on disk before the other effects start (§11). */
  readonly effects: readonly Effect[]
  /** False if the rules still had changes to make when the step ended. They continue at the next `wake`. */
  readonly isSettled: boolean
}

/**
 * Processes one input and returns the effects that the caller must run (§11). It is synchronous and deterministic: the same inputs give the
 * same effects. It can modify `state` in place, so continue with the returned state.
 *
 * The result of an unknown or old effect changes nothing.
 *
 * @throws InvariantViolation if the input contradicts earlier inputs, which is a mistake in the calling code
 */
export function step(state: PeerState, input: Input): StepResult {
  const context = createStepContext(state, input.now)
  accumulateDowntime(context, input.fact === 'suspended' ? input.ms : 0)
  const { rosterRevision } = state
  maybePruneDepartedPeers(context)
  applyFact(context, input)
  const tallies = refreshPeerQueryCache(state, input.now)
  watchCertificateValidity(context)
  const isAboutPeers = input.fact === 'announcement' || input.fact === 'admissions'
  const isRelevant =
    !isAboutPeers || affectsOwnGroups(state, input) || tallies.hasChanged || invalidatesSchedule(state, rosterRevision)
  let isSettled = true
  if (canBatchAnnouncement(state, input) || (!isRelevant && input.now.monoMs < state.idleUntilMonoMs)) {
    wakeAtMonotonicTime(context, state.idleUntilMonoMs)
    if (isRelevant) wakeAtMonotonicTime(context, input.now.monoMs + announcementBatchMs)
    state.idleUntilMonoMs = context.wakeMonoMs
  } else if (canRunLifecycleRules(state)) {
    tallies.resetReadTracking(input.now)
    isSettled = runLifecycleRules(context, selectRules)
    state.idleUntilMonoMs = context.wakeMonoMs
    // The rules can change the context of the cached peer queries, such as the version log. Refresh the cache, so that the next
    // announcement does not update stale results.
    refreshPeerQueryCache(state, input.now)
  }
  const persist: Effect[] = context.entries.length === 0 ? [] : [{ effect: 'persist', entries: context.entries }]
  const wake: Effect[] = Number.isFinite(context.wakeMonoMs)
    ? [{ effect: 'wake', afterMs: Math.max(0, Math.ceil(context.wakeMonoMs - input.now.monoMs)) }]
    : []
  return { state, effects: [...persist, ...context.effects, ...wake], isSettled }
}

/** If a peer knows more peers than this, it collects announcements for `announcementBatchMs`, and then runs its rules once for the whole batch. */
const batchAbovePeers = 1000
const announcementBatchMs = 250

/**
 * Whether the rules can process this announcement later, at the next `wake`. An announcement is never delayed if it reports a failure or an
 * inconclusive result, or if it affects which members of this peer's groups may go down.
 */
function canBatchAnnouncement(state: PeerState, fact: CoreEvent): boolean {
  if (fact.fact !== 'announcement' || !canRunLifecycleRules(state) || state.roster.size <= batchAbovePeers) return false
  const { announcement } = fact
  return (
    listFailedOrInconclusiveVersions(announcement).length === 0 &&
    (announcement.slot === undefined || !affectsOwnGroups(state, fact))
  )
}

/** Whether an event about other peers can change which members of this peer's groups may go down. */
function affectsOwnGroups({ slots, config }: PeerState, fact: CoreEvent): boolean {
  if (slots.own === undefined) return false
  const own = slots.signed.filter(({ members }) => members.includes(config.peer))
  return (
    fact.fact !== 'announcement' ||
    own.length === 0 ||
    own.some(({ members }) => members.includes(fact.announcement.peer))
  )
}

/** Whether this step has changed the inputs of a schedule, so that the schedule's last decision is out of date. */
function invalidatesSchedule({ versions, update, rosterRevision }: PeerState, revisionBefore: number): boolean {
  if (rosterRevision === revisionBefore) return false
  for (const { evaluating } of [...versions.values(), ...update.versions.values()])
    if (evaluating === revisionBefore) return true
  return false
}

/**
 * The lifecycle rules, most urgent first. A rule runs only when the rules above it have nothing left to change (see `runLifecycleRules`).
 * So the peer stops a version before it begins any new work (P1), and never restarts a version that has failed.
 */
const rules: readonly LifecycleRule[] = [
  adoptTrustedHistory,
  trackNewVersions,
  applyResumeOrders,
  refreshUpgradePath,
  stopOrResumeVersions,
  cancelUnneededRehearsals,
  evaluateLoadedSimulations,
  accumulateRollOutPauseTime,
  recoverLostCode,
  context => (context.state.isWalking = advanceMultiVersionUpgrade(context)),
  unlessMultiVersionUpgrade(unlessCodeIsLost(introduceVersions)),
  advanceTrial,
  advanceDatabaseOutageCheck,
  maybeCheckDatabases,
  retireVersions,
  reconcileHost,
  // This rule comes after `reconcileHost`, so that the host first finishes the previous upgrade. A rehearsal cannot copy the state during a switch.
  unlessMultiVersionUpgrade(unlessCodeIsLost(maybeBeginUpgrade)),
  sendDueProbes,
  advanceInstarUpdates,
  // The rules from here on change no phase and write nothing to the journal. So each of these rules runs only once per call of `step`.
  retryFailedSettledCheck,
  reconcileSlots,
  maybeResetCrashLoop,
  prefetchBundlesForOtherPeers,
  prefetchMessageConverters,
  maybeCleanUp,
  maybeAnnounce,
  scheduleNextPoll
]

/** The rules of a peer that has not joined its network yet, or whose data is damaged. */
const rulesBeforeJoin: readonly LifecycleRule[] = [adoptTrustedHistory, maybeJoinNetwork]

/** The rules of a member without a service. None of them starts a host or a rehearsal. */
const rulesWithoutService: readonly LifecycleRule[] = [
  adoptTrustedHistory,
  applyResumeOrders,
  advanceInstarUpdates,
  prefetchBundlesForOtherPeers,
  prefetchMessageConverters,
  maybeCleanUp,
  maybeAnnounce,
  scheduleNextPoll
]

function scheduleNextPoll(context: StepContext): void {
  wakeAtMonotonicTime(context, context.now.monoMs + context.state.config.timing.lookEveryMs)
}

function selectRules(state: PeerState): readonly LifecycleRule[] {
  if (!hasJoined(state) || state.damage !== undefined) return rulesBeforeJoin
  return state.isWithoutService ? rulesWithoutService : rules
}

function unlessMultiVersionUpgrade(rule: LifecycleRule): LifecycleRule {
  return context => (context.state.isWalking ? undefined : rule(context))
}

function unlessCodeIsLost(rule: LifecycleRule): LifecycleRule {
  return context => (context.state.lostCode === undefined ? rule(context) : undefined)
}

function applyFact(context: StepContext, fact: CoreEvent): void {
  const { state } = context
  switch (fact.fact) {
    case 'start':
      invariant(!state.started, 'a peer is started once per boot')
      return restoreStateAtStart(context, fact)
    case 'serveFirst':
      return maybeStartServiceEarly(context)
    case 'rosterLoaded':
      return markRosterLoaded(context)
    case 'versionTrusted':
      addTrustedVersion(state, fact.descriptor)
      if (!state.started) state.log = state.trusted
      return
    case 'freshUntil':
      state.freshUntilMs = fact.untilMs
      return
    case 'forked':
      // Discard any earlier decision on this fork. A later root document can revoke such a decision, which reopens the fork.
      state.decided.delete(fact.version)
      state.forked.add(fact.version)
      return
    case 'unforked':
      state.forked.delete(fact.version)
      return
    case 'decided':
      applyForkDecision(state, fact.version, fact.keep)
      if (!state.started) state.log = state.trusted
      return
    case 'halt':
      state.halted.set(fact.version, { unload: fact.unload, reason: fact.reason })
      state.resumed.delete(fact.version)
      return
    case 'resume':
      state.halted.delete(fact.version)
      state.resumed.set(fact.version, fact.order)
      return
    case 'announcement':
      return receiveAnnouncement(context, fact)
    case 'silence':
      return updatePeerLiveness(context, fact)
    case 'admissions':
      if (state.roster.updateAdmissions(fact.admissions)) state.rosterRevision++
      return
    case 'groups':
      state.slots.signed = fact.groups
      return
    case 'membership':
      state.lapsesAtMs = fact.lapsesAtMs
      return
    case 'neighbours':
      state.neighbours = fact.peers
      return
    case 'synced':
      state.synced = true
      // A sync with a peer that has not joined yet does not count, because that peer has no announcements of the network.
      if (fact.isNewcomer !== true) recordSyncedPeer(state, fact.peer)
      return
    case 'operator':
      return applyOperatorCommand(context, fact.word, fact.version)
    case 'retire':
      return retireByOperatorCommand(context, fact.version)
    case 'policy':
      return changePolicy(context, fact.set, fact.unset)
    case 'configChanged':
      return handleConfigChange(context)
    case 'exec':
      return recordExecCommandStatus(context, fact.isRunning)
    case 'firstStartEnded':
      return fact.version === state.running ? endFirstStart(context, fact.outcome) : undefined
    case 'querySampled':
      state.hasSampledQuery = true
      return
    case 'programUnready':
      return discardPassedProgramCheck(context)
    case 'unconvertedCalls':
      state.host.unconvertedRevisions = fact.revisions
      return
    case 'timers':
      state.host.timerRevisions = fact.revisions
      return
    case 'used':
      return recordVersionUse(context, fact.version)
    case 'bundleLost':
      return recordLostBundle(context, fact.bundle)
    case 'hostExited':
      return handleHostExit(context, fact)
    case 'hostSpent':
      if (state.host.plan?.plan === fact.plan) state.host.isSpent = true
      return
    case 'simulationFailed':
      return handleSimulationFailure(context, fact)
    case 'unreadable':
      return recordUnreadableData(context, fact.plan, fact.cause)
    case 'simulationBuilt':
      return recordSimulationStateBuilt(context, fact.plan, fact.revision)
    case 'health':
      return recordCallStats(context, fact)
    case 'machineFault':
      return restartStablePeriod(context)
    case 'outage':
      return recordOutage(state, fact.outage)
    case 'switchStage':
      return recordSwitchStage(context, fact)
    case 'stateRehearsed': {
      const progress = state.versions.get(fact.version)
      if (progress !== undefined && fact.version > state.running) recordStateRehearsal(context, progress, fact.outcome)
      return
    }
    case 'load':
      state.callsPerSecond = fact.callsPerSecond
      return
    case 'calls':
      return recordCallStatsForInstarUpdate(context, fact)
    case 'oldStates':
      state.oldStates = fact.states
      return
    case 'clean':
      state.clean.isAsked = true
      return
    case 'done':
      return handleEffectOutcome(context, fact.id, fact.outcome)
    case 'suspended':
    case 'tick':
      return
  }
}

function handleEffectOutcome(context: StepContext, id: number, outcome: EffectOutcome): void {
  const { state } = context
  if (outcome.of === 'switchHost') {
    if (state.host.switching?.effect === id) handleSwitchOutcome(context, outcome)
    return
  }
  if (outcome.of === 'fetchBundle') {
    const bundle = [...state.bundles.values()].find(each => each.effect === id)
    if (bundle !== undefined) recordFetchOutcome(context, bundle, outcome)
    return
  }
  if (outcome.of === 'checkProgram')
    return state.settled.effect === id
      ? recordSettledCheck(context, outcome)
      : recordCaughtUpCheck(context, id, outcome)
  if (outcome.of === 'checkDatabases') return handleDatabaseCheckResult(context, id, outcome)
  if (outcome.of === 'updateInstar') return handleInstarUpdateTaskResult(context, id, outcome)
  if (outcome.of === 'clean') return recordCleanUpDone(context, id)
  if (outcome.of === 'rehearseState') {
    if (state.walk?.effect === id) return handleMultiVersionRehearsalResult(context, state.walk, outcome)
    const rehearsing = [...state.versions.values()].find(each => each.rehearsal.effect === id)
    if (rehearsing !== undefined) recordStateRehearsal(context, rehearsing, outcome)
    return
  }
  const withUpdates = [...state.versions.values(), ...state.update.versions.values()]
  if (outcome.of === 'probe') {
    const probed = withUpdates.find(each => each.probe.effect === id)
    if (probed !== undefined) handleProbeResult(context, probed, outcome)
    return
  }
  if (outcome.of === 'preflight') {
    if (state.machine.measuring !== id) return
    recordMachineMeasurement(context, outcome.facts)
    // Re-evaluate the schedules at once. An upgrade starts only if the resource measurement and the schedule's decision are both fresh.
    state.schedulesRestMonoMs = -Infinity
    return
  }
  if (outcome.of === 'rehearse' && state.walk?.effect === id)
    return handleMultiVersionCodeLoadResult(context, state.walk, outcome)
  const progress = withUpdates.find(each => each.effect === id)
  if (progress === undefined) return
  if (outcome.of === 'evaluateSchedule') recordScheduleDecision(context, progress, outcome)
  else recordTestLoadOutcome(context, progress, outcome)
}
