import { classAt, upgradeAt, type Lineage } from '../../version-log/version-log.js'
import { backoffMs } from '../config.js'
import { causeOnTrial, isEvidence, isLocalEvidence, wasAddressedToFailedVersion } from '../trial/evidence.js'
import type { CausedBy, Fact, HostExited } from '../input.js'
import { failIntroduction } from '../introduce/building.js'
import { leaveOut } from '../introduce/leave-out.js'
import { retireBelow } from '../retire/retire.js'
import { isSkipped } from '../versions/skipped-versions.js'
import { isIntroduced, isSwitching } from '../phase.js'
import type { PeerState } from '../state.js'
import { failedOnTrial, rollBack } from '../trial/trial.js'
import { setPhase, type Turn } from '../turn.js'

/**
 * Handles a failed simulation object (§7, P2) and announces the cause.
 *
 * - The host removes a failed *future* simulation object. If callers triggered the failure, the host loads the simulation object again
 *   after a pause.
 * - If a *past* simulation object fails during a trial, the peer rolls back if it can. In all other cases, the peer retires the versions
 *   that the simulation object served.
 */
export function simulationFailed(turn: Turn, fact: Extract<Fact, { fact: 'simulationFailed' }>): void {
  const { state } = turn
  const { lineage, host } = state
  const { revision, cause, by } = fact
  // Ignore reports from a replaced host, but accept reports from a host that is still starting.
  const plan = [host.plan, host.switching?.plan].find(each => each?.plan === fact.plan)
  if (lineage === undefined || plan === undefined) return
  if (revision > plan.object.revision && fact.transient === true) postpone(turn, revision, cause)
  else if (revision > plan.object.revision) futureFailed(turn, revision, fact)
  else if (revision < plan.object.revision && !(isOnTrialWithRollback(state, lineage) && isForTrial(turn, cause, by)))
    pastFailed(turn, lineage, revision, cause, by)
}

/** If a past simulation object crashes the host this many times in a row, the peer stops serving the old versions that depend on it. */
const blamedAfter = 2

/**
 * Handles a host crash caused by the code of a known version.
 *
 * - If a *future* simulation object crashed, the peer refuses the calls that trigger the crash. If that is not possible, the peer removes
 *   the simulation object immediately.
 * - If a *past* simulation object crashed during a trial, the peer rolls back (P2). Outside a trial, the peer retires the old versions
 *   after the second crash.
 * - If an object on trial crashed, the health policy decides (§15).
 */
export function handleVersionCrash(turn: Turn, revision: number, exit: HostExited): void {
  const { state } = turn
  const { lineage, host } = state
  const object = host.plan?.object.revision
  if (lineage === undefined || object === undefined) return
  const times = host.suspect?.revision === revision && host.failures > 1 ? host.suspect.times + 1 : 1
  host.suspect = { revision, times }
  if (revision === object) return
  const isRefused = wasAddressedToFailedVersion(exit.by, revision, object)
  const by = causeOnTrial(exit)
  if (revision > object) futureFailed(turn, revision, exit, isRefused)
  else if (
    isOnTrialWithRollback(state, lineage) ? !isForTrial(turn, exit.cause, by) : times >= blamedAfter && !isRefused
  )
    pastFailed(turn, lineage, revision, exit.cause, by)
}

/**
 * Handles a failure of the simulation object that serves a newer version.
 *
 * @param isRefused true if the peer now refuses the call that caused the failure, so the simulation object can stay loaded
 */
function futureFailed(
  turn: Turn,
  version: number,
  failure: Pick<HostExited, 'cause' | 'by' | 'mayBeByStrangers'>,
  isRefused = false
): void {
  const { cause, by, mayBeByStrangers } = failure
  const progress = turn.state.versions.get(version)
  if (progress === undefined) return
  if (isEvidence(turn, progress, failure)) withdraw(turn, version, cause, mayBeByStrangers)
  else if (!isRefused) leaveOut(turn, version, cause)
  else if (isLocalEvidence(turn, progress, by)) withdraw(turn, version, cause, true)
}

/**
 * Whether the trial's health check should judge this failure, instead of an immediate rollback. True if only one caller caused the failure,
 * because a single caller must not be able to make a peer roll back (§15).
 */
function isForTrial(turn: Turn, cause: string, by: CausedBy | undefined): boolean {
  const { versions, running } = turn.state
  const progress = versions.get(running)
  if (progress === undefined || by === undefined || by === 'unknown' || isEvidence(turn, progress, { by })) return false
  failedOnTrial(turn, progress, cause, by)
  return true
}

/** Removes a future simulation object from the host. If it is loaded again later, its state is rebuilt. */
function withdraw(turn: Turn, version: number, cause: string, mayBeByStrangers?: boolean): void {
  const phase = turn.state.versions.get(version)?.phase
  // Do nothing if the host is already switching to this version, because the new object replaces the simulation object anyway.
  if (phase === undefined || isSwitching(phase)) return
  if (phase === 'introducing' || isIntroduced(phase)) failIntroduction(turn, version, cause, mayBeByStrangers)
}

/**
 * Handles a twin (a simulation object with a full state) that lacked the resources to build its state, such as disk space. The version is
 * not at fault (§1). The peer runs without the twin, and retries after a pause once the machine has enough resources.
 */
function postpone(turn: Turn, version: number, cause: string): void {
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
  setPhase(turn, version, 'rehearsing', { cause, reason: cause })
  if (host.plan === undefined || host.goal === undefined) return
  host.plan = { ...host.plan, future: host.plan.future.filter(each => each.revision < version) }
  host.goal = { ...host.goal, high: Math.min(host.goal.high, version - 1) }
  host.building = new Set([...host.building].filter(each => each < version))
}

function pastFailed(turn: Turn, lineage: Lineage, revision: number, cause: string, by: CausedBy | undefined): void {
  const { state } = turn
  if (isOnTrialWithRollback(state, lineage)) {
    rollBack(turn, state.running, cause, by === 'unknown')
    return
  }
  // Do not retire the old version during a rollback to it, even though its simulation object may fail again in the meantime.
  if (state.versions.get(state.running)?.phase === 'rollingBack') return
  // Retire all versions that depend on the failed simulation object.
  let low = state.lowest
  while (low < state.running && (isSkipped(state, low) || classAt(state.log, lineage, low).revision <= revision)) low++
  retireBelow(turn, low, cause)
}

function isOnTrialWithRollback(state: PeerState, lineage: Lineage): boolean {
  if (state.versions.get(state.running)?.phase !== 'trial') return false
  const upgrade = upgradeAt(state.log, lineage, state.running)
  return upgrade !== undefined && upgrade.back !== 'none'
}
