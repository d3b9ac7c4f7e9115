import { serviceTraitsOf } from '../../service-traits.js'
import { awaitedPeersPerVersionMax } from '../../announcement/announcement.js'
import { upgradeSharesState, type ClassUpgrade } from '../../descriptor/descriptor.js'
import { formatDuration } from '../../format.js'
import type { HostPlan } from '../../host-plan/host-plan.js'
import { evaluateGatesForLoadingCode } from '../../gates/all-gates.js'
import { classAtVersion, findClassUpgrade } from '../../version-log/version-log.js'
import { ensureClassBundles, ensureScheduleBundles } from './bundles.js'
import { computeBackoffMs, isUpgradeFailurePermanent } from '../../config.js'
import {
  buildHostPlan,
  buildReverseTransformPlan,
  isRepairThatKeepsState,
  isServableBeforeUpgrade
} from '../../hosting/goal.js'
import { findUnrunnableVersion } from '../../hosting/programs.js'
import { rollbackTargetOf } from '../../state/history.js'
import {
  failIntroduction,
  isSimulationDisabled,
  isSimulationUnloaded,
  maybeReloadSimulation
} from '../../hosting/probation.js'
import type { LoadOutcome } from '../../state/input.js'
import type { PreflightStep } from '../../state/host-state.js'
import { comparePhases, isFailurePhase, isStoppedPhase, isSwitchingPhase } from '../../phase.js'
import { maybeMeasureMachineResources, recheckResourceShortage, runPreflightCheck } from './preflight.js'
import { isInRestartLoop } from '../../hosting/supervise.js'
import { recentCrashes } from '../../health/crashes.js'
import { isStuckRollingBack } from '../trial/rollback.js'
import {
  isCheckWaivedByOperator,
  type PeerState,
  type VersionIntroductionWaitState,
  type VersionProgress
} from '../../state/state.js'
import {
  allocateEffectId,
  createPeerWaitTimes,
  setPhase,
  wakeAtMonotonicTime,
  wakeAtWallClockTime,
  type StepContext
} from '../../state/step-context.js'
import { embedReasonInSentence, reasonCodeOf, type ReasonOrText } from '../../reason.js'
import { isOffUpgradePath } from '../../state/upgrade-path.js'
import { listMatchingPeers } from '../../gates/peer-queries.js'
import { effectiveDeadlineMs } from '../../gates/schedule-gate.js'
import {
  buildIntroductionWaveOrder,
  defaultWaveOrder,
  findReasonToWaitForWave,
  hasWaves,
  isIntroducedInWaves,
  toWavePeer,
  unreadyPeerGraceMs,
  type WaveStatus
} from '../../gates/waves.js'
import { findAnnouncedPhase, isReachable, isServingVersion } from '../../roster/entry.js'
import type { RemotePeerAttributes, WaveWaitReason } from '../../state/schedule-inputs.js'
import { buildLocalPeerAttributes, scheduleThrottleMs } from '../schedule/schedule-inputs.js'
import { buildSchedulePeerInputs, recordAwaitedPeers, totalWaitedMs } from '../schedule/schedule-peers.js'

/**
 * Moves each pending version from the phase `known` to `introduced`, so that the peer serves the version before upgrading to it (§2). The
 * peer fetches the code, tests it in a temporary process, and waits for its wave. The peer then loads the code into its host, and monitors
 * the code for a probation period.
 *
 * Each version depends on the one before it. So a failed version blocks all later versions, unless the peer skips it (R4).
 */
export function introduceVersions(context: StepContext): void {
  const { state } = context
  repeatMissedProbations(context)
  for (let version = state.running + 1; version <= state.log.length; version++) {
    const progress = state.versions.get(version)
    if (progress === undefined) return
    if (progress.phase === 'superseded') continue
    advanceIntroduction(context, progress)
    if (!isIntroductionComplete(progress)) prefetchFrom(context, version)
    if (!isIntroductionComplete(progress)) return
  }
}

/**
 * Introduces a version again if its code was not loaded for the whole probation, and can be loaded now. Otherwise the host would load code
 * that was never monitored, and other peers would rely on a probation that never happened.
 */
function repeatMissedProbations(context: StepContext): void {
  for (const { version, phase, missedProbation } of context.state.versions.values())
    if (missedProbation && !isSwitchingPhase(phase) && !isUnloaded(context, version))
      setPhase(context, version, 'known')
}

/**
 * Whether the host currently runs without this version's code. Either a simulation object that the version needs was unloaded after
 * failures, or no simulation object can serve the version now.
 */
function isUnloaded(context: StepContext, version: number): boolean {
  const { versions, running } = context.state
  const needed = [...versions.values()].filter(each => each.version > running && each.version <= version)
  return skipsProbation(context, version) || needed.some(isSimulationUnloaded)
}

function isIntroductionComplete({ phase }: VersionProgress): boolean {
  if (phase === 'introduceFailed' || phase === 'halted' || phase === 'forked') return false
  return comparePhases(phase, 'introduced') >= 0
}

/** Prefetches the bundles of later versions and of those that wait for an approval, without loading their code. */
function prefetchFrom(context: StepContext, version: number): void {
  const { state } = context
  for (let above = version; above <= state.log.length; above++) {
    const upgrade = state.lineage === undefined ? undefined : findClassUpgrade(state.log, state.lineage, above)
    // Fetch a version even before the operator approves it, because the author's peer may be offline by the time of the approval. Do not
    // fetch halted, forked or superseded versions.
    const { phase, reason } = state.versions.get(above) ?? {}
    const isWanted = phase === 'halted' ? reasonCodeOf(reason) === 'approval' : phase === 'known' && above > version
    if (upgrade === undefined || !isWanted) continue
    ensureClassBundles(context, upgrade)
    ensureScheduleBundles(context, upgrade.schedule)
  }
}

function advanceIntroduction(context: StepContext, progress: VersionProgress): void {
  const { state, now } = context
  if (state.lineage === undefined) return
  const { version } = progress
  const upgrade = findClassUpgrade(state.log, state.lineage, version)
  maybeReloadSimulation(context, progress)
  if (progress.phase === 'known') {
    if (!checkMachine(context, progress, 'fetch')) return
    progress.isRehearsed = upgrade !== undefined && changesOnlyFiles(state, upgrade)
    progress.probation.crashesBefore = recentCrashes(state, now.monoMs).length
    setPhase(context, version, upgrade === undefined ? 'introducing' : 'fetching')
  }
  if (progress.phase === 'fetching' && upgrade !== undefined) {
    const missing = ensureClassBundles(context, upgrade)
    // Fetch the scheduling functions along with the class's bundles, but do not wait for them.
    ensureScheduleBundles(context, upgrade.schedule)
    progress.reason =
      missing?.cause === undefined
        ? 'its bundle is being fetched'
        : embedReasonInSentence(
            missing.cause,
            clause => `its bundle could not be fetched: ${clause}; trying other peers`
          )
    if (missing === undefined)
      setPhase(
        context,
        version,
        'rehearsing',
        progress.isRehearsed ? {} : { reason: 'loading its bundle in a test process' }
      )
  }
  if (progress.phase === 'rehearsing' && progress.effect === undefined) {
    // Wait if this peer refuses to run this or an earlier version. The rehearsal would fail, and the version would be wrongly blamed.
    const refused = findUnrunnableVersion(state)
    if (refused !== undefined && refused.version <= version)
      progress.reason = `this peer cannot run version ${refused.version}`
    else if (progress.isRehearsed) maybeBeginLoading(context, progress, upgrade)
    else if (progress.neededConfig !== undefined)
      progress.reason = embedReasonInSentence(
        progress.neededConfig,
        clause => `it waits for its configuration: ${clause}`
      )
    else if (isSourceVersionUncertain(state, version))
      progress.reason = 'waiting for the switch to a superseded version to end'
    else if (now.monoMs >= progress.retryMonoMs) startRehearsal(context, progress)
    else wakeAtMonotonicTime(context, progress.retryMonoMs)
  }
  if (progress.phase === 'introducing') {
    maybeMarkBuildAsSlow(context, progress)
    progress.reason = findLoadingBlocker(context, version) ?? describeHostRetryDelay(context)
    // If this peer has no code to load, or cannot load it, mark the version as introduced anyway. Peers of other classes wait for that
    // phase, even if the version does not change this peer's class.
    if (upgrade === undefined ? isBlockedByFailure(context, version) : skipsProbation(context, version)) {
      progress.missedProbation = true
      setPhase(context, version, 'introduced')
    }
  }
  if (progress.phase === 'probation') advanceProbation(context, progress, upgrade?.probationMs ?? 0)
}

/**
 * Whether an upgrade only replaces a program's files or commands. The host already runs the upgrade's module, so loading the module as a
 * test would show nothing.
 */
function changesOnlyFiles({ log, lineage, running }: PeerState, upgrade: ClassUpgrade): boolean {
  if (lineage === undefined || !serviceTraitsOf(upgrade).hasOwnRelease || !upgradeSharesState(upgrade)) return false
  const before = classAtVersion(log, lineage, running).upgrade
  const { requiredConfig } = serviceTraitsOf(before)
  return (
    upgrade.bundle === before.bundle &&
    serviceTraitsOf(upgrade).requiredConfig.every(each => requiredConfig.includes(each))
  )
}

/** Whether no simulation object can serve the version before the upgrade. The peer then has nothing to load, and skips the probation. */
function skipsProbation(context: StepContext, version: number): boolean {
  const { state } = context
  const isServable = state.lineage !== undefined && isServableBeforeUpgrade(state, state.lineage, version)
  return !isServable || isBlockedByFailure(context, version)
}

/** Whether a lasting failure keeps this peer from serving the version. */
function isBlockedByFailure(context: StepContext, version: number): boolean {
  return isInRestartLoop(context) || isStuckRollingBack(context.state) || isSimulationDisabled(context.state, version)
}

/**
 * Begins to load the version into the host, once all of these conditions hold:
 *
 * - The trust and health gates are open (P1).
 * - This peer's wave has begun (§2b).
 * - The machine has enough resources.
 */
function maybeBeginLoading(context: StepContext, progress: VersionProgress, upgrade: ClassUpgrade | undefined): void {
  if (context.now.monoMs < progress.retryMonoMs) return wakeAtMonotonicTime(context, progress.retryMonoMs)
  recheckResourceShortage(context, progress, 'introduce')
  const gate = findLoadingBlocker(context, progress.version)
  const loads = gate === undefined && upgrade !== undefined && !skipsProbation(context, progress.version)
  const wait = loads ? checkLoadingWave(context, progress, upgrade) : undefined
  // While this peer cannot load the version anyway, reset the timeouts for the peers of earlier waves. Whatever blocks this peer probably
  // blocks those peers too, so they must not time out because of it.
  if (!loads) progress.loading = undefined
  progress.wait = wait && { kind: wait.kind, for: wait.waitsFor.slice(0, awaitedPeersPerVersionMax) }
  const reason = gate ?? wait?.reason
  if (reason !== undefined) progress.reason = embedReasonInSentence(reason, clause => `its rehearsal passed: ${clause}`)
  else if (checkMachine(context, progress, 'introduce')) setPhase(context, progress.version, 'introducing')
}

function findLoadingBlocker({ state, now }: StepContext, version: number): ReasonOrText | undefined {
  const gates = evaluateGatesForLoadingCode(state, version, now).map(each => each.state)
  return gates.find(each => !each.open)?.why
}

/** Measures the machine, and returns whether it suffices for the next step. If not, records the shortage as the reason for the delay (R18). */
function checkMachine(context: StepContext, progress: VersionProgress, step: PreflightStep): boolean {
  const checked = runPreflightCheck(context, progress, step)
  if (typeof checked === 'object') progress.reason = checked.lacks
  return checked === 'clear'
}

/**
 * Whether the peer is still cancelling a switch to a superseded version. The switch may succeed despite the cancellation. So until the
 * switch ends, the peer does not know from which version its next upgrade will start (§4).
 */
function isSourceVersionUncertain(state: PeerState, version: number): boolean {
  const { versions, running } = state
  const between = [...versions.values()].filter(each => each.version > running && each.version < version)
  return between.some(each => isSwitchingPhase(each.phase) && isOffUpgradePath(state, each.version))
}

function startRehearsal(context: StepContext, progress: VersionProgress): void {
  const { state } = context
  const { version } = progress
  const before = rollbackTargetOf(state, version)
  const old = buildHostPlan(state, { object: before, high: version, low: before, rollBack: false }, 0)
  progress.effect = allocateEffectId(context)
  context.effects.push({
    effect: 'rehearse',
    id: progress.effect,
    version,
    // These plans run in order on one state, which is initially empty. The first plan runs the old version and also serves the new version.
    // The second plan upgrades. A third plan tests the rollback, if the upgrade has a reverse transform.
    plans: [
      // Omit the plan for the old version if the new version is a patch that repairs it. Otherwise the bad old code could make the patch's
      // rehearsal fail.
      ...(isRepairThatKeepsState(state, version) ? [] : [old]),
      buildHostPlan(state, { object: version, high: version, low: before, rollBack: false }, 0),
      ...planRollbackTest(state, version, before, old)
    ]
  })
}

function planRollbackTest(state: PeerState, version: number, before: number, old: HostPlan): readonly HostPlan[] {
  const { log, lineage } = state
  const isByCode = lineage !== undefined && findClassUpgrade(log, lineage, version)?.back === 'transform'
  return isByCode ? [{ ...buildReverseTransformPlan(state, version, before), past: old.past }] : []
}

export function recordTestLoadOutcome(context: StepContext, progress: VersionProgress, outcome: LoadOutcome): void {
  progress.effect = undefined
  if (outcome.ok) {
    progress.attempt = 0
    progress.cause = undefined
    progress.isRehearsed = true
    progress.hasReadEntry = outcome.hasReadEntry
  } else if (outcome.needsConfig === true) {
    progress.neededConfig = outcome.cause
  } else if (!isUpgradeFailurePermanent(context.state.config.timing, progress.attempt + 1, outcome)) {
    progress.attempt++
    progress.cause = outcome.cause
    progress.reason = embedReasonInSentence(
      outcome.cause,
      clause => `its rehearsal could not run: ${clause}; it is retried`
    )
    progress.retryMonoMs = context.now.monoMs + computeBackoffMs(context.state.config.timing, progress.attempt)
  } else {
    failIntroduction(context, progress.version, outcome.cause)
  }
}

/** Returns a reason to wait if the host's last start failed and the retry delay has not passed yet. */
function describeHostRetryDelay({ state: { host }, now }: StepContext): ReasonOrText | undefined {
  if (now.monoMs >= host.retryMonoMs || host.lastError === undefined) return undefined
  return embedReasonInSentence(host.lastError, clause => `its host process restarts after a delay: ${clause}`)
}

function advanceProbation(context: StepContext, progress: VersionProgress, probationMs: number): void {
  const endsAt = progress.watchedMonoMs + probationMs
  if (isUnloaded(context, progress.version)) progress.missedProbation = true
  progress.reason = `watching the new code for crashes for ${formatDuration(probationMs)}`
  const { probes, missedBefore } = progress.probation
  // If a probe has failed, extend the probation. It then ends when a later probe succeeds, or when so many probes have failed that the version fails.
  if (probes.missed > 0 && !missedBefore && !progress.missedProbation) return
  if (context.now.monoMs < endsAt) wakeAtMonotonicTime(context, endsAt)
  else if (context.state.host.status === 'up') {
    // Discard any pending probe. From now on, the probe calls the running version, to get a baseline for evaluating the new version.
    progress.probe = { effect: undefined, nextMonoMs: 0, before: undefined }
    setPhase(context, progress.version, 'introduced')
  }
}

/**
 * Whether a version cannot serve calls yet, because the state of a twin is still being built. A twin is a simulation object with its own
 * state.
 */
export function isTwinBeingBuilt({ host, log, lineage }: PeerState, version: number): boolean {
  if (lineage === undefined || host.building.size === 0) return false
  const { revision } = classAtVersion(log, lineage, version)
  return [...host.building].some(each => each <= revision)
}

/**
 * The minimum speed at which a twin must build its state: 100 kB/s. Other peers do not wait for a slower build. Even a fully loaded host
 * builds at least ten times as fast.
 */
const builtBytesPerMsMin = 100

/** Marks a twin as slow if it takes too long to build its state, so that other peers stop waiting for this peer (§1). The build itself continues. */
function maybeMarkBuildAsSlow(context: StepContext, progress: VersionProgress): void {
  const { state, now } = context
  if (!isTwinBeingBuilt(state, progress.version) || !maybeMeasureMachineResources(context, progress.version, Infinity))
    return
  const allowedMs = state.config.timing.introduceGraceMs + (state.machine.facts?.stateBytes ?? 0) / builtBytesPerMsMin
  if (now.wallMs < progress.sinceWallMs + allowedMs) wakeAtWallClockTime(context, progress.sinceWallMs + allowedMs)
  else progress.isBuildSlow = true
}

export function recordSimulationStateBuilt(context: StepContext, plan: number, revision: number): void {
  const { host } = context.state
  if (host.plan?.plan === plan) host.building.delete(revision)
}

/**
 * Returns why this peer must not load a version yet, or undefined if this peer's wave has begun (§2b). Peers load a version in the same
 * waves in which they upgrade, but each wave waits only for the probations of the earlier waves. So a bad module is noticed before it runs
 * in every host.
 */
function checkLoadingWave(
  context: StepContext,
  progress: VersionProgress,
  upgrade: ClassUpgrade
): WaveWaitReason | undefined {
  const { state, now } = context
  if (!isIntroducedInWaves(upgrade) || isCheckWaivedByOperator(progress, 'turn')) return undefined
  const loading = (progress.loading ??= {
    sinceMs: now.wallMs,
    waited: createPeerWaitTimes(),
    decidedMonoMs: -Infinity,
    wait: undefined
  })
  const recheckMs = Math.max(1000, downloadGraceMs(context) / 3)
  const isOutdated = progress.evaluating !== state.rosterRevision
  const dueMonoMs = loading.decidedMonoMs + (isOutdated ? scheduleThrottleMs(state) : recheckMs)
  if (loading.wait !== undefined && now.monoMs < dueMonoMs) {
    wakeAtMonotonicTime(context, dueMonoMs)
    return loading.wait
  }
  progress.evaluating = state.rosterRevision
  loading.decidedMonoMs = now.monoMs
  loading.wait = decideLoadingWave(context, progress, upgrade, loading)
  recordAwaitedPeers(state, loading.waited, loading.wait?.kind === 'peers' ? loading.wait.waitsFor : [], now.monoMs)
  wakeAtMonotonicTime(context, now.monoMs + recheckMs)
  return loading.wait
}

/**
 * Returns how long to wait for a peer that has not announced that it has the code. In a large network, the announcement of a finished
 * download can be up to a minute late (§13).
 */
function downloadGraceMs({ state: { config, roster } }: StepContext): number {
  return Math.min(unreadyPeerGraceMs + 1000 * Math.min(roster.size, 60), config.timing.introduceGraceMs)
}

function decideLoadingWave(
  context: StepContext,
  progress: VersionProgress,
  { schedule, probationMs }: ClassUpgrade,
  { sinceMs, waited }: VersionIntroductionWaitState
): WaveWaitReason | undefined {
  const { state, now } = context
  const { version } = progress
  const own = buildLocalPeerAttributes(state, { ...progress, freeSinceMs: sinceMs }, now)
  const { self, members } = buildSchedulePeerInputs(state, progress, { self: own, isWholeClass: true }, now)
  const unproven = listMatchingPeers(
    state,
    now,
    'introduced without serving',
    version,
    ({ announcement }) =>
      !isServingVersion(announcement, version) &&
      comparePhases(findAnnouncedPhase(announcement, version) ?? 'known', 'introduced') >= 0
  )
  const pauses = hasWaves(schedule.strategy)

  function statusOf({ peer, phase = 'known', reachable, isBlocked }: RemotePeerAttributes): WaveStatus {
    // If the schedule has no waves, a single failure does not pause the roll-out. The next peer in the order takes the failed peer's
    // position. This continues until so many peers have failed that the health gate closes.
    if (isFailurePhase(phase)) return !pauses ? 'gone' : isBlocked ? 'unfit' : 'failed'
    if (isStoppedPhase(phase) || phase === 'diverged') return 'gone'
    // Do not count a peer as `passed` if it has skipped the probation, because such a peer does not serve the version.
    if (phase === 'committed' || (comparePhases(phase, 'introduced') >= 0 && !unproven.has(peer))) return 'passed'
    const hasCode = comparePhases(phase, 'rehearsing') >= 0
    const allowedMs = hasCode ? state.config.timing.introduceGraceMs + probationMs : downloadGraceMs(context)
    if (isBlocked || totalWaitedMs(waited, peer, now.monoMs) > allowedMs) return 'gone'
    // A peer that goes silent during its probation keeps its position in the wave, because the version may be the cause (R18).
    if (phase === 'introducing' || phase === 'probation') return 'trying'
    // Peers announce the start of a probation with a delay (§13). So a silent peer whose last announced phase is `rehearsing` may have been
    // on probation too, and the version may have crashed it.
    const entry = phase === 'rehearsing' ? state.roster.get(peer) : undefined
    const mayHaveBegun = entry !== undefined && isReachable(entry, now.monoMs, state.config.timing.introduceGraceMs)
    return reachable || mayHaveBegun ? 'waiting' : 'gone'
  }

  // After the deadline, use the default waves, so that a canary that stays offline cannot delay the others forever.
  const isOverdue = now.wallMs >= effectiveDeadlineMs(state, schedule, version)
  const order = isOverdue ? defaultWaveOrder : buildIntroductionWaveOrder(schedule.strategy)
  return findReasonToWaitForWave(
    order,
    self,
    members.map(each => toWavePeer(each, statusOf(each)))
  )
}
