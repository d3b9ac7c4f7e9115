import {
  classAtVersion,
  computeBackoffMs,
  createFailureReason,
  embedReasonInSentence,
  findClassUpgrade,
  formatDuration,
  fullTextOf,
  type HostPlan,
  isSameJson,
  isStoppedPhase,
  isSwitchingPhase,
  isUpgradeFailurePermanent,
  omitUndefined,
  type Phase,
  seemsToUseNoPort,
  serviceTraitsOf,
  type SwitchStage
} from '@instar/formats'
import { findCodeGateWait } from '../../gates/all-gates.js'
import { requestSlot } from '../../gates/limit-gate.js'
import { planSwitchPreconditions, recordSettledCheck } from '../../gates/settled-check.js'
import { ensureBundle } from '../introduce/bundles.js'
import { isTwinBeingBuilt } from '../introduce/introduce.js'
import { buildHostPlan, isSameHostPlan, listPlanBundles } from '../../hosting/goal.js'
import { failIntroduction } from '../../hosting/probation.js'
import type { CoreEvent, SwitchOutcome } from '../../state/input.js'
import { recordRollback, recordUpgradeTo } from './record-upgrade.js'
import { findHeldVersionOnPath, findReasonToStopVersion } from '../../state/stop.js'
import { needsUnrunnableVersion } from '../../hosting/programs.js'
import { servingMs } from '../../hosting/serving-clock.js'
import { currentHostGoal, recordHostCrash, restartPendingIntroductions } from '../../hosting/supervise.js'
import {
  assumeFirstStartInterrupted,
  beginFirstStart,
  beginMigrationSteps,
  interruptedStepsReason,
  mayHaveRunStepsOutsideSnapshot
} from '../trial/first-start.js'
import { crashesToFailTrial } from '../../health/evaluate-health.js'
import { recordUnreadableData } from '../trial/health-signals.js'
import { handleRollbackFailure, maybeCancelRollbackAndResumeTrial } from '../trial/rollback.js'
import { failTrial } from '../trial/trial.js'
import { type DesiredHostVersions, type HostState, type SwitchPurpose } from '../../state/host-state.js'
import type { PeerState } from '../../state/state.js'
import {
  allocateEffectId,
  progressOf,
  setPhase,
  wakeAtMonotonicTime,
  type StepContext
} from '../../state/step-context.js'
import {
  abortMultiVersionUpgrade,
  activeMultiVersionUpgrade,
  failMultiVersionUpgrade,
  isMultiVersionUpgradeStopped
} from './multi-version-upgrade.js'
import { detectRehearsalFalseAlarm } from '../introduce/rehearse-state.js'
import type { Wait } from '../../state/wait.js'

/**
 * Starts or replaces the host process whenever a phase change alters the versions that it must serve. Only one `switchHost` effect runs at
 * a time (§10). The running process is kept if it can already serve those versions, for example after an upgrade that does not change the
 * class.
 */
export function reconcileHost(context: StepContext): void {
  const { state, now } = context
  const { host } = state
  if (state.damage !== undefined) return
  if (host.switching !== undefined) {
    cancelIfUnwanted(context)
    return
  }
  const goal = applyGatesToGoal(context)
  if (goal === undefined) return
  const plan = buildHostPlan(state, goal, host.lastPlan + 1)
  if (host.status === 'up' && !host.isSpent && host.plan !== undefined && isSameHostPlan(plan, host.plan)) {
    if (!isSameJson(goal, host.goal)) context.changesCount++
    host.goal = goal
    handleGoalReached(context, goal)
    return
  }
  // The program stays stopped while its trial waits for a database to come back. The switch for a rollback or a repair still goes ahead.
  if (goal.object === state.running && state.versions.get(state.running)?.trial?.outage !== undefined) return
  if (now.monoMs < host.retryMonoMs) {
    wakeAtMonotonicTime(context, host.retryMonoMs)
    return
  }
  if (needsUnrunnableVersion(state, plan)) return
  const missing = listPlanBundles(plan).filter(bundle => ensureBundle(context, bundle).status !== 'ready')
  if (missing.length > 0) return
  if (restartsForConfig(state, goal, plan) && requestSlot(context, 'restart') !== undefined) return
  startHostSwitch(context, goal, plan)
}

/**
 * Whether the next switch restarts a working service only because its configuration has changed. Such a restart must first ask the peer's
 * groups for permission to go down. Returns false for upgrades and rollbacks, because they already have that permission.
 */
function restartsForConfig(state: PeerState, goal: DesiredHostVersions, { configChanges }: HostPlan): boolean {
  const { status, isSpent, plan } = state.host
  if (status === 'down' || isSpent || plan?.configChanges === configChanges || goal.object !== state.running)
    return false
  // Every switch starts a host process with the new configuration, so every switch counts as such a restart. The exception is a switch that
  // unloads a version of a class. That switch must not wait for permission, because it removes bad code.
  return serviceTraitsOf(plan?.object).restartsService || classifySwitch(state, goal).purpose !== 'withdraw'
}

/**
 * Returns the versions that the host must serve. A new version is left out while the trust or health check forbids running its code (P1).
 */
function applyGatesToGoal(context: StepContext): DesiredHostVersions | undefined {
  const { state, now } = context
  const goal = currentHostGoal(context)
  if (goal === undefined) return undefined
  const introducing = state.versions.get(goal.high)
  if (introducing?.phase !== 'introducing' || goal.high === goal.object) return goal
  return findCodeGateWait(state, goal.high, now) ? { ...goal, high: Math.max(goal.object, goal.high - 1) } : goal
}

function startHostSwitch(context: StepContext, goal: DesiredHostVersions, planned: HostPlan): void {
  const { state, now } = context
  const { host } = state
  const { purpose, version } = classifySwitch(state, goal)
  // Only an upgrade may wait for the running program to finish its work. All other switches must finish quickly, because a rollback cannot
  // cancel them.
  const patience =
    purpose === 'upgrade' ? planSwitchPreconditions(state, progressOf(state, goal.object), now) : undefined
  const plan = { ...planned, ...omitUndefined({ patience }) }
  host.lastPlan = plan.plan
  const effect = allocateEffectId(context)
  host.switching = { effect, goal, plan, purpose, version, stage: undefined, isCancelled: false }
  context.effects.push({ effect: 'switchHost', id: effect, plan, purpose, version })
}

function classifySwitch(
  state: PeerState,
  goal: DesiredHostVersions
): { purpose: SwitchPurpose; version: number | undefined } {
  const before = state.host.goal
  if (goal.rollBack) return { purpose: 'rollBack', version: state.running }
  if (goal.object > state.running) return { purpose: 'upgrade', version: goal.object }
  if (before === undefined || state.host.status === 'down') return { purpose: 'start', version: undefined }
  if (goal.high > before.high) return { purpose: 'introduce', version: goal.high }
  if (goal.high < before.high) return { purpose: 'withdraw', version: before.high }
  if (goal.low > before.low) return { purpose: 'retire', version: undefined }
  const { isSpent, configChanges, plan } = state.host
  return { purpose: isSpent || configChanges !== plan?.configChanges ? 'renew' : 'commit', version: undefined }
}

/**
 * Cancels the host's current switch if the target version has been stopped in the meantime, for example by a halt. Also cancels a switch
 * that only loads a new version, if a rollback has begun. A cancelled switch ends at its next safe point (§10, P1).
 */
function cancelIfUnwanted(context: StepContext): void {
  const { state } = context
  const { switching } = state.host
  if (switching?.version === undefined || switching.isCancelled) return
  const { purpose, version } = switching
  if (purpose !== 'upgrade' && purpose !== 'introduce') return
  const phase = state.versions.get(version)?.phase
  const walk = activeMultiVersionUpgrade(state, version)
  const isUnwanted =
    purpose === 'upgrade'
      ? findReasonToStopVersion(state, version) !== undefined ||
        findHeldVersionOnPath(state, version) !== undefined ||
        (walk !== undefined && isMultiVersionUpgradeStopped(state, walk))
      : (phase !== undefined && isStoppedPhase(phase)) || state.versions.get(state.running)?.phase === 'rollingBack'
  if (!isUnwanted) return
  switching.isCancelled = true
  context.effects.push({ effect: 'cancelSwitch', id: switching.effect })
}

/** Advances the phase of each version that was waiting for the host process to serve it. */
function handleGoalReached(context: StepContext, goal: DesiredHostVersions): void {
  const { state } = context
  for (const progress of [...state.versions.values()]) {
    const { version, phase } = progress
    if (phase === 'introducing' && version <= goal.high && version > goal.object) {
      if (isTwinBeingBuilt(state, version)) continue
      progress.stableSinceMs = servingMs(state, context.now)
      progress.attempt = 0
      // Skip the probation if the version has no future simulation object. Without one, none of the new code runs before the upgrade, so
      // there is nothing to observe.
      const hasNewCode =
        state.lineage !== undefined && findClassUpgrade(state.log, state.lineage, version)?.future !== undefined
      setPhase(context, version, hasNewCode ? 'probation' : 'introduced')
    } else if (isSwitchingPhase(phase) && phase !== 'rollingBack' && version === goal.object) {
      recordUpgradeTo(context, version)
    } else if (phase === 'rollingBack' && goal.rollBack) {
      recordRollback(context, version)
    }
  }
}

const phaseOfStage: Readonly<Partial<Record<SwitchStage, Phase>>> = {
  holding: 'draining',
  transforming: 'transforming',
  transformed: 'activating'
}

/** Updates the version's phase as the host switch progresses, so that other peers can see the progress. */
export function recordSwitchStage(
  context: StepContext,
  { id, stage, awaitsTransfers, writesOutside }: Extract<CoreEvent, { fact: 'switchStage' }>
): void {
  const { switching } = context.state.host
  if (switching?.effect !== id) return
  switching.stage = stage
  if (switching.purpose !== 'upgrade' || switching.version === undefined) return
  const phase = phaseOfStage[stage]
  if (stage === 'transforming')
    beginMigrationSteps(context, progressOf(context.state, switching.version), writesOutside)
  if (phase !== undefined) setPhase(context, switching.version, phase)
  switching.awaitsTransfers = phase === undefined && (awaitsTransfers ?? switching.awaitsTransfers) === true
}

/** Returns the wait of a switch for the uploads and downloads that the old program still serves. */
export function findTransferWait({ host: { switching } }: PeerState, version: number): Wait | undefined {
  if (switching?.version !== version || switching.awaitsTransfers !== true) return undefined
  const limit = formatDuration(switching.plan.patience?.transfersMs ?? 0)
  return { code: 'busy', reason: `it lets running uploads and downloads finish, for at most ${limit}` }
}

export function handleSwitchOutcome(context: StepContext, outcome: SwitchOutcome): void {
  const { state } = context
  const { host } = state
  const { switching } = host
  if (switching === undefined) return
  host.switching = undefined
  // `isSpent` marks a host process that can no longer write. Keep the mark if that process still runs after a failed upgrade or
  // introduction. After a failed attempt to replace the process (`renew`), the mark can be cleared, because a later `hostSpent` event sets
  // it again.
  if (outcome.ok || !outcome.restored || switching.purpose === 'renew') host.isSpent = false
  const upgraded = switching.purpose === 'upgrade' ? state.versions.get(switching.version ?? 0) : undefined
  if (upgraded !== undefined) detectRehearsalFalseAlarm(context, upgraded, outcome)
  if (outcome.stateVersion !== undefined) {
    host.stateVersion = outcome.stateVersion
    host.steps = outcome.steps
  }
  host.conversions = outcome.ok ? outcome.conversions : listConversionsAfterFailure(host, switching.plan)
  if (outcome.ok) {
    host.status = 'up'
    host.goal = switching.goal
    host.plan = switching.plan
    host.building = new Set(outcome.building)
    host.lastError = undefined
    host.upMonoMs = context.now.monoMs
    if (host.startingMonoMs !== undefined) host.failures = 0
    host.startingMonoMs = host.downSince = undefined
    for (const version of state.foreign) if (version > switching.goal.high) state.foreign.delete(version)
    if (!host.began) context.entries.push({ type: 'began' })
    host.began = true
    if (upgraded !== undefined && outcome.isMigrating)
      beginFirstStart(context, upgraded, outcome.writesOutside === true)
    handleGoalReached(context, switching.goal)
    if (switching.unreadable !== undefined) recordUnreadableData(context, switching.plan.plan, switching.unreadable)
    return
  }
  // The program has begun new work while the switch was being prepared. That is no failure, and the program still serves.
  if (upgraded !== undefined && outcome.cause.code === 'unsettled' && outcome.restored) {
    recordSettledCheck(context, { of: 'checkProgram', ok: false, result: 'behind', cause: outcome.cause })
    return setPhase(context, upgraded.version, 'introduced')
  }
  host.lastError = outcome.cause
  if (outcome.programFailed === true && !outcome.restored && !looksLikeWorker(host, switching.plan, outcome))
    host.lastError = {
      ...outcome.cause,
      withOutput: `${fullTextOf(outcome.cause)} If it needs a server that is down, bring it back; the peer keeps trying.`
    }
  if (!outcome.restored) host.status = 'down'
  handleSwitchFailure(context, switching, outcome)
  if (outcome.needsConfig !== true) return
  restartPendingIntroductions(context)
  // The operator changed the service's configuration during the switch, so retry without a delay.
  if (switching.plan.configChanges !== host.configChanges) host.retryMonoMs = 0
}

/**
 * Lists the modules that the state may need after a failed switch. A revert may have begun to convert entries back, and an upgrade may have
 * been stored. Other code of the plan must stay out, because loading it may be what has failed (P2).
 */
function listConversionsAfterFailure(host: HostState, { steps, reverse = [] }: HostPlan): HostState['conversions'] {
  const { conversions, stateVersion = 0 } = host
  const begun = [
    ...steps.filter(each => each.transform === 'entries' && each.to === stateVersion),
    ...reverse.filter(each => each.from === stateVersion)
  ].filter(each => each.program === undefined && conversions?.some(({ bundle }) => bundle === each.bundle) !== true)
  return begun.length === 0
    ? conversions
    : [...(conversions ?? []), ...begun.map(({ bundle, entry }) => ({ bundle, entry }))]
}

type SwitchFailure = Extract<SwitchOutcome, { ok: false }>

/**
 * Whether a program that has never become ready at this peer may be a background worker, which opens no port. The failure message for such
 * a program already contains specific advice.
 */
function looksLikeWorker(host: HostState, { object: { program } }: HostPlan, { cause }: SwitchFailure): boolean {
  return !host.began && cause.code === 'programLate' && program !== undefined && seemsToUseNoPort(program)
}

function handleSwitchFailure(
  context: StepContext,
  switching: NonNullable<HostState['switching']>,
  outcome: SwitchFailure
): void {
  const { state, now } = context
  const { timing } = state.config
  const { host } = state
  const { purpose, version } = switching
  const isResourceShortage = outcome.transient === true && !switching.isCancelled
  if (purpose === 'upgrade' && version !== undefined) {
    const moved =
      outcome.stateVersion === switching.plan.object.version &&
      switching.plan.object.version !== codeVersionAt(state, state.running)
    // If the stored state is already at the new version, the upgrade has happened and can no longer be cancelled (R13).
    const walk = activeMultiVersionUpgrade(state, version)
    if (moved) assumeFirstStartInterrupted(context, progressOf(state, version))
    if (moved) recordUpgradeTo(context, version)
    else if (
      outcome.wasKilled === true &&
      !switching.isCancelled &&
      mayHaveRunStepsOutsideSnapshot(progressOf(state, version))
    ) {
      const cause = {
        ...interruptedStepsReason,
        withOutput: `${interruptedStepsReason.words}: ${fullTextOf(outcome.cause)}`
      }
      setPhase(context, version, 'failed', { cause })
    } else if (walk !== undefined && switching.isCancelled) abortMultiVersionUpgrade(context, walk)
    else if (walk !== undefined) failMultiVersionUpgrade(context, walk, outcome.step)
    else if (switching.isCancelled) setPhase(context, version, 'introduced')
    else if (isOldVersionDownToo(state, switching.plan)) {
      if (outcome.transient !== true) host.downSince = version
      handleUpgradeFailure(context, version, toTransientFailure(outcome))
    } else handleUpgradeFailure(context, version, outcome)
  } else if (switching.isCancelled) {
    // The phase needs no update here: the halt or failure that cancelled the switch has already set it.
  } else if (purpose === 'introduce' && version !== undefined && hasAllBundles(context, switching.plan)) {
    if (isUpgradeFailurePermanent(timing, ++progressOf(state, version).attempt, outcome))
      failIntroduction(context, version, outcome.cause)
  }
  // If the stored state is already at the old version, the rollback has succeeded. Only the host still needs to start.
  const isStuck = purpose === 'rollBack' && outcome.stateVersion !== switching.plan.object.version
  if (isStuck && !(outcome.programFailed === true && maybeCancelRollbackAndResumeTrial(context)))
    handleRollbackFailure(context, outcome.cause, isResourceShortage && outcome.restoreFailed !== true)
  // The database already contains the old version's data, and the attempt to restore the new version's data has failed. Only the old
  // version can run on this database, so try the rollback again.
  const left = state.versions.get(state.running)
  if (purpose === 'start' && outcome.restoreFailed === true && left?.phase === 'rollingBack') left.attempt = 0
  if (host.status === 'down' || isResourceShortage || (purpose !== 'upgrade' && purpose !== 'introduce')) {
    host.failures++
    // A program's start timeout begins only when the machine has the resources to start it.
    if (isResourceShortage && host.startingMonoMs !== undefined) host.startingMonoMs = now.monoMs
    const isExcused = isResourceShortage || isStillStarting(context, switching.plan, outcome)
    // If the service is down for an external cause, retry often. The service then starts soon after the missing resource or server is back.
    const delayMsMax = isExcused && host.status === 'down' ? externalFaultRetryMsMax : Infinity
    host.retryMonoMs = now.monoMs + Math.min(delayMsMax, computeBackoffMs(timing, host.failures))
    if (purpose === 'start' && !isExcused) handleStartFailure(context, switching.plan, outcome)
  }
}

const externalFaultRetryMsMax = 10_000

/**
 * Whether the peer has started so recently that its program's start timeout has not expired yet. Until then, the program may fail to start
 * any number of times, because it may depend on a server that starts later.
 */
function isStillStarting({ state: { host }, now }: StepContext, { object }: HostPlan, outcome: SwitchFailure): boolean {
  if (outcome.programFailed !== true || host.startingMonoMs === undefined) return false
  return now.monoMs < host.startingMonoMs + serviceTraitsOf(object).readyMs
}

/**
 * Whether the old version is down too after a failed upgrade, which suggests that the machine is at fault. Always false for a replicated
 * program, because it has no snapshot. Its old version runs on the same data as the new one, so the new version may have caused the outage
 * by damaging that data.
 */
function isOldVersionDownToo({ host }: PeerState, { object }: HostPlan): boolean {
  return host.status === 'down' && serviceTraitsOf(object).takesSnapshot
}

function toTransientFailure(outcome: SwitchFailure): SwitchFailure {
  const cause = embedReasonInSentence(outcome.cause, clause => `${clause}; the old version does not start either`)
  return { ...outcome, transient: true, cause: { ...cause, withOutput: `${fullTextOf(cause)}.` } }
}

/**
 * Handles a failed start of the host. After two failed starts, the newest uncommitted version in the host counts as failed. That applies
 * even if the version's health checks are off.
 */
function handleStartFailure(context: StepContext, plan: HostPlan, outcome: SwitchFailure): void {
  const { cause } = outcome
  const { host, versions, running, config } = context.state
  // If the program itself failed to start, do not blame a simulation object, which cannot cause that failure.
  const future = outcome.programFailed === true ? undefined : plan.future.at(-1)?.revision
  if (future === undefined) recordHostCrash(context, cause)
  // Compute the backoff only from the crashes that count towards a crash loop. Leave out the failed starts within the start timeout,
  // because they would lengthen the backoff. The peer would then detect the crash loop later, and it cannot install a repair before that.
  if (outcome.programFailed === true && host.loopCrashes > 0)
    host.retryMonoMs = Math.min(
      host.retryMonoMs,
      context.now.monoMs + computeBackoffMs(config.timing, host.loopCrashes)
    )
  const progress = versions.get(future ?? running)
  if (
    progress === undefined ||
    host.failures < crashesToFailTrial ||
    !isUpgradeFailurePermanent(config.timing, host.failures, outcome)
  )
    return
  if (future === undefined) {
    const withOutput = `it does not start: ${fullTextOf(cause)}`
    const reason = cause.code === 'failed' ? createFailureReason('notStarted', withOutput) : { ...cause, withOutput }
    // Normally, the rollback is cancelled if the old program does not start either (`isUnstarted`). Do not request that for a lossless
    // (`exact`) rollback. Such a rollback keeps the new program's files, and those files may be the reason why the old program does not
    // start.
    return failTrial(context, progress, reason, outcome.programFailed === true && plan.rollback?.by !== 'exact')
  }
  failIntroduction(context, future, cause)
  progress.isSuspected = true
}

/** Whether all bundles of a plan are on the disk. If one is missing, a failed start must not be blamed on the version. */
function hasAllBundles(context: StepContext, plan: HostPlan): boolean {
  return listPlanBundles(plan).every(bundle => context.state.bundles.get(bundle)?.status === 'ready')
}

function codeVersionAt(state: PeerState, version: number): number {
  return state.lineage === undefined ? 0 : classAtVersion(state.log, state.lineage, version).codeVersion
}

/** Marks the version as `failed`, or retries the upgrade after a delay if the machine was at fault. */
function handleUpgradeFailure(context: StepContext, version: number, outcome: SwitchFailure): void {
  const { cause } = outcome
  const { timing } = context.state.config
  const progress = progressOf(context.state, version)
  // The database has made the upgrade fail. Retry with a long backoff, because each attempt stops the service for a complete database dump.
  // Also repeat the rehearsal, so that it checks the database before the next attempt.
  if (outcome.databaseFailed === true) {
    const retryMonoMs =
      context.now.monoMs + computeBackoffMs({ ...timing, retryMaxMs: 3_600_000 }, progress.attempt + 1)
    Object.assign(progress.rehearsal, { passed: undefined, cause, retryMonoMs })
  }
  if (isUpgradeFailurePermanent(timing, ++progress.attempt, outcome))
    return setPhase(context, version, 'failed', { cause })
  const delayMs = computeBackoffMs(timing, progress.attempt)
  progress.retryMonoMs = context.now.monoMs + delayMs
  setPhase(context, version, 'introduced', { cause })
  setPhase(context, version, 'waiting')
}
