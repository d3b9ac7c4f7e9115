import { backoffMs } from '../config.js'
import { failIntroduction, isBuilding } from '../introduce/building.js'
import { causeOnTrial, mayBeByStranger, isEvidence } from '../trial/evidence.js'
import type { CausedBy, HostExited } from '../input.js'
import { leaveOut } from '../introduce/leave-out.js'
import { handleVersionCrash } from './simulation-failed.js'
import { countHostCrash, goalNow } from './supervise.js'
import { failedOnTrial } from '../trial/trial.js'
import { progressOf, type Turn } from '../turn.js'

/** Handles an unexpected exit of the running host (§2c, §15). */
export function hostExited(turn: Turn, fact: HostExited): void {
  const { state, now } = turn
  const { host } = state
  const { plan, cause, suspect, crash, by } = fact
  if (host.plan?.plan !== plan || host.switching !== undefined) return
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
  // A crash caused by a known caller does not count towards the restart limit. The peer refuses that call from now on, so the code can
  // stay.
  const caller = by === undefined || by === 'unknown' ? undefined : by.caller
  if (caller === undefined) countHostCrash(turn, cause, suspect, causeOnTrial(fact) !== undefined)
  // If the cause of the crash is known, restart after a short pause at most. The crash should not recur, because the peer removes the
  // faulty code or refuses the call.
  const isKnown = suspect !== undefined || caller !== undefined
  const pauses = isKnown ? Math.min(host.failures - 1, 1) : host.failures - 1
  host.retryMonoMs = now.monoMs + (pauses === 0 ? 0 : backoffMs(state.config.timing, pauses))
  // Blame the object if its own code caused the exit, or if the process crashed for an unknown reason. Do not blame it for an external
  // kill.
  const isObjectCrash = suspect === undefined ? crash === true : suspect === host.plan.object.revision
  if (isObjectCrash) {
    const latest = { monoMs: now.monoMs, caller, mayBeByStranger: mayBeByStranger(turn, causeOnTrial(fact)) }
    host.objectCrashes = [...host.objectCrashes.slice(-7), latest]
  }
  restartProbations(turn)
  const onTrial = state.versions.get(state.running)
  if (onTrial?.phase === 'trial') {
    // While a later twin is built, a crash outside any call proves nothing: the build reads entries that any caller can have written.
    const fallback = host.building.size > 0 ? 'unknown' : undefined
    if (isObjectCrash) failedOnTrial(turn, onTrial, cause, causeOnTrial(fact) ?? fallback)
    else if (caller === undefined) onTrial.watchedMonoMs = now.monoMs
  }
  const isBuildBlamed = crash === true && suspect !== host.plan.object.revision && giveUpBuilds(turn, cause, by)
  if (suspect !== undefined) handleVersionCrash(turn, suspect, fact)
  else if (!isBuildBlamed) suspectNewest(turn, fact)
}

/** Callers must not delay a version forever. Bans usually end their crashes before a probation has restarted this often. */
const probationRestartsMax = 10

/** Starts each probation again. Otherwise callers could hide a fault that shows only after the code has run for a while. */
function restartProbations({ state, now }: Turn): void {
  for (const progress of state.versions.values())
    if (progress.phase === 'probation' && progress.probationRestarts++ < probationRestartsMax)
      progress.watchedMonoMs = now.monoMs
}

/**
 * Gives up building the states of twins, unless a call has certainly caused the crash. Otherwise a transform that fills the memory would be
 * retried forever, and would crash the host each time. The failure is local, so it does not stop other peers.
 *
 * @returns whether a build was given up
 */
function giveUpBuilds(turn: Turn, cause: string, by: CausedBy | undefined): boolean {
  if (typeof by === 'object' && by.isUncertain !== true) return false
  const builds = [...turn.state.versions.values()].filter(each => isBuilding(turn.state, each))
  for (const { version } of builds) failIntroduction(turn, version, cause)
  return builds.length > 0
}

/**
 * Decides which version to blame for a crash of unknown cause. A newly loaded version that is still on probation is blamed immediately,
 * unless a caller may have caused the crash. Any other new version is blamed after two consecutive crashes.
 */
function suspectNewest(turn: Turn, exit: HostExited): void {
  const { cause, mayBeByStrangers } = exit
  const { state } = turn
  for (const progress of [...state.versions.values()]) {
    const isTried = progress.phase === 'probation' || isBuilding(state, progress)
    // One crash is blamed on one version. Otherwise an entry that crashes a twin's build would also stop the version before it.
    if (isTried && isEvidence(turn, progress, exit))
      return failIntroduction(turn, progress.version, cause, mayBeByStrangers)
  }
  const version = suspectedVersion(turn)
  if (version === undefined) return
  if (isEvidence(turn, progressOf(state, version), exit)) withdrawSuspect(turn, cause, mayBeByStrangers)
  else leaveOut(turn, version, cause)
}

/** After this many consecutive host failures, the peer blames the newest version that the host has loaded. */
const suspectAfter = 2

/**
 * Removes the newest future simulation object from a host that keeps failing, so that new code does not harm callers of the old version
 * (P2).
 */
export function withdrawSuspect(turn: Turn, cause: string, mayBeByStrangers = false): void {
  const { state } = turn
  const version = suspectedVersion(turn)
  if (version === undefined) return
  failIntroduction(turn, version, cause, mayBeByStrangers)
  progressOf(state, version).isSuspected = true
}

/** Returns the version to blame if the host keeps failing: the newest one that it has loaded. Undefined if there is no suspect. */
function suspectedVersion(turn: Turn): number | undefined {
  const goal = goalNow(turn)
  if (turn.state.host.failures < suspectAfter || goal === undefined || goal.high <= goal.object) return undefined
  return goal.high
}
