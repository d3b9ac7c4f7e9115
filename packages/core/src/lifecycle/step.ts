import { listTrouble } from '../announcement/announcement.js'
import { invariant } from '../errors.js'
import { talliesOf } from '../gates/count.js'
import { recordSettledCheck, repeatSettledCheck } from '../gates/settled-check.js'
import { announce } from './announce.js'
import { distrustLastCheck, driveSlots, memberChecked } from './drive-slots.js'
import { fetched, fillArchive } from './introduce/bundles.js'
import { recordLostBundle, recoverLostCode } from './lost-code.js'
import { cleaned, cleanUp } from './retire/clean.js'
import type { Effect } from '../state/effect.js'
import {
  receiveAnnouncement,
  receiveSilence,
  maybeForgetDeparted,
  watchCertificateValidity
} from './receive-announcement.js'
import { driveUpdates, recordUpdateCalls, updateTaskDone } from './update/update.js'
import { catchUp } from './upgrade/catch-up.js'
import { decide, followTrusted, learnVersions, trustVersion } from '../state/history.js'
import { introduceVersions, rehearsed, simulationBuilt } from './introduce/introduce.js'
import { driveHost, switched, switchStage } from './upgrade/switch-host.js'
import { configChanged, execChanged, watchCrashLoop } from '../hosting/supervise.js'
import { hostExited, simulationFailed } from './crashes.js'
import type { Fact, Input, Outcome } from '../state/input.js'
import { applyOperatorOrder, applyResumeOrders, applyStops } from './orders.js'
import { judgeSimulations } from '../hosting/probation.js'
import { measured } from './introduce/preflight.js'
import { countDowntime, noteUse, retireByOrder, retireVersions } from './retire/retire.js'
import { endRehearsals, stateRehearsed } from './introduce/rehearse-state.js'
import { changePolicy } from '../state/policy.js'
import { maybeJoin, recordSyncedPeer } from './join.js'
import { runRules, type Rule } from './run-rules.js'
import { endRosterLoad, maybeServeFirst } from './serve-first.js'
import { startBoot } from './start.js'
import { hasJoined, isDeciding, type PeerState } from '../state/state.js'
import { databasesChecked, driveOutage } from './trial/database-outage.js'
import { endFirstStart } from './trial/first-start.js'
import { driveProbes, probeAnswered } from './trial/probe.js'
import { endTrials, recordUnreadableData, recordCallFigures, restartStablePeriod } from './trial/trial.js'
import { walkRehearsed, walkRehearsedOnCopy } from './upgrade/multi-version-upgrade.js'
import { beginTurn, wakeAtMono, type Turn } from '../state/turn.js'
import { countStandstill } from './schedule/schedule-inputs.js'
import { decideUpgrade, scheduleEvaluated } from './upgrade/upgrade.js'
import { followPath } from './upgrade/record-upgrade.js'

/** The result of processing one input: the new state, and the effects to run. */
export interface Step {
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
export function step(state: PeerState, input: Input): Step {
  const turn = beginTurn(state, input.now)
  countDowntime(turn)
  const { rosterRevision } = state
  maybeForgetDeparted(turn)
  applyFact(turn, input)
  const tallies = talliesOf(state, input.now)
  watchCertificateValidity(turn)
  const isAboutPeers = input.fact === 'announcement' || input.fact === 'admissions'
  const isNews =
    !isAboutPeers || isAboutGroup(state, input) || tallies.hasChanged || outdatesSchedule(state, rosterRevision)
  let isSettled = true
  if (mayCollect(state, input) || (!isNews && input.now.monoMs < state.idleUntilMonoMs)) {
    wakeAtMono(turn, state.idleUntilMonoMs)
    if (isNews) wakeAtMono(turn, input.now.monoMs + collectMs)
    state.idleUntilMonoMs = turn.wakeMonoMs
  } else if (isDeciding(state)) {
    tallies.watchReads(input.now)
    isSettled = runRules(turn, rulesOf)
    state.idleUntilMonoMs = turn.wakeMonoMs
    // The rules can change the context of the cached peer queries, such as the version log. Refresh the cache, so that the next
    // announcement does not update stale results.
    talliesOf(state, input.now)
  }
  const persist: Effect[] = turn.entries.length === 0 ? [] : [{ effect: 'persist', entries: turn.entries }]
  const wake: Effect[] = Number.isFinite(turn.wakeMonoMs)
    ? [{ effect: 'wake', afterMs: Math.max(0, Math.ceil(turn.wakeMonoMs - input.now.monoMs)) }]
    : []
  return { state, effects: [...persist, ...turn.effects, ...wake], isSettled }
}

/** A peer that knows more peers than this batches announcements for `collectMs`, and then runs its rules once. */
const collectAbovePeers = 1000
const collectMs = 250

/**
 * Whether the rules can process this announcement later, at the next `wake`. Failures, inconclusive results and the slots of this peer's
 * groups are never delayed.
 */
function mayCollect(state: PeerState, fact: Fact): boolean {
  if (fact.fact !== 'announcement' || !isDeciding(state) || state.roster.size <= collectAbovePeers) return false
  const { announcement } = fact
  return listTrouble(announcement).length === 0 && (announcement.slot === undefined || !isAboutGroup(state, fact))
}

/** Whether a fact about other peers can change the slots of this peer's groups. */
function isAboutGroup({ slots, config }: PeerState, fact: Fact): boolean {
  if (slots.own === undefined) return false
  const own = slots.signed.filter(({ members }) => members.includes(config.peer))
  return (
    fact.fact !== 'announcement' ||
    own.length === 0 ||
    own.some(({ members }) => members.includes(fact.announcement.peer))
  )
}

/** Whether this step has changed the inputs of a schedule, so that the schedule's last decision is out of date. */
function outdatesSchedule({ versions, update, rosterRevision }: PeerState, revisionBefore: number): boolean {
  if (rosterRevision === revisionBefore) return false
  for (const { evaluating } of [...versions.values(), ...update.versions.values()])
    if (evaluating === revisionBefore) return true
  return false
}

/**
 * The lifecycle rules, most urgent first. A rule runs only when the rules above it have nothing left to change (see `runRules`). So a stop
 * comes before any new work (P1), and a failed version is never started once more.
 */
const rules: readonly Rule[] = [
  followTrusted,
  learnVersions,
  applyResumeOrders,
  followPath,
  applyStops,
  endRehearsals,
  judgeSimulations,
  countStandstill,
  recoverLostCode,
  turn => (turn.isWalking = catchUp(turn)),
  unlessWalking(unlessCodeIsLost(introduceVersions)),
  endTrials,
  driveOutage,
  retireVersions,
  driveHost,
  // The host must first finish the previous upgrade, because a rehearsal cannot copy the state during a switch.
  unlessWalking(unlessCodeIsLost(decideUpgrade)),
  driveProbes,
  driveUpdates,
  // The rules from here on change no phase and write nothing to the journal. So each of them runs once in a step.
  repeatSettledCheck,
  driveSlots,
  watchCrashLoop,
  fillArchive,
  cleanUp,
  announce,
  lookAgain
]

/** The rules of a peer that has not joined its network yet, or whose data is damaged. */
const rulesBeforeJoin: readonly Rule[] = [followTrusted, maybeJoin]

/** The rules of a member without a service. None of them starts a host or a rehearsal. */
const rulesWithoutService: readonly Rule[] = [
  followTrusted,
  applyResumeOrders,
  driveUpdates,
  fillArchive,
  cleanUp,
  announce,
  lookAgain
]

function lookAgain(turn: Turn): void {
  wakeAtMono(turn, turn.now.monoMs + turn.state.config.timing.lookEveryMs)
}

function rulesOf(state: PeerState): readonly Rule[] {
  if (!hasJoined(state) || state.damage !== undefined) return rulesBeforeJoin
  return state.isWithoutService ? rulesWithoutService : rules
}

function unlessWalking(rule: Rule): Rule {
  return turn => (turn.isWalking ? undefined : rule(turn))
}

function unlessCodeIsLost(rule: Rule): Rule {
  return turn => (turn.state.lostCode === undefined ? rule(turn) : undefined)
}

function applyFact(turn: Turn, fact: Fact): void {
  const { state } = turn
  switch (fact.fact) {
    case 'start':
      invariant(!state.started, 'a peer is started once per boot')
      return startBoot(turn, fact)
    case 'serveFirst':
      return maybeServeFirst(turn)
    case 'rosterLoaded':
      return endRosterLoad(turn)
    case 'versionTrusted':
      trustVersion(state, fact.descriptor)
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
      decide(state, fact.version, fact.keep)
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
      return receiveAnnouncement(turn, fact)
    case 'silence':
      return receiveSilence(turn, fact)
    case 'admissions':
      if (state.roster.rejudge(fact.admissions)) state.rosterRevision++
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
      return applyOperatorOrder(turn, fact.word, fact.version)
    case 'retire':
      return retireByOrder(turn, fact.version)
    case 'policy':
      return changePolicy(turn, fact.set, fact.unset)
    case 'configChanged':
      return configChanged(turn)
    case 'exec':
      return execChanged(turn, fact.isRunning)
    case 'firstStartEnded':
      return fact.version === state.running ? endFirstStart(turn, fact.outcome) : undefined
    case 'querySampled':
      state.hasSampledQuery = true
      return
    case 'programUnready':
      return distrustLastCheck(turn)
    case 'timers':
      state.host.timerRevisions = fact.revisions
      return
    case 'used':
      return noteUse(turn, fact.version)
    case 'bundleLost':
      return recordLostBundle(turn, fact.bundle)
    case 'hostExited':
      return hostExited(turn, fact)
    case 'hostSpent':
      if (state.host.plan?.plan === fact.plan) state.host.isSpent = true
      return
    case 'simulationFailed':
      return simulationFailed(turn, fact)
    case 'unreadable':
      return recordUnreadableData(turn, fact.plan, fact.cause)
    case 'simulationBuilt':
      return simulationBuilt(turn, fact.plan, fact.revision)
    case 'health':
      return recordCallFigures(turn, fact)
    case 'machineFault':
      return restartStablePeriod(turn)
    case 'switchStage':
      return switchStage(turn, fact)
    case 'stateRehearsed': {
      const progress = state.versions.get(fact.version)
      if (progress !== undefined && fact.version > state.running) stateRehearsed(turn, progress, fact.outcome)
      return
    }
    case 'load':
      state.callsPerSecond = fact.callsPerSecond
      return
    case 'calls':
      return recordUpdateCalls(turn, fact)
    case 'oldStates':
      state.oldStates = fact.states
      return
    case 'clean':
      state.clean.isAsked = true
      return
    case 'done':
      return done(turn, fact.id, fact.outcome)
    case 'tick':
      return
  }
}

function done(turn: Turn, id: number, outcome: Outcome): void {
  const { state } = turn
  if (outcome.of === 'switchHost') {
    if (state.host.switching?.effect === id) switched(turn, outcome)
    return
  }
  if (outcome.of === 'fetchBundle') {
    const bundle = [...state.bundles.values()].find(each => each.effect === id)
    if (bundle !== undefined) fetched(turn, bundle, outcome)
    return
  }
  if (outcome.of === 'checkProgram')
    return state.settled.effect === id ? recordSettledCheck(turn, outcome) : memberChecked(turn, id, outcome)
  if (outcome.of === 'checkDatabases') return databasesChecked(turn, id, outcome)
  if (outcome.of === 'updateInstar') return updateTaskDone(turn, id, outcome)
  if (outcome.of === 'clean') return cleaned(turn, id)
  if (outcome.of === 'rehearseState') {
    if (state.walk?.effect === id) return walkRehearsedOnCopy(turn, state.walk, outcome)
    const rehearsing = [...state.versions.values()].find(each => each.rehearsal.effect === id)
    if (rehearsing !== undefined) stateRehearsed(turn, rehearsing, outcome)
    return
  }
  const withUpdates = [...state.versions.values(), ...state.update.versions.values()]
  if (outcome.of === 'probe') {
    const probed = withUpdates.find(each => each.probe.effect === id)
    if (probed !== undefined) probeAnswered(turn, probed, outcome)
    return
  }
  if (outcome.of === 'preflight') {
    if (state.machine.measuring !== id) return
    measured(turn, outcome.facts)
    // Re-evaluate the schedules at once. An upgrade starts only if the resource measurement and the schedule's decision are both fresh.
    state.schedulesRestMonoMs = -Infinity
    return
  }
  if (outcome.of === 'rehearse' && state.walk?.effect === id) return walkRehearsed(turn, state.walk, outcome)
  const progress = withUpdates.find(each => each.effect === id)
  if (progress === undefined) return
  if (outcome.of === 'evaluateSchedule') scheduleEvaluated(turn, progress, outcome)
  else rehearsed(turn, progress, outcome)
}
