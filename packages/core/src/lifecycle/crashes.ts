import {
  classAtVersion,
  type ClassLineage,
  computeBackoffMs,
  endpointsOf,
  findClassUpgrade,
  type HostPlan,
  isIntroducedPhase,
  isSwitchingPhase,
  listensAtEndpoint,
  listProgramProcesses,
  listUpgradePathToVersion,
  type Reason
} from '@instar/formats'
import type { CoreEvent, HostExitedEvent } from '../state/input.js'
import { failIntroduction, handleSimulationCrash } from '../hosting/probation.js'
import { recordHostCrash } from '../hosting/supervise.js'
import { recordObjectCrash } from '../health/crashes.js'
import { endFirstStart } from './trial/first-start.js'
import { recordTrialCrash, restartStablePeriod } from './trial/health-signals.js'
import { beginRollback } from './trial/rollback.js'
import { setPhase, type StepContext } from '../state/step-context.js'
import { recordSimulationFault, recordVersionUse, retireVersionsBelow } from './retire/retire.js'
import { lowestRunnableVersion, wasVersionSkipped } from '../state/history.js'
import { findSimulationFault } from '../hosting/past-failures.js'
import { listVersionsSupersededBy } from '../state/upgrade-path.js'
import type { PeerState } from '../state/state.js'

/** Handles an unexpected exit of the running host: plans the restart, and counts a crash against the code that has caused it. */
export function handleHostExit(context: StepContext, fact: HostExitedEvent): void {
  const { state, now } = context
  const { host } = state
  const { plan, cause, suspect, by } = fact
  if (host.plan?.plan !== plan) return
  if (host.switching !== undefined || fact.isReplaced === true) return countExitDuringSwitch(context, host.plan, fact)
  if (fact.isFirstStart === true) endFirstStart(context, 'interrupted')
  if (host.status === 'down' && cause.process !== undefined) {
    // The host is already down, and one fault can terminate several processes of a program. So do not count another crash. But shorten the
    // restart delay, because it may be the long backoff of a different process.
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
  // If the crash was traced to one method or call, a new host can probably serve all other calls. So keep the restart delay short, without
  // exponential backoff.
  const isKnown = (suspect !== undefined || by !== undefined) && !isBackgroundProcessExit(host.plan, cause)
  const pauses = isKnown ? Math.min(host.failures - 1, 1) : host.failures - 1
  host.retryMonoMs = now.monoMs + (pauses === 0 ? 0 : computeBackoffMs(state.config.timing, pauses))
  blameExit(context, host.plan, fact)
}

/** Counts the exit of a service during a switch. The peer plans no restart, because the switch starts a process itself. */
function countExitDuringSwitch(context: StepContext, plan: HostPlan, fact: HostExitedEvent): void {
  const { host } = context.state
  const { switching } = host
  // One fault can end several processes of a program. And a rollback has already judged the code that it removes.
  if (host.status === 'down' || switching?.hasCountedExit === true || switching?.purpose === 'rollBack') return
  // The running host builds the state of an upgrade. A crash outside all calls fails that attempt, and says nothing about the running code.
  if (switching?.purpose === 'upgrade' && (fact.by ?? fact.suspect) === undefined) return restartStablePeriod(context)
  if (switching !== undefined) switching.hasCountedExit = true
  host.lastError = fact.cause
  host.crashes++
  blameExit(context, plan, fact)
}

/** Counts an exit against the code that has caused it. An exit with an outside cause only restarts the trial's `stableMs` period. */
function blameExit(context: StepContext, plan: HostPlan, fact: HostExitedEvent): void {
  const { state } = context
  const { host } = state
  const { cause, suspect, crash, by } = fact
  if (crash !== true && suspect === undefined) {
    recordHostCrash(context, cause)
    return restartStablePeriod(context)
  }
  // If the host cannot name the code that crashed, blame the newest code.
  const object = plan.object.revision
  const blamed = suspect ?? plan.future.at(-1)?.revision ?? object
  if (blamed < object) return handlePastCrash(context, blamed, fact)
  if (blamed > object) {
    handleSimulationCrash(context, blamed, fact, by !== undefined && by.revision < blamed)
    const progress = state.versions.get(blamed)
    if (progress?.phase === 'introduceFailed') progress.isSuspected = suspect === undefined
    // If the running code has crashed before, it may have caused this crash too. So also count the crash towards the running version's
    // crash loop. Otherwise each newly loaded repair would be blamed instead, and the peer would never detect the crash loop.
    if ((suspect ?? by) === undefined && host.loopCrashes > 0) recordHostCrash(context, cause)
    return
  }
  recordObjectCrash(context.state.host, context.now.monoMs, cause)
  if (by === undefined) recordHostCrash(context, cause)
  recordTrialCrash(context, cause, by, fact.isFirstStart)
}

/** Whether the exited process is a background process, which listens at no endpoint and therefore has no callers. */
function isBackgroundProcessExit({ object: { program } }: HostPlan, cause: Reason): boolean {
  const process = program && listProgramProcesses(program).find(each => each.name === cause.process)
  return (
    program !== undefined &&
    process !== undefined &&
    !endpointsOf(program).some(each => listensAtEndpoint(process, each))
  )
}

/**
 * Handles a failed simulation object (§7, P2). Before the commit, the failure counts as a crash of the new version. Afterwards, the peer
 * reports it, and keeps serving the old version if the host can (R8).
 */
export function handleSimulationFailure(
  context: StepContext,
  fact: Extract<CoreEvent, { fact: 'simulationFailed' }>
): void {
  const { state } = context
  const { lineage, host } = state
  const { revision, cause, by } = fact
  // Ignore reports from a replaced host, but accept reports from a host that is still starting.
  const plan = [host.plan, host.switching?.plan].find(each => each?.plan === fact.plan)
  if (lineage === undefined || plan === undefined) return
  if (revision > plan.object.revision) handleFutureFailure(context, fact)
  else if (revision === plan.object.revision) return
  // If `by` is set, the simulation object has failed only in that one call. If not, the host has already stopped serving the old version.
  else if (by !== undefined) handlePastFailureInCall(context, lineage, plan, fact)
  else handlePastFailure(context, lineage, revision, cause)
}

function handlePastFailureInCall(
  context: StepContext,
  lineage: ClassLineage,
  plan: HostPlan,
  { revision, cause, by }: Extract<CoreEvent, { fact: 'simulationFailed' }>
): void {
  const { state, now } = context
  const { log, running } = state
  // One simulation object serves all versions that share a contract, such as a version and its patches. Attribute the failure to the newest
  // of these versions, because the simulation object stays loaded until that version is retired.
  const version = listUpgradePathToVersion(log, lineage, running).findLast(
    each => each >= state.lowest && classAtVersion(log, lineage, each).revision === revision
  )
  const bundle = plan.past.find(each => each.revision === revision)?.bundle
  if (version === undefined || bundle === undefined || version === running) return
  if (state.versions.get(running)?.phase === 'rollingBack') return
  // The failure does not count against the current trial in two cases:
  //
  // - The simulation object had already failed before the trial, so a rollback would not fix it.
  // - The version on trial is a repair, so a rollback would restore bad code (promise B of docs/internals/rules.md).
  const isExcused =
    version < lowestRunnableVersion(state) &&
    (findSimulationFault(state, version, now) !== undefined || listVersionsSupersededBy(state, running).length > 0)
  if (isOnTrialWithRollback(state, lineage) && !isExcused) return recordTrialCrash(context, cause, by)
  // Record the failed call as a use of the version, because its caller still needs the version. The router does not record refused calls itself.
  if (by?.revision === revision) recordVersionUse(context, version)
  recordSimulationFault(context, version, { bundle, cause, atMs: now.wallMs })
}

function handleFutureFailure(context: StepContext, fact: Extract<CoreEvent, { fact: 'simulationFailed' }>): void {
  const { revision, cause, transient, by } = fact
  const { host, versions } = context.state
  const cannotConvert =
    by === undefined && host.building.has(revision) && versions.get(revision)?.phase === 'introducing'
  if (transient === true) postponeTwinBuild(context, revision, cause)
  else if (cannotConvert) failIntroduction(context, revision, cause)
  else handleSimulationCrash(context, revision, fact, true)
}

/** If a past simulation object crashes the host this many times in a row, the peer stops serving the old versions that depend on it. */
const pastCrashesMax = 2

/** Handles a crash of the host in a past simulation object. */
function handlePastCrash(context: StepContext, revision: number, { cause, by }: HostExitedEvent): void {
  const { state } = context
  const { lineage, host } = state
  if (lineage === undefined) return
  recordTrialCrash(context, cause, by)
  if (isOnTrialWithRollback(state, lineage)) return
  // If the host crashed during a call to the old version itself, count an ordinary crash. Do not retire the old version for such a crash,
  // because a retirement cannot be undone.
  if (by !== undefined && by.revision <= revision)
    return recordObjectCrash(context.state.host, context.now.monoMs, cause)
  const times = host.suspect?.revision === revision && host.failures > 1 ? host.suspect.times + 1 : 1
  host.suspect = { revision, times }
  if (times >= pastCrashesMax) handlePastFailure(context, lineage, revision, cause)
}

/**
 * Handles a twin that could not build its state because the machine lacked resources, such as disk space. The version is not at fault (§1).
 * The peer runs without the twin, and retries after a delay once the machine has enough resources.
 */
function postponeTwinBuild(context: StepContext, version: number, cause: Reason): void {
  const { state, now } = context
  const { host } = state
  const progress = state.versions.get(version)
  if (progress === undefined || (progress.phase !== 'introducing' && !isIntroducedPhase(progress.phase))) return
  if (isSwitchingPhase(progress.phase)) return
  progress.attempt++
  progress.retryMonoMs = now.monoMs + computeBackoffMs(state.config.timing, progress.attempt)
  progress.isRehearsed = true
  // Discard the measurement of free resources, because it was taken before the failed attempt.
  state.machine.facts = undefined
  setPhase(context, version, 'rehearsing', { cause })
  if (host.plan === undefined || host.goal === undefined) return
  host.plan = { ...host.plan, future: host.plan.future.filter(each => each.revision < version) }
  host.goal = { ...host.goal, high: Math.min(host.goal.high, version - 1) }
  host.building = new Set([...host.building].filter(each => each < version))
}

function handlePastFailure(context: StepContext, lineage: ClassLineage, revision: number, cause: Reason): void {
  const { state } = context
  if (isOnTrialWithRollback(state, lineage)) {
    beginRollback(context, state.running, cause)
    return
  }
  // Do not retire the old version during a rollback to it, even though its simulation object may fail again in the meantime.
  if (state.versions.get(state.running)?.phase === 'rollingBack') return
  // Retire all versions that depend on the failed simulation object.
  let low = state.lowest
  while (
    low < state.running &&
    (wasVersionSkipped(state, low) || classAtVersion(state.log, lineage, low).revision <= revision)
  )
    low++
  retireVersionsBelow(context, low, { ...cause, code: 'retiredAfterFailure' })
}

function isOnTrialWithRollback(state: PeerState, lineage: ClassLineage): boolean {
  if (state.versions.get(state.running)?.phase !== 'trial') return false
  const upgrade = findClassUpgrade(state.log, lineage, state.running)
  return upgrade !== undefined && upgrade.back !== 'none'
}
