import { embedReasonInSentence, isStoppedPhase, isSwitchingPhase, type Phase, type Reason } from '@instar/formats'
import { computeHostGoal } from './goal.js'
import type { DesiredHostVersions } from '../state/host-state.js'
import type { PeerState } from '../state/state.js'
import { detectRestartLoop, isStableSinceLastCrash, restartLoopThreshold } from '../health/crashes.js'
import { setPhase, wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'
import type { Wait } from '../state/wait.js'

/** Resets the crash count after the host has run long enough without a crash. */
export function maybeResetCrashLoop(context: StepContext): void {
  const { state, now } = context
  const { host, config } = state
  if (host.status !== 'up' || host.loopCrashes === 0) return
  if (isStableSinceLastCrash(host, config.timing.retryMaxMs, now.monoMs)) host.loopCrashes = 0
  else wakeAtMonotonicTime(context, host.upMonoMs + config.timing.retryMaxMs + 1)
}

/** Whether the host cannot stay up, so that only an upgrade can help. */
export function isInRestartLoop({ state, now }: Pick<StepContext, 'state' | 'now'>): boolean {
  return detectRestartLoop(state, now.monoMs) !== undefined
}

/**
 * Whether the peer upgrades without loading the new version in advance, because no new host can run the old version. Either the old version
 * keeps crashing, and the new version could be blamed for that, or the old version's code is lost.
 */
export function mustUpgradeDirectly(context: Pick<StepContext, 'state' | 'now'>): boolean {
  return isInRestartLoop(context) || context.state.givesUpLostCode === true
}

/**
 * Whether a new version fails to start, and the old version no longer starts either. The cause can be the machine or the new version. In
 * case it is the machine, the peer keeps trying both versions. In case it is the new version, the peer also announces a failure. That
 * announcement pauses the roll-out, and lets a repair supersede the new version.
 */
export function areOldAndNewVersionsDown({ host, versions }: Readonly<PeerState>, version: number): boolean {
  return host.downSince === version && !isStoppedPhase(versions.get(version)?.phase ?? 'superseded')
}

/**
 * Returns the code of a wait for the host process. One failed start needs no person. Crashes need none either, except during a trial,
 * because the peer can upgrade without a running host.
 */
export function classifyHostWait({ host, versions, running }: Readonly<PeerState>): 'attempt' | 'host' {
  const isExcused = host.loopCrashes > 0 && versions.get(running)?.phase !== 'trial'
  return host.status === 'down' && host.failures > 1 && !isExcused ? 'attempt' : 'host'
}

/** Returns the wait for a host process that is down. `frame` builds the reason from the host's last error. */
export function createHostDownWait(
  state: PeerState,
  frame = (error: string) => `the host process is down: ${error}`
): Wait {
  return {
    code: classifyHostWait(state),
    reason: embedReasonInSentence(state.host.lastError ?? 'it is starting', frame)
  }
}

/** Returns the versions that the host must serve now. Versions above the running one are left out if the peer must upgrade directly. */
export function currentHostGoal(context: StepContext): DesiredHostVersions | undefined {
  const goal = computeHostGoal(context.state)
  return goal === undefined || !mustUpgradeDirectly(context)
    ? goal
    : { ...goal, high: Math.max(goal.object, context.state.running) }
}

/**
 * Counts a crash or a failed start of the host towards a crash loop. Crashes during a trial are not counted, because a rollback can still
 * end them.
 */
export function recordHostCrash(context: StepContext, cause: Reason): void {
  const { state } = context
  const { host } = state
  if (!isObjectCommitted(state) && !isHeldOnTrial(state)) {
    host.loopCrashes = 0
    return
  }
  host.loopCrashes++
  host.loopCause = cause
  if (host.loopCrashes >= restartLoopThreshold) retrySuspectedVersions(context)
}

/** Retries the versions that were unloaded because they seemed to crash the host. The host still crashes, so they were not the cause. */
function retrySuspectedVersions(context: StepContext): void {
  for (const { version, phase, isSuspected } of context.state.versions.values())
    if (phase === 'introduceFailed' && isSuspected) setPhase(context, version, 'known')
}

function isObjectCommitted({ versions, running }: PeerState): boolean {
  const phase = versions.get(running)?.phase
  return phase === undefined || (phase !== 'trial' && !isSwitchingPhase(phase))
}

/** Whether the peer keeps running a version whose trial or rollback has failed. If such a version crashes, no rollback will end the crashes. */
function isHeldOnTrial({ versions, running }: PeerState): boolean {
  const { phase, attempt = 0, trial } = versions.get(running) ?? {}
  return trial?.failure !== undefined || (phase === 'rollingBack' && attempt > 0)
}

/** Resets the crash counts, so that the host restarts immediately. Called when the configuration or the running version changes. */
export function resetCrashCounts(context: StepContext): void {
  const { host } = context.state
  host.objectCrashes = []
  host.loopCrashes = 0
  host.failures = 0
  host.retryMonoMs = 0
}

/** Requests a new host with the operator's new configuration, and cancels any retry delays that the old configuration may have caused. */
export function handleConfigChange(context: StepContext): void {
  const { host, versions } = context.state
  // Allow a multi-version upgrade again. The last one may have failed only because a configuration value was missing.
  context.state.oneByOne = undefined
  host.configChanges = (host.configChanges ?? 0) + 1
  resetCrashCounts(context)
  for (const progress of versions.values()) {
    progress.neededConfig = undefined
    progress.retryMonoMs = progress.rehearsal.retryMonoMs = 0
    if (progress.phase !== 'rehearsing') continue
    // A rehearsal that uses the old configuration proves nothing about the new configuration.
    if (progress.effect !== undefined) context.effects.push({ effect: 'cancelRehearsal', id: progress.effect })
    progress.effect = undefined
    progress.isRehearsed = false
  }
}

/**
 * Records whether the operator is running a command with `instar exec`. When it ends, a service that is down restarts at once, because the
 * command may have fixed it.
 */
export function recordExecCommandStatus({ state }: StepContext, isRunning: boolean): void {
  state.hasExec = isRunning
  if (!isRunning && state.host.status === 'down') state.host.retryMonoMs = state.host.failures = 0
}

const loadedPhases: ReadonlySet<Phase> = new Set<Phase>(['introducing', 'probation', 'introduced', 'waiting'])

/**
 * Handles a host process that failed to start because its configuration is invalid. A new version may be at fault, and must not keep the
 * running version from starting (P2). So the peer unloads all new versions that it does not serve yet, and rehearses those versions again.
 */
export function restartPendingIntroductions(context: StepContext): void {
  const { host, versions, running } = context.state
  const served = host.status === 'up' ? (host.goal?.high ?? running) : running
  for (const { version, phase } of versions.values())
    if (version > served && loadedPhases.has(phase)) setPhase(context, version, 'known')
}
