import {
  buildIntroductionWaveOrder,
  classAtVersion,
  type ClassUpgrade,
  comparePhases,
  computeBackoffMs,
  defaultWaveOrder,
  embedReasonInSentence,
  findClassUpgrade,
  findReasonToWaitForWave,
  hasWaves,
  type HostPlan,
  isFailurePhase,
  isIntroducedInWaves,
  isStoppedPhase,
  isSwitchingPhase,
  isUpgradeFailurePermanent,
  type Phase,
  type RemotePeerAttributes,
  serviceTraitsOf,
  toWavePeer,
  unreadyPeerGraceMs,
  upgradeSharesState,
  type WaveStatus,
  type WaveWaitReason
} from '@instar/formats'
import { findCodeGateWait } from '../../gates/all-gates.js'
import { ensureClassBundles, ensureScheduleBundles, findDownloadWait } from './bundles.js'
import {
  buildHostPlan,
  buildReverseTransformPlan,
  isRepairThatKeepsState,
  isServableBeforeUpgrade,
  needsGoneBundle
} from '../../hosting/goal.js'
import { findUnrunnableVersion, findUnrunnableWait, listRequiredBundles } from '../../hosting/programs.js'
import { rollbackTargetOf } from '../../state/history.js'
import {
  failIntroduction,
  isSimulationDisabled,
  isSimulationUnloaded,
  maybeReloadSimulation
} from '../../hosting/probation.js'
import { findProbationWait, wakeAtEndOfProbation } from '../../hosting/probation-clock.js'
import type { LoadOutcome } from '../../state/input.js'
import { maybeMeasureMachineResources, recheckResourceShortage, requireResources } from './preflight.js'
import { createHostDownWait, mustUpgradeDirectly } from '../../hosting/supervise.js'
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
import { isOffUpgradePath } from '../../state/upgrade-path.js'
import { listMatchingPeers } from '../../gates/peer-queries.js'
import { effectiveDeadlineMs } from '../../gates/schedule-gate.js'
import { findAnnouncedPhase, isReachable, isServingVersion } from '../../roster/entry.js'
import { buildLocalPeerAttributes, scheduleThrottleMs } from '../schedule/schedule-inputs.js'
import { buildSchedulePeerInputs, recordAwaitedPeers, totalWaitedMs } from '../schedule/schedule-peers.js'
import type { Now } from '../../now.js'
import { findReasonToStopVersion } from '../../state/stop.js'
import { createGateWait, toWaitOfOtherStep, type Wait } from '../../state/wait.js'
import { afterRetryDelay, findUnmetPrecondition, type Precondition, pursuePreconditions } from '../preconditions.js'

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

/** Whether a version lets the peer introduce the next one. */
export function isIntroductionComplete({ phase }: VersionProgress): boolean {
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
    const { phase } = state.versions.get(above) ?? {}
    const isWanted =
      phase === 'halted'
        ? findReasonToStopVersion(state, above)?.code === 'approval'
        : phase === 'known' && above > version
    if (upgrade === undefined || !isWanted) continue
    ensureClassBundles(context, upgrade)
    ensureScheduleBundles(context, upgrade.schedule)
  }
}

function advanceIntroduction(context: StepContext, progress: VersionProgress): void {
  const { state, now } = context
  if (state.lineage === undefined) return
  const { version } = progress
  const upgrade = upgradeOf(state, progress)
  const mayLeave = (phase: Phase): boolean =>
    progress.phase === phase && pursuePreconditions(context, progress, listPreconditions(progress)) === undefined
  maybeReloadSimulation(context, progress)
  if (mayLeave('known')) {
    progress.isRehearsed = upgrade !== undefined && changesOnlyFiles(state, upgrade)
    progress.probation.crashesBefore = recentCrashes(state, now.monoMs).length
    setPhase(context, version, upgrade === undefined ? 'introducing' : 'fetching')
  }
  if (upgrade !== undefined && mayLeave('fetching')) setPhase(context, version, 'rehearsing')
  if (mayLeave('rehearsing')) {
    if (progress.isRehearsed) setPhase(context, version, 'introducing')
    else startRehearsal(context, progress)
  }
  if (progress.phase === 'introducing') {
    maybeMarkBuildAsSlow(context, progress)
    // If this peer has no code to load, or cannot load it, mark the version as introduced anyway. Peers of other classes wait for that
    // phase, even if the version does not change this peer's class.
    if (upgrade === undefined ? isBlockedByFailure(context, version) : skipsProbation(context, version)) {
      progress.missedProbation = true
      setPhase(context, version, 'introduced')
    }
  }
  if (progress.phase === 'probation' && isUnloaded(context, version)) progress.missedProbation = true
  if (mayLeave('probation')) {
    // Discard any pending probe. From now on, the probe calls the running version, to get a baseline for evaluating the new version.
    progress.probe = { effect: undefined, nextMonoMs: 0, before: undefined }
    setPhase(context, version, 'introduced')
  }
}

/** Returns why a version does not leave its phase, from `known` to `probation`. */
export function findIntroductionWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  return progress.phase === 'introducing'
    ? findHostLoadWait(state, progress, now)
    : findUnmetPrecondition(state, progress, now, listPreconditions(progress))
}

function listPreconditions({ phase, isRehearsed }: VersionProgress): readonly Precondition[] {
  if (phase === 'rehearsing') return isRehearsed ? beforeLoading : beforeTestLoad
  return phase === 'known' ? beforeFetch : phase === 'fetching' ? afterFetch : afterProbation
}

const beforeFetch = [requireResources('fetch')]

const afterFetch: readonly Precondition[] = [{ find: findBundleWait, work: fetchBundles }]

const beforeTestLoad: readonly Precondition[] = [
  { find: findTestLoadWait },
  { find: findConfigWait },
  { find: findSourceVersionWait },
  afterRetryDelay(createRetryWait)
]

/** The peer loads a version into its host once the trust and health gates are open (P1), and its wave has begun (§2b). */
const beforeLoading: readonly Precondition[] = [
  { find: findTestLoadWait },
  afterRetryDelay(createRetryWait),
  { work: refreshLoadingChecks },
  { find: findLoadingWait },
  requireResources('introduce')
]

const afterProbation: readonly Precondition[] = [{ find: findProbationWait, work: wakeAtEndOfProbation }]

function upgradeOf({ log, lineage }: PeerState, { version }: VersionProgress): ClassUpgrade | undefined {
  return lineage && findClassUpgrade(log, lineage, version)
}

function findBundleWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const upgrade = upgradeOf(state, progress)
  return upgrade && findDownloadWait(state, listRequiredBundles(state, upgrade), now, 'bundle')
}

/** Fetches the scheduling functions along with the class's bundles. The version does not wait for them. */
function fetchBundles(context: StepContext, progress: VersionProgress): void {
  const upgrade = upgradeOf(context.state, progress)
  if (upgrade === undefined) return
  ensureClassBundles(context, upgrade)
  ensureScheduleBundles(context, upgrade.schedule)
}

function findTestLoadWait(state: PeerState, progress: VersionProgress): Wait | undefined {
  if (progress.effect !== undefined)
    return progress.attempt > 0
      ? createRetryWait(progress)
      : { code: 'testing', reason: 'loading its bundle in a test process' }
  // Wait if this peer refuses to run this or an earlier version. The rehearsal would fail, and the version would be wrongly blamed.
  const { version = Infinity } = findUnrunnableVersion(state) ?? {}
  if (version > progress.version) return undefined
  const own = version === progress.version ? findUnrunnableWait(state, version) : undefined
  return own ?? { code: 'earlier', reason: `this peer cannot run version ${version}` }
}

function findConfigWait(_: PeerState, { neededConfig: cause }: VersionProgress): Wait | undefined {
  const reason = cause && embedReasonInSentence(cause, clause => `it waits for its configuration: ${clause}`)
  return reason && { code: 'config', reason, cause }
}

/** A single failed attempt needs no person, because the peer retries. */
function createRetryWait({ isRehearsed, attempt, cause }: VersionProgress): Wait {
  const reason = embedReasonInSentence(cause ?? 'no cause is known', clause =>
    isRehearsed ? `an attempt failed: ${clause}` : `its rehearsal could not run: ${clause}; it is retried`
  )
  return { code: attempt > 1 ? 'rehearsal' : 'testing', reason, cause: reason }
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
  return (
    mustUpgradeDirectly(context) || isStuckRollingBack(context.state) || isSimulationDisabled(context.state, version)
  )
}

function refreshLoadingChecks(context: StepContext, progress: VersionProgress): void {
  const { state, now } = context
  recheckResourceShortage(context, progress, 'introduce')
  const upgrade = upgradeOf(state, progress)
  if (upgrade && !findCodeGateWait(state, progress.version, now) && !skipsProbation(context, progress.version))
    refreshLoadingWave(context, progress, upgrade)
  // While this peer cannot load the version anyway, reset the timeouts for the peers of earlier waves. Whatever blocks this peer probably
  // blocks those peers too, so they must not time out because of it.
  else progress.loading = undefined
}

function findLoadingWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const wait = toWaitOfOtherStep(findCodeGateWait(state, progress.version, now)) ?? findLoadingWaveWait(progress)
  return wait && { ...wait, reason: embedReasonInSentence(wait.reason, clause => `its rehearsal passed: ${clause}`) }
}

/** Returns the wait for the wave in which this peer loads a version (§2b). */
export function findLoadingWaveWait(progress: VersionProgress): Wait | undefined {
  if (progress.loading?.wait === undefined || isCheckWaivedByOperator(progress, 'turn')) return undefined
  const { kind, reason, waitsFor: peers } = progress.loading.wait
  return createGateWait('schedule', { code: kind === 'failures' ? kind : 'strategy', reason, peers, kind })
}

/** Returns what delays `reconcileHost`, which loads a version in the phase `introducing`. */
function findHostLoadWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const { host } = state
  const wait = toWaitOfOtherStep(findCodeGateWait(state, progress.version, now)) ?? findBundleWait(state, progress, now)
  if (wait !== undefined) return wait
  if (host.lastError !== undefined && (now.monoMs < host.retryMonoMs || progress.attempt > 0)) {
    const delay = createHostDownWait(state, error => `its host process restarts after a delay: ${error}`)
    return progress.attempt > 1 ? { ...delay, code: 'attempt' } : delay
  }
  if (host.status === 'down') return createHostDownWait(state)
  if (!isTwinBeingBuilt(state, progress.version)) return undefined
  const slow = progress.isBuildSlow ? '; this takes so long that other peers no longer wait for it' : ''
  return { code: 'building', reason: `its state is being built while the old version runs${slow}` }
}

/**
 * Waits while the peer is still cancelling a switch to a superseded version. The switch may succeed despite the cancellation. So until the
 * switch ends, the peer does not know from which version its next upgrade will start (§4).
 */
function findSourceVersionWait(state: PeerState, { version }: VersionProgress): Wait | undefined {
  const { versions, running } = state
  const between = [...versions.values()].filter(each => each.version > running && each.version < version)
  return between.some(each => isSwitchingPhase(each.phase) && isOffUpgradePath(state, each.version))
    ? { code: 'earlier', reason: 'waiting for the switch to a superseded version to end' }
    : undefined
}

function startRehearsal(context: StepContext, progress: VersionProgress): void {
  const { state } = context
  const { version } = progress
  const before = rollbackTargetOf(state, version)
  const old = buildHostPlan(state, { object: before, high: version, low: before, rollBack: false }, 0)
  const hasOldCode = !needsGoneBundle(state, old)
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
      ...(isRepairThatKeepsState(state, version) || !hasOldCode ? [] : [old]),
      buildHostPlan(state, { object: version, high: version, low: before, rollBack: false }, 0),
      ...(hasOldCode ? planRollbackTest(state, version, before, old) : [])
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
    progress.retryMonoMs = context.now.monoMs + computeBackoffMs(context.state.config.timing, progress.attempt)
  } else {
    failIntroduction(context, progress.version, outcome.cause)
  }
}

/** Whether a version cannot serve calls yet, because the state of a twin is still being built. */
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
 * Decides whether this peer's wave has begun, and caches the decision in `progress.loading` (§2b). Peers load a version in the same
 * waves in which they upgrade, but each wave waits only for the probations of the earlier waves. So a bad module is noticed before it runs
 * in every host.
 */
function refreshLoadingWave(context: StepContext, progress: VersionProgress, upgrade: ClassUpgrade): void {
  const { state, now } = context
  if (!isIntroducedInWaves(upgrade) || isCheckWaivedByOperator(progress, 'turn')) return
  const loading = (progress.loading ??= {
    sinceMs: now.wallMs,
    waited: createPeerWaitTimes(),
    decidedMonoMs: -Infinity,
    wait: undefined
  })
  const recheckMs = Math.max(1000, downloadGraceMs(context) / 3)
  const isOutdated = progress.evaluating !== state.rosterRevision
  const dueMonoMs = loading.decidedMonoMs + (isOutdated ? scheduleThrottleMs(state) : recheckMs)
  if (loading.wait !== undefined && now.monoMs < dueMonoMs) return wakeAtMonotonicTime(context, dueMonoMs)
  progress.evaluating = state.rosterRevision
  loading.decidedMonoMs = now.monoMs
  loading.wait = decideLoadingWave(context, progress, upgrade, loading)
  recordAwaitedPeers(state, loading.waited, loading.wait?.kind === 'peers' ? loading.wait.waitsFor : [], now.monoMs)
  wakeAtMonotonicTime(context, now.monoMs + recheckMs)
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
