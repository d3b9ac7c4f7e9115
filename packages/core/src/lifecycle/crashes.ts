import { backoffMs } from '../config.js'
import { endpointsOf, listensAt, processesOf } from '../descriptor/program.js'
import type { HostPlan } from '../host-plan/host-plan.js'
import { inSentence, type Reason } from '../reason.js'
import type { Fact, HostExited } from '../state/input.js'
import { failIntroduction, simulationCrashed } from '../hosting/probation.js'
import { countHostCrash } from '../hosting/supervise.js'
import { recordObjectCrash } from '../health/crashes.js'
import { endFirstStart } from './trial/first-start.js'
import { crashedOnTrial, restartStablePeriod, rollBack } from './trial/trial.js'
import { setPhase, type Turn } from '../state/turn.js'
import { classAt, upgradeAt, upgradePathTo, type Lineage } from '../version-log/version-log.js'
import { noteUse, recordSimulationFault, retireBelow } from './retire/retire.js'
import { floorOf, isSkipped } from '../state/history.js'
import { findSimulationFault } from '../hosting/past-failures.js'
import { repairedBy } from '../state/upgrade-path.js'
import { isIntroduced, isSwitching } from '../phase.js'
import type { PeerState } from '../state/state.js'

/** Handles an unexpected exit of the running host: plans the restart, and counts a crash against the code that has caused it. */
export function hostExited(turn: Turn, fact: HostExited): void {
  const { state, now } = turn
  const { host } = state
  const { plan, cause, suspect, crash, by } = fact
  if (host.plan?.plan !== plan || host.switching !== undefined) return
  if (fact.isFirstStart === true) endFirstStart(turn, 'interrupted')
  if (host.status === 'down' && cause.process !== undefined) {
    // One fault can terminate several processes of a program, so do not count another crash. But this process must not wait for another
    // process's longer retry delay.
    host.retryMonoMs = Math.min(host.retryMonoMs, now.monoMs + state.config.timing.retryMinMs)
    return
  }
  host.status = 'down'
  host.isSpent = false
  host.lastError = cause
  host.crashes++
  // The host has run for a long time since the last crash, so earlier crashes no longer count.
  if (now.monoMs - host.upMonoMs > state.config.timing.retryMaxMs) {
    host.failures = 0
    host.loopCrashes = 0
  }
  host.failures++
  // If one method or call has crashed the host, the next host can probably serve the others. So it starts after a short delay at most.
  const isKnown = (suspect !== undefined || by !== undefined) && !isBackground(host.plan, cause)
  const pauses = isKnown ? Math.min(host.failures - 1, 1) : host.failures - 1
  host.retryMonoMs = now.monoMs + (pauses === 0 ? 0 : backoffMs(state.config.timing, pauses))

  if (crash !== true && suspect === undefined) {
    countHostCrash(turn, cause)
    return restartStablePeriod(turn)
  }
  // If the host cannot name the code that crashed, blame the newest code.
  const object = host.plan.object.revision
  const blamed = suspect ?? host.plan.future.at(-1)?.revision ?? object
  if (blamed < object) return pastCrashed(turn, blamed, fact)
  if (blamed > object) {
    simulationCrashed(turn, blamed, fact, by !== undefined && by.revision < blamed)
    const progress = state.versions.get(blamed)
    if (progress?.phase === 'introduceFailed') progress.isSuspected = suspect === undefined
    // If the running code has crashed before, it may have caused this crash too. Count the crash, or each newly loaded repair would hide
    // the crash loop.
    if ((suspect ?? by) === undefined && host.loopCrashes > 0) countHostCrash(turn, cause)
    return
  }
  recordObjectCrash(turn.state.host, turn.now.monoMs, cause)
  if (by === undefined) countHostCrash(turn, cause)
  crashedOnTrial(turn, cause, by, fact.isFirstStart)
}

/** Whether the process that exited is one that has no endpoint, so that no callers wait for it. */
function isBackground({ object: { program } }: HostPlan, cause: Reason): boolean {
  const process = program && processesOf(program).find(each => each.name === cause.process)
  return program !== undefined && process !== undefined && !endpointsOf(program).some(each => listensAt(process, each))
}

/**
 * Handles a failed simulation object (§7, P2). Before the commit, the failure counts as a crash of the new version. Afterwards, the peer
 * reports it, and keeps serving the old version if the host can (R8).
 */
export function simulationFailed(turn: Turn, fact: Extract<Fact, { fact: 'simulationFailed' }>): void {
  const { state } = turn
  const { lineage, host } = state
  const { revision, cause, by } = fact
  // Ignore reports from a replaced host, but accept reports from a host that is still starting.
  const plan = [host.plan, host.switching?.plan].find(each => each?.plan === fact.plan)
  if (lineage === undefined || plan === undefined) return
  if (revision > plan.object.revision) futureFailed(turn, fact)
  else if (revision === plan.object.revision) return
  // If the host names a call, only that call has failed. Otherwise the host has already stopped serving the old version.
  else if (by !== undefined) pastFailedInCall(turn, lineage, plan, fact)
  else pastFailed(turn, lineage, revision, cause)
}

function pastFailedInCall(
  turn: Turn,
  lineage: Lineage,
  plan: HostPlan,
  { revision, cause, by }: Extract<Fact, { fact: 'simulationFailed' }>
): void {
  const { state, now } = turn
  const { log, running } = state
  // Patches share a revision, so the simulation object stays until the newest of their versions is retired.
  const version = upgradePathTo(log, lineage, running).findLast(
    each => each >= state.lowest && classAt(log, lineage, each).revision === revision
  )
  const bundle = plan.past.find(each => each.revision === revision)?.bundle
  if (version === undefined || bundle === undefined || version === running) return
  if (state.versions.get(running)?.phase === 'rollingBack') return
  // Do not count the failure against the trial if it existed before, because a rollback would not fix it. Nor may it roll back a repair,
  // which would restore bad code (promise B).
  const isExcused =
    version < floorOf(state) &&
    (findSimulationFault(state, version, now) !== undefined || repairedBy(state, running).length > 0)
  if (isOnTrialWithRollback(state, lineage) && !isExcused) return crashedOnTrial(turn, cause, by)
  // Record the call as a use of the version. The router does not count refused calls, but this caller still needs the version.
  if (by?.revision === revision) noteUse(turn, version)
  recordSimulationFault(turn, version, { bundle, cause, atMs: now.wallMs })
}

function futureFailed(turn: Turn, fact: Extract<Fact, { fact: 'simulationFailed' }>): void {
  const { revision, cause, transient, by } = fact
  const { host, versions } = turn.state
  const cannotConvert =
    by === undefined && host.building.has(revision) && versions.get(revision)?.phase === 'introducing'
  if (transient === true) postpone(turn, revision, cause)
  else if (cannotConvert) failIntroduction(turn, revision, cause)
  else simulationCrashed(turn, revision, fact, true)
}

/** If a past simulation object crashes the host this many times in a row, the peer stops serving the old versions that depend on it. */
const blamedAfter = 2

/** Handles a crash of the host in a past simulation object. */
function pastCrashed(turn: Turn, revision: number, { cause, by }: HostExited): void {
  const { state } = turn
  const { lineage, host } = state
  if (lineage === undefined) return
  crashedOnTrial(turn, cause, by)
  if (isOnTrialWithRollback(state, lineage)) return
  // Retiring a version is irreversible, so a call to the old version itself must not trigger it.
  if (by !== undefined && by.revision <= revision) return recordObjectCrash(turn.state.host, turn.now.monoMs, cause)
  const times = host.suspect?.revision === revision && host.failures > 1 ? host.suspect.times + 1 : 1
  host.suspect = { revision, times }
  if (times >= blamedAfter) pastFailed(turn, lineage, revision, cause)
}

/**
 * Handles a twin (a simulation object with a full state) that lacked the resources to build its state, such as disk space. The version is
 * not at fault (§1). The peer runs without the twin, and retries after a delay once the machine has enough resources.
 */
function postpone(turn: Turn, version: number, cause: Reason): void {
  const { state, now } = turn
  const { host } = state
  const progress = state.versions.get(version)
  if (progress === undefined || (progress.phase !== 'introducing' && !isIntroduced(progress.phase))) return
  if (isSwitching(progress.phase)) return
  progress.attempt++
  progress.retryMonoMs = now.monoMs + backoffMs(state.config.timing, progress.attempt)
  progress.isRehearsed = true
  // Discard the measurement of free resources, because it was taken before the failed attempt.
  state.machine.facts = undefined
  setPhase(turn, version, 'rehearsing', { cause, reason: inSentence(cause, clause => `an attempt failed: ${clause}`) })
  if (host.plan === undefined || host.goal === undefined) return
  host.plan = { ...host.plan, future: host.plan.future.filter(each => each.revision < version) }
  host.goal = { ...host.goal, high: Math.min(host.goal.high, version - 1) }
  host.building = new Set([...host.building].filter(each => each < version))
}

function pastFailed(turn: Turn, lineage: Lineage, revision: number, cause: Reason): void {
  const { state } = turn
  if (isOnTrialWithRollback(state, lineage)) {
    rollBack(turn, state.running, cause)
    return
  }
  // Do not retire the old version during a rollback to it, even though its simulation object may fail again in the meantime.
  if (state.versions.get(state.running)?.phase === 'rollingBack') return
  // Retire all versions that depend on the failed simulation object.
  let low = state.lowest
  while (low < state.running && (isSkipped(state, low) || classAt(state.log, lineage, low).revision <= revision)) low++
  retireBelow(turn, low, { ...cause, code: 'retiredAfterFailure' })
}

function isOnTrialWithRollback(state: PeerState, lineage: Lineage): boolean {
  if (state.versions.get(state.running)?.phase !== 'trial') return false
  const upgrade = upgradeAt(state.log, lineage, state.running)
  return upgrade !== undefined && upgrade.back !== 'none'
}
