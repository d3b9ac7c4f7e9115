import {
  canSkipUpgradeWhileCatchingUp,
  chainIdPrefixOf,
  classifyCollectionChange,
  type ClassUpgrade,
  comparePhases,
  findClassUpgrade,
  formatDuration,
  isExtension,
  isFailurePhase,
  isStoppedPhase,
  isSwitchingPhase,
  previousVersionOnUpgradePath,
  serviceTraitsOf
} from '@instar/formats'
import { isBriefWait, toWaitOfOtherStep, type Wait } from '../../state/wait.js'
import { findCodeGateWait } from '../../gates/all-gates.js'
import {
  findConnectivityWait,
  findOperatorPolicyWait,
  findStrategyWait,
  mayBypassStrategy
} from '../../gates/schedule-gate.js'
import { countAdmittedPeersInOwnClass, isPeerInSameRollOut, listMatchingPeers } from '../../gates/peer-queries.js'
import { findUnavailableBundle, listRequiredBundles } from '../../hosting/programs.js'
import { classifyDownloadWait, ensureClassBundles, selectMissingBundles } from '../introduce/bundles.js'
import { buildHostPlan, hostGoalForVersion, needsGoneBundle, needsRoundTripTest } from '../../hosting/goal.js'
import type { Now } from '../../now.js'
import { findMachineWait, runPreflightCheck } from '../introduce/preflight.js'
import { announcementWaitMs, awaitAnnouncements, lacksFreshAnnouncements, runsStandalone } from '../join.js'
import type { MultiVersionUpgrade, PeerState, VersionProgress } from '../../state/state.js'
import {
  allocateEffectId,
  initialRetryState,
  progressOf,
  setPhase,
  type StepContext,
  wakeAtMonotonicTime
} from '../../state/step-context.js'
import { findHostDownWait, findHostSwitchWait, maybeEvaluateSchedule, slotForUpgrade } from './upgrade.js'
import { findUnmetPrecondition, type Precondition, pursuePreconditions } from '../preconditions.js'
import { announcesVersionSkip } from '../../roster/entry.js'

// A peer that has fallen behind catches up in a multi-version upgrade (§14), which is stored in the field `walk`. It has one rehearsal, and
// only its last version gets a trial. This is safe because other peers have already committed all of these versions.
//
// The peer does not fetch the code of the patches that it skips. If one of the versions is blocked, the multi-version upgrade ends at the
// version before it. If the upgrade fails, the peer upgrades one version at a time.

/** The highest number of versions in one upgrade. It is limited because the host plan lists the code of every step. */
const upgradeStepsMax = 64

/**
 * Upgrades through several versions in one host switch if possible. If it returns true, the peer must not load those versions one by one.
 */
export function advanceMultiVersionUpgrade(context: StepContext): boolean {
  const { state } = context
  commitIntermediateVersions(context)
  if (state.oneByOne !== undefined && state.running >= state.oneByOne.last) state.oneByOne = undefined
  if (isUpgradeInProgress(state)) return state.walk?.isBegun === true && state.running === state.walk.from
  const to = state.lineage === undefined || state.lostCode !== undefined ? undefined : chooseTargetVersion(context)
  if (to === undefined) {
    cancelPlannedUpgrade(context)
    return false
  }
  if (!runsStandalone(state) && awaitAnnouncements(context)) return true
  const walk =
    state.walk?.to === to && state.walk.from === state.running ? state.walk : beginMultiVersionUpgrade(context, to)
  for (const { progress } of listVersionSteps(state, to)) progress.loading = undefined
  if (pursuePreconditions(context, progressOf(state, to), listPreconditions(state, walk)) !== undefined) return true
  walk.isBegun = true
  context.entries.push({ type: 'walk', from: walk.from, version: to, chainId: chainIdPrefixOf(state.log, to) ?? '' })
  setPhase(context, to, 'preparing')
  return true
}

/** Returns the wait of a version while the peer prepares a multi-version upgrade. Its last version reports what is still missing. */
export function findMultiVersionWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const { walk, isWalking } = state
  const { version } = progress
  if (!isWalking) return undefined
  if (!walk?.isBegun && !runsStandalone(state) && lacksFreshAnnouncements(state, now)) {
    const reason = `it asks the other peers for their versions, for at most ${formatDuration(announcementWaitMs)}`
    return { code: 'announcements', reason }
  }
  if (walk === undefined) return undefined
  if (version < walk.to) return createPartOfSwitchWait(walk.to)
  if (version > walk.to) return { code: 'earlier', reason: `it waits for version ${walk.to}` }
  return toWaitOfOtherStep(findUnmetPrecondition(state, progress, now, listPreconditions(state, walk)))
}

/** Returns the wait of a version that is committed together with the later version `to`. */
export function createPartOfSwitchWait(to: number): Wait {
  return { code: 'multiVersion', reason: `it is part of one switch to version ${to}` }
}

/** Returns the conditions for the switch of a multi-version upgrade, in the order in which the peer works on them. */
function listPreconditions(state: PeerState, walk: MultiVersionUpgrade): readonly Precondition[] {
  const steps = listVersionSteps(state, walk.to)
  const run = steps.filter(each => each === steps.at(-1) || !canSkipUpgradeWhileCatchingUp(each.upgrade))
  return [
    {
      find(_, __, now) {
        const missing = run
          .map(({ upgrade }) => selectMissingBundles(state, listRequiredBundles(state, upgrade)))
          .filter(bundles => bundles.length > 0)
        const reason = `${missing.length} of the ${run.length} bundles needed for it are being fetched`
        return missing.length === 0 ? undefined : { code: classifyDownloadWait(state, missing.flat(), now), reason }
      },
      work: context => run.forEach(({ upgrade }) => ensureClassBundles(context, upgrade))
    },
    {
      find(_, __, now) {
        const waits = run.flatMap(({ progress }) => findMachineWait(state, progress, 'upgrade', now) ?? [])
        return waits.find(each => !isBriefWait(each)) ?? waits[0]
      },
      work: context => run.forEach(({ progress }) => runPreflightCheck(context, progress, 'upgrade'))
    },
    {
      find: () =>
        walk.isRehearsed
          ? undefined
          : { code: 'testing', reason: `the ${steps.length} upgrades leading to it are tried in a test process` },
      work: (context, _, wait) => wait && maybeStartRehearsal(context, walk)
    },
    ...steps.map(({ progress, upgrade }): Precondition => ({
      find: (_, __, now) => findCatchUpWait(state, progress, upgrade, now)
    })),
    slotForUpgrade,
    { find: findHostSwitchWait },
    { find: findHostDownWait }
  ]
}

/** Whether a switch or a trial is in progress. If so, no other upgrade begins (§4). */
function isUpgradeInProgress({ versions, running }: PeerState): boolean {
  return versions.get(running)?.phase === 'trial' || [...versions.values()].some(each => isSwitchingPhase(each.phase))
}

interface VersionStep {
  readonly progress: VersionProgress
  readonly upgrade: ClassUpgrade
}

/** Returns the versions above the running one, up to `to`, that change the class of this peer. Superseded versions are skipped (R4). */
function listVersionSteps(state: PeerState, to: number): VersionStep[] {
  const steps: VersionStep[] = []
  for (let version = state.running + 1; version <= to; version++) {
    const progress = state.versions.get(version)
    const upgrade = state.lineage === undefined ? undefined : findClassUpgrade(state.log, state.lineage, version)
    if (progress === undefined || progress.phase === 'superseded' || upgrade === undefined) continue
    steps.push({ progress, upgrade })
  }
  return steps
}

/** Returns the highest version that this peer can reach in one switch, or undefined if the switch would cover only one version. */
function chooseTargetVersion(context: StepContext): number | undefined {
  const { state } = context
  if (state.log.length - state.running < 2) return undefined
  let end = state.running
  for (let version = state.running + 1; version <= state.log.length; version++) {
    const progress = state.versions.get(version)
    if (progress?.phase === 'superseded') continue
    if (progress === undefined || !canIncludeVersion(context, progress)) break
    end = version
  }
  // Do not add versions to an upgrade that is already rehearsed. Later versions can follow in a separate upgrade.
  const { walk } = state
  const isTried = walk !== undefined && (walk.isRehearsed || walk.effect !== undefined)
  if (isTried && walk.from === state.running && walk.to <= end) return walk.to
  const steps = listVersionSteps(state, end).slice(0, upgradeStepsMax)
  while (steps.length > 1 && !canEndAtLastStep(state, steps)) steps.pop()
  return steps.length > 1 ? steps.at(-1)?.progress.version : undefined
}

function canEndAtLastStep(state: PeerState, steps: readonly VersionStep[]): boolean {
  const upgrades = steps.map(each => each.upgrade)
  return (
    keepsRollbackGuarantee(upgrades) &&
    upgrades.slice(-1).every(last => findUnavailableBundle(state, last) === undefined)
  )
}

/**
 * Whether these upgrades can be combined and still keep the rollback guarantee (`back`) of the last upgrade (R22). A rollback undoes every
 * step, so the step with the weakest guarantee determines how much data is lost.
 */
function keepsRollbackGuarantee(upgrades: readonly ClassUpgrade[]): boolean {
  const backs = upgrades.map(each => each.back)
  switch (backs.at(-1)) {
    case 'none':
      return true
    case 'copy':
      return !backs.includes('none')
    case 'exact':
      // The rollback of a twin upgrade switches to the old version's separate state. The rollback of an extension keeps the object's
      // current state. A single rollback cannot do both, so these two kinds of upgrade cannot be combined.
      if (upgrades.some(isExtension) && upgrades.some(each => each.past === 'twin')) return false
      // Exclude upgrades whose lossless rollback must first be tested on the real state. A combined upgrade does not run that test.
      return upgrades.every(each => each.back === 'exact' && !needsRoundTripTest(each))
    default:
      return false
  }
}

/**
 * Returns whether a multi-version upgrade can include this version, and starts any checks that are needed to decide that. The peer upgrades
 * separately to a version that cannot be included.
 */
function canIncludeVersion(context: StepContext, progress: VersionProgress): boolean {
  const { state, now } = context
  const { version, phase } = progress
  const { oneByOne } = state
  if (oneByOne !== undefined && version >= oneByOne.first && version <= oneByOne.last) return false
  if (isFailurePhase(phase) || isStoppedPhase(phase)) return false
  // If the machine lacked resources for this version before, repeat the full check for an upgrade. Otherwise the check for a download is enough here.
  const machine = runPreflightCheck(context, progress, progress.lack === undefined ? 'fetch' : 'upgrade')
  if (machine !== undefined && !isBriefWait(machine)) return false
  const upgrade = state.lineage === undefined ? undefined : findClassUpgrade(state.log, state.lineage, version)
  if (serviceTraitsOf(upgrade).takesSnapshot || state.hasExec === true) return false
  // A version with a `settled` check must finish its work in progress before the next version starts. So such a version cannot be part of a
  // multi-version upgrade.
  if ([upgrade, state.host.plan?.object].some(each => serviceTraitsOf(each).hasSettledCheck)) return false
  // The schedule option `beforeLast` makes the last member of a group wait before it installs this version. So the version needs a separate upgrade.
  if (upgrade?.schedule.beforeLast !== undefined) return false
  if (needsPassOverEntries(state, version)) return false
  const gate = findCodeGateWait(state, version, now) ?? findOperatorPolicyWait(state, progress, upgrade?.schedule, now)
  if (gate !== undefined || !isCommittedByMajority(state, version, now)) return false
  if (upgrade === undefined) return true
  if (!canSkipUpgradeWhileCatchingUp(upgrade) && findUnavailableBundle(state, upgrade) !== undefined) return false
  maybeEvaluateSchedule(context, progress)
  // Include a version that waits only for a `rolling` schedule, because that wait ends by itself. Exclude a version that waits for an
  // approval or a date.
  const isRolling = upgrade.schedule.strategy.type === 'rolling'
  return (
    isRolling || progress.schedule?.decision !== 'wait' || findCatchUpWait(state, progress, upgrade, now) === undefined
  )
}

/**
 * Whether a version derives the conversion of the stored entries, or gives them other collections. The peer reads them all before that
 * switch, while calls continue. In a multi-version upgrade, calls would wait for it.
 */
function needsPassOverEntries({ log, lineage, running }: PeerState, version: number): boolean {
  const upgrade = lineage && findClassUpgrade(log, lineage, version)
  if (lineage === undefined || upgrade === undefined) return false
  if (upgrade.transform === 'entries' && upgrade.uses?.includes('derivation') === true) return true
  const from = Math.max(running, previousVersionOnUpgradePath(log, lineage, version))
  return classifyCollectionChange(log, lineage, from, version) !== undefined
}

/**
 * Whether more than half of the admitted peers of this class have committed the version. If so, this peer may skip its own trial of the
 * version.
 */
export function isCommittedByMajority(state: PeerState, version: number, now: Now): boolean {
  const committed = listMatchingPeers(
    state,
    now,
    'committed',
    version,
    peer =>
      peer.isOwnClass &&
      isPeerInSameRollOut(state, peer, version) &&
      peer.committed >= version &&
      !announcesVersionSkip(peer.announcement, version)
  )
  return committed.length > countAdmittedPeersInOwnClass(state, version, now) / 2
}

/** Like `findScheduleWait`, but does not check that all other peers serve the version. The first peer to upgrade already checked that (§1). */
export function findCatchUpWait(
  state: PeerState,
  progress: VersionProgress,
  { schedule }: ClassUpgrade,
  now: Now
): Wait | undefined {
  const strategy = mayBypassStrategy(state, progress, schedule, now)
    ? undefined
    : findStrategyWait(state, progress, now)
  return strategy ?? findConnectivityWait(state, progress, now)
}

function beginMultiVersionUpgrade(context: StepContext, to: number): MultiVersionUpgrade {
  const { state } = context
  cancelPlannedUpgrade(context)
  const walk: MultiVersionUpgrade = {
    from: state.running,
    to,
    isBegun: false,
    isRehearsed: false,
    ...initialRetryState
  }
  state.walk = walk
  for (const { version, phase, effect } of [...state.versions.values()]) {
    if (version <= state.running || version > to || comparePhases(phase, 'probation') >= 0) continue
    const highest = Math.max(state.host.goal?.high ?? 0, state.host.switching?.goal.high ?? 0)
    if (phase === 'introducing' && version <= highest) continue
    // The multi-version upgrade now covers this version, so cancel the version's own rehearsal.
    if (phase === 'rehearsing' && effect !== undefined) {
      context.effects.push({ effect: 'cancelRehearsal', id: effect })
      progressOf(state, version).effect = undefined
    }
    setPhase(context, version, 'known')
  }
  return walk
}

/** Cancels a multi-version upgrade whose host switch has not begun yet. */
function cancelPlannedUpgrade(context: StepContext): void {
  const { state } = context
  const { walk } = state
  if (walk === undefined) return
  if (walk.effect !== undefined) context.effects.push({ effect: 'cancelRehearsal', id: walk.effect })
  state.walk = undefined
}

function maybeStartRehearsal(context: StepContext, walk: MultiVersionUpgrade): void {
  const { state, now } = context
  if (now.monoMs < walk.retryMonoMs) return wakeAtMonotonicTime(context, walk.retryMonoMs)
  if (walk.effect !== undefined) return
  const old = buildHostPlan(state, { object: walk.from, high: walk.from, low: walk.from, rollBack: false }, 0)
  walk.effect = allocateEffectId(context)
  context.effects.push({
    effect: 'rehearse',
    id: walk.effect,
    version: walk.to,
    // Both plans run on the same state, which is initially empty. The first plan runs the old version. The second plan runs all upgrade
    // steps.
    plans: [...(needsGoneBundle(state, old) ? [] : [old]), buildHostPlan(state, hostGoalForVersion(state, walk.to), 0)]
  })
}

/** After a multi-version upgrade is committed, marks the versions in between as committed too. */
function commitIntermediateVersions(context: StepContext): void {
  const { state } = context
  const phase = state.versions.get(state.running)?.phase
  if (phase === 'trial' || phase === 'rollingBack') return
  for (const passed of [...state.versions.values()]) {
    if (passed.version < state.running && comparePhases(passed.phase, 'trial') < 0)
      setPhase(context, passed.version, 'committed')
  }
}
