import {
  buildFutureSimulationChain,
  buildPastSimulationChain,
  canSkipUpgradeWhileCatchingUp,
  chainIdPrefixOf,
  classAtVersion,
  classifyCollectionChange,
  type ClassLineage,
  type ClassUpgrade,
  findCalledContractId,
  findClassUpgrade,
  findContractIdAtVersion,
  hasOwnMigration,
  type HostPlan,
  invariant,
  isExtension,
  isSameJson,
  isSwitchingOrOnTrial,
  isSwitchingPhase,
  listBaselineMigrationSteps,
  listIncludedMigrations,
  listPlanModules,
  listPlanPrograms,
  listProgramBundles,
  listUpgradePathToVersion,
  lowestServableVersion,
  migrationStepsAtVersion,
  type ObjectPlan,
  omitUndefined,
  type Phase,
  previousVersionOnUpgradePath,
  type ResolvedClass,
  resolvePastSimulationCode,
  type ReverseTransformStep,
  type Rollback,
  serviceTraitsOf,
  type SimulationPlan,
  upgradeSharesState,
  type UpgradeStep,
  versionEntryOf
} from '@instar/formats'
import { rollbackTargetOf } from '../state/history.js'
import { findSnapshotRevert } from '../state/stop.js'
import { findExtensionBaseCode, planLosslessRollback } from './extensions.js'
import { isSimulationUnloaded } from './probation.js'
import type { DesiredHostVersions } from '../state/host-state.js'
import {
  isBundleGone,
  listRequiredBundles,
  planPendingMigrationSteps,
  resolveUpgradeCode,
  resolveUpgradeStepCode
} from './programs.js'
import { mayBeMigratingData, type PeerState, type VersionProgress } from '../state/state.js'
import { skipsEarlierVersion } from '../state/skips.js'
import { isVersionSkippedByThisPeer, listVersionsSupersededBy } from '../state/upgrade-path.js'

/**
 * Decides which versions the host process must serve, based on the phases of all versions. This is the only place that makes this decision.
 * New versions are added one at a time, so that a host failure shows which version is at fault.
 */
export function computeHostGoal(state: PeerState): DesiredHostVersions | undefined {
  const lineage = state.lineage
  if (lineage === undefined) return undefined
  const object = desiredObjectVersion(state)
  let high = Math.max(object, state.running)
  for (const version of versionsAbove(state, high)) {
    const { phase, missedProbation } = state.versions.get(version) ?? {}
    if (phase === 'superseded') continue
    if (phase === undefined || !isPhaseInHostPlan(phase)) break
    // Stop at a version that has missed its probation. The host must not load that version's code as part of a switch to an earlier
    // version. The peer must first introduce the version again.
    if (missedProbation && !isSwitchingPhase(phase)) break
    if (isLeftOutAt(state, version)) break
    if (phase === 'introducing' && state.foreign.has(version)) break
    if (!isServableBeforeUpgrade(state, lineage, version, object)) break
    high = version
    if (phase === 'introducing' && (state.host.goal === undefined || state.host.goal.high < version)) break
  }
  const { low } = hostGoalForVersion(state, object)
  const rollBack = object < state.running
  return {
    object,
    high,
    low: rollBack ? Math.max(low, lowestServableVersionAfterRollback(state, lineage)) : low,
    rollBack
  }
}

/**
 * Returns the lowest version that the peer can serve after a rollback from the running version. A simulation object that was not loaded
 * during the trial has missed the trial's commands, so its state is stale. It is usable again in only two cases: the rollback restores a
 * copy of the old state, or its model is `direct`, which handles only calls to its own version.
 */
export function lowestServableVersionAfterRollback(state: PeerState, lineage: ClassLineage): number {
  const { log, running } = state
  const upgrade = findClassUpgrade(log, lineage, running)
  if (upgrade === undefined || effectiveRollbackMode(state, running, upgrade) === 'copy') return lineage.since
  const lowestIntact = Math.min(rollbackTargetOf(state, running), lowestServableVersion(log, lineage, running))
  const { revision } = classAtVersion(log, lineage, lowestIntact)
  return findClassUpgrade(log, lineage, revision)?.past === 'direct' ? lineage.since : revision
}

/** Returns the range of versions that a host serves while its object runs version `object`. The range includes as many older versions as possible. */
export function hostGoalForVersion(state: PeerState, object: number): DesiredHostVersions {
  const low =
    state.lineage === undefined
      ? object
      : Math.max(state.lowest, lowestServableVersion(state.log, state.lineage, object))
  return { object, high: object, low, rollBack: false }
}

function desiredObjectVersion(state: PeerState): number {
  const switching = [...state.versions.values()].filter(({ phase }) => isSwitchingPhase(phase))
  // An upgrade to a later version takes priority over a rollback, so a fix can still be installed when the rollback fails (§4).
  const next = switching.find(({ version }) => version > state.running)
  if (next !== undefined) return next.version
  const left = switching.find(({ phase }) => phase === 'rollingBack')
  // If a failed rollback left the host process down, first restart it with the current version, and only then retry the rollback (P2).
  if (left === undefined || (left.attempt > 0 && state.host.status === 'down')) return state.running
  if (hasAbandonedRollback(state) || startsBeforeRevert(state, left)) return state.running
  return rollbackTargetOf(state, left.version)
}

/**
 * Whether a peer that was stopped during a revert first starts the reverted version. That host converts the collections back while it
 * serves calls (§8). The same holds for a host that cannot write. The peer tries this only once, because the version may not start at
 * all. A start on a full disk does not count.
 */
function startsBeforeRevert({ host, log, lineage }: PeerState, { version, cause }: VersionProgress): boolean {
  const upgrade = lineage && findClassUpgrade(log, lineage, version)
  const convertsCollections = upgrade?.back === 'transform' && upgrade.collections !== undefined
  const mayStart = host.failures === 0 || host.lastError?.code === 'diskFull'
  return convertsCollections && cause?.code === 'replaced' && (host.status === 'down' ? mayStart : host.isSpent)
}

const programRollbacksMax = 3

/**
 * Whether the peer has given up rolling a program back. The attempts are limited, because each one restarts the program, and the old
 * release may never accept the current data files.
 */
export function hasAbandonedRollback({ versions, running, log, lineage }: Readonly<PeerState>): boolean {
  const { phase, attempt = 0 } = versions.get(running) ?? {}
  if (phase !== 'rollingBack' || attempt < programRollbacksMax || lineage === undefined) return false
  return serviceTraitsOf(classAtVersion(log, lineage, running).upgrade).restartsService
}

function isLeftOutAt({ versions }: PeerState, version: number): boolean {
  const progress = versions.get(version)
  return progress !== undefined && isSimulationUnloaded(progress)
}

function isPhaseInHostPlan(phase: Phase): boolean {
  return (
    phase === 'introducing' ||
    phase === 'probation' ||
    phase === 'introduced' ||
    phase === 'waiting' ||
    isSwitchingPhase(phase)
  )
}

function* versionsAbove(state: PeerState, version: number): Generator<number> {
  for (let v = version + 1; v <= state.log.length; v++) yield v
}

/** Returns the next version to upgrade to. Superseded versions are skipped (R4). */
export function nextUpgradeVersion(state: PeerState): number | undefined {
  for (const version of versionsAbove(state, state.running)) {
    if (state.versions.get(version)?.phase !== 'superseded') return version
  }
  return undefined
}

/** Whether the peer can serve this version while its object still runs an older one (§7). */
export function isServableBeforeUpgrade(
  state: PeerState,
  lineage: ClassLineage,
  version: number,
  object: number = state.running
): boolean {
  return futureChainUpTo(state, lineage, object, version).endsAt === undefined
}

/** Returns the host plan that serves the given versions. The `plan` parameter is only a sequence number. */
export function buildHostPlan(state: PeerState, goal: DesiredHostVersions, plan: number): HostPlan {
  const lineage = state.lineage
  invariant(lineage !== undefined, 'a peer that has not joined has no plan')
  const object = classAtVersion(state.log, lineage, goal.object)
  const rollback = findAvailableRollback(state, lineage, object)
  // While a newly upgraded service may still be migrating its data, postpone configuration changes and the restarts that they cause.
  // Rollbacks and repairs are not postponed (R25).
  const keepsValues = goal.object === state.running && mayBeMigratingData(state)
  const configChanges = keepsValues ? state.host.plan?.configChanges : state.host.configChanges
  return {
    format: 1,
    plan,
    className: object.className,
    object: buildObjectPlan(state, lineage, object),
    past: buildPastPlans(state, lineage, goal),
    future: buildFuturePlans(state, lineage, goal),
    steps: buildUpgradeSteps(state, lineage, goal.object),
    ...(goal.rollBack ? planRollbackFields(state, lineage, object) : { rollBack: undefined }),
    ...(skipsEarlierVersion(state, Math.max(goal.object, state.running)) && { skips: true }),
    ...omitUndefined({ rollback, configChanges, conversions: state.host.conversions }),
    durability: object.upgrade.durability,
    limits: {
      loadMs: state.config.timing.loadMs,
      drainMs: state.config.timing.drainMs,
      transformMs: state.config.timing.transformMs,
      heapMiB: state.config.timing.heapMiB,
      limitFactor: state.config.timing.limitFactor
    }
  }
}

/**
 * Returns the host plan that applies right after an upgrade to this version. It includes the rollback, so a rehearsal can test both
 * directions.
 */
export function buildUpgradePlan(state: PeerState, version: number): HostPlan {
  const { lineage } = state
  invariant(lineage !== undefined, 'a peer that has not joined has no plan')
  const plan = buildHostPlan(state, hostGoalForVersion(state, version), 0)
  const rollback = buildRollback(state, lineage, classAtVersion(state.log, lineage, version))
  return rollback === undefined ? plan : { ...plan, rollback }
}

function buildObjectPlan(
  state: PeerState,
  lineage: ClassLineage,
  { codeVersion, revision, upgrade }: ResolvedClass
): ObjectPlan {
  const chainId = chainIdPrefixOf(state.log, codeVersion) ?? ''
  const contracts = resolveContracts(state, lineage, revision, { version: codeVersion, calls: upgrade.calls })
  const record =
    versionEntryOf(state.log, codeVersion).descriptor.steps &&
    listBaselineMigrationSteps(migrationStepsAtVersion(state.log, lineage, codeVersion))
  return {
    version: codeVersion,
    chainId,
    revision,
    ...contracts,
    ...resolveUpgradeCode(state.config, upgrade),
    ...omitUndefined({ record })
  }
}

/** Returns the contract that the code of `version` serves, and the contracts that it calls. */
function resolveContracts(
  { log }: PeerState,
  lineage: ClassLineage,
  revision: number,
  { version, calls }: { readonly version: number } & Pick<ClassUpgrade, 'calls'>
): Pick<ObjectPlan, 'contractId' | 'isExtension' | 'calls'> {
  const { className } = classAtVersion(log, lineage, revision)
  // A repair has one class upgrade for each version from which it can be installed. Check all of them, so that the repair's code behaves
  // the same at every peer, whichever version the peer came from.
  const upgrades = versionEntryOf(log, revision).descriptor.classes.filter(each => each.newClass === className)
  return omitUndefined({
    contractId: findContractIdAtVersion(log, lineage, revision),
    isExtension: upgrades.some(isExtension) || undefined,
    calls: calls?.map(called => {
      const contractId = findCalledContractId(log, called)
      const own = listUpgradePathToVersion(log, lineage, version).findLast(
        each => findContractIdAtVersion(log, lineage, each) === contractId
      )
      return omitUndefined({ contractId, revision: own && classAtVersion(log, lineage, own).revision })
    })
  })
}

function planRollbackFields(
  state: PeerState,
  lineage: ClassLineage,
  to: ResolvedClass
): Pick<HostPlan, 'rollBack' | 'reverse' | 'undoneExtensions'> {
  const from = classAtVersion(state.log, lineage, state.running)
  const back = effectiveRollbackMode(state, from.codeVersion, from.upgrade)
  if (back === 'none') return { rollBack: undefined }
  if (back === 'exact') return planLosslessRollback(state, from.codeVersion, to.codeVersion)
  return back === 'transform' ? { rollBack: back, reverse: [buildReverseStep(state, from, to)] } : { rollBack: back }
}

/** Returns the host plan for a rollback that runs the version's reverse transform. */
export function buildReverseTransformPlan(state: PeerState, version: number, before: number): HostPlan {
  const { lineage, log } = state
  invariant(lineage !== undefined, 'a peer that has not joined has no plan')
  const low = Math.min(before, hostGoalForVersion(state, before).low)
  const old = buildHostPlan(state, { object: before, high: before, low, rollBack: false }, 0)
  const reverse = [buildReverseStep(state, classAtVersion(log, lineage, version), classAtVersion(log, lineage, before))]
  return { ...old, future: [], steps: [], rollBack: 'transform', reverse }
}

/** Returns the step that converts the state of version `from` back to version `to`. */
function buildReverseStep(state: Readonly<PeerState>, from: ResolvedClass, to: ResolvedClass): ReverseTransformStep {
  const { log, lineage } = state
  return {
    from: from.codeVersion,
    to: to.codeVersion,
    chainId: chainIdPrefixOf(log, to.codeVersion) ?? '',
    contractId: lineage && findContractIdAtVersion(log, lineage, from.revision),
    fromRevision: from.revision,
    toRevision: to.revision,
    ...resolveUpgradeStepCode(state, from.upgrade, to.upgrade)
  }
}

/** Returns how the object can roll back. There is a result only while the object's version is on trial, or while the host is switching versions. */
function findAvailableRollback(state: PeerState, lineage: ClassLineage, object: ResolvedClass): Rollback | undefined {
  const phase = state.versions.get(object.codeVersion)?.phase
  if (phase === undefined || !isSwitchingOrOnTrial(phase)) return undefined
  return buildRollback(state, lineage, object)
}

function buildRollback(
  state: PeerState,
  lineage: ClassLineage,
  { codeVersion, upgrade }: ResolvedClass
): Rollback | undefined {
  if (upgrade.back === 'none') return undefined
  if (upgrade.back === 'transform') return { by: 'transform' }
  const before = classAtVersion(state.log, lineage, rollbackTargetOf(state, codeVersion))
  if (effectiveRollbackMode(state, codeVersion, upgrade) === 'copy') return { by: 'copy', to: before.codeVersion }
  const isRepaired = isRepairThatKeepsState(state, codeVersion) || undefined
  const isExtended = planLosslessRollback(state, codeVersion, before.codeVersion).undoneExtensions && true
  const isLost = listRequiredBundles(state, before.upgrade).some(each => isBundleGone(state, each)) || undefined
  const object = buildObjectPlan(state, lineage, before)
  return { by: 'exact', object, ...omitUndefined({ isRepaired, isExtended, isLost }) }
}

/**
 * Whether the version supersedes the code that it replaces at this peer, and keeps the same state. So the version must be a patch or an
 * extension.
 */
export function isRepairThatKeepsState(state: PeerState, version: number): boolean {
  const { log, lineage } = state
  const upgrade = lineage && findClassUpgrade(log, lineage, version)
  if (lineage === undefined || upgrade === undefined || !upgradeSharesState(upgrade)) return false
  const { codeVersion } = classAtVersion(log, lineage, rollbackTargetOf(state, version))
  return listVersionsSupersededBy(state, version).includes(codeVersion)
}

function buildPastPlans(state: PeerState, lineage: ClassLineage, goal: DesiredHostVersions): SimulationPlan[] {
  return buildPastSimulationChain(state.log, lineage, goal.object, goal.low).found.map(({ version, upgrade }) => {
    const { revision } = classAtVersion(state.log, lineage, previousVersionOnUpgradePath(state.log, lineage, version))
    const code = resolvePastSimulationCode(state.log, lineage, goal.object, { version, upgrade })
    const isDerived = isExtension(upgrade) && code.version === version
    const { bundle, entry } = isDerived ? findExtensionBaseCode(state, lineage, version) : code
    return {
      revision,
      model: upgrade.past,
      bundle,
      entry,
      ...(isDerived && { isDerived }),
      ...resolveContracts(state, lineage, revision, code),
      ...omitUndefined({
        index: code.index,
        className: serviceTraitsOf(upgrade).hasOwnRelease ? upgrade.oldClass : undefined
      })
    }
  })
}

function buildFuturePlans(state: PeerState, lineage: ClassLineage, goal: DesiredHostVersions): SimulationPlan[] {
  return futureChainUpTo(state, lineage, goal.object, goal.high).found.map(({ version, upgrade }) => ({
    revision: version,
    model: upgrade.future,
    bundle: upgrade.bundle,
    entry: upgrade.entry,
    ...(isExtension(upgrade) && { isDerived: true }),
    ...resolveContracts(state, lineage, version, { version, calls: upgrade.simulationCalls })
  }))
}

/** Returns the future simulation objects for the versions up to `high`. */
function futureChainUpTo({ log, versions, lowest }: PeerState, lineage: ClassLineage, object: number, high: number) {
  const above = Array.from({ length: high - object }, (_, i) => object + 1 + i)
  const served = above.filter(version => versions.get(version)?.phase !== 'superseded')
  return buildFutureSimulationChain(log, lineage, served, buildPastSimulationChain(log, lineage, object, lowest))
}

/** Returns the upgrade steps from this peer's initial version to the given version. The host skips steps that are already applied. */
function buildUpgradeSteps(state: PeerState, lineage: ClassLineage, object: number): UpgradeStep[] {
  const steps: UpgradeStep[] = []
  const last = classAtVersion(state.log, lineage, object).codeVersion
  let before = classAtVersion(state.log, lineage, state.joinedAt)
  for (const v of listUpgradePathToVersion(state.log, lineage, object)) {
    if (v <= state.joinedAt || isVersionSkippedByThisPeer(state, v)) continue
    const upgrade = findClassUpgrade(state.log, lineage, v)
    if (upgrade === undefined) continue
    const after = classAtVersion(state.log, lineage, v)
    const included = listIncludedMigrations(state.log, lineage, upgrade).map(each => ({
      version: each.version,
      ...resolveUpgradeStepCode(state, each.upgrade, before.upgrade)
    }))
    steps.push({
      from: before.codeVersion,
      to: v,
      chainId: chainIdPrefixOf(state.log, v) ?? '',
      fromRevision: before.revision,
      toRevision: after.revision,
      transform: upgrade.transform,
      ...(v < last && canSkipUpgradeWhileCatchingUp(upgrade) && { isSkipped: true }),
      ...(included.length > 0 && { included, ...(!hasOwnMigration(upgrade, v) && { isOnlyIncluded: true }) }),
      // Do not mark the step as a revert if this peer has skipped the reverted version. The revert's code is then newer than this peer's
      // data, so the step is a normal upgrade.
      ...(versionEntryOf(state.log, v).descriptor.reverts &&
        serviceTraitsOf(upgrade).hasOwnRelease &&
        !skipsEarlierVersion(state, v) && { isRevert: true }),
      ...(classifyCollectionChange(state.log, lineage, before.codeVersion, v) === 'restores' && {
        restoresCollections: true
      }),
      ...planPendingMigrationSteps(state, v, before.upgrade),
      ...resolveUpgradeStepCode(state, upgrade, before.upgrade)
    })
    before = after
  }
  // Omit the steps that lead to versions which are already committed, because those steps can never run again.
  const current = classAtVersion(state.log, lineage, state.running).codeVersion
  return steps.filter(
    step => step.to > current || (state.host.stateVersion !== undefined && step.to > state.host.stateVersion)
  )
}

/** Whether two host plans have the same content, ignoring their sequence numbers. */
export function isSameHostPlan(a: HostPlan, b: HostPlan): boolean {
  const shape = (plan: HostPlan): unknown[] => [
    plan.object,
    plan.past,
    plan.future,
    plan.rollBack,
    plan.rollback,
    plan.durability,
    plan.configChanges
  ]
  return isSameJson(shape(a), shape(b))
}

/** Whether a plan needs a bundle that no peer seems to have. */
export function needsGoneBundle(state: Readonly<PeerState>, plan: HostPlan): boolean {
  return listPlanBundles(plan).some(bundle => isBundleGone(state, bundle))
}

/** Returns the ids of the bundles that a host with this plan needs. */
export function listPlanBundles(plan: HostPlan): string[] {
  return [
    ...new Set([
      ...listPlanModules(plan).map(each => each.bundle),
      ...listPlanPrograms(plan).flatMap(listProgramBundles)
    ])
  ]
}

// Instar does not know the file format of a program. New code may convert the files when it opens them,
// and after a rollback the old code may misread them.
//
// So each peer tests a lossless rollback (`back: exact`) with a *round trip* on a copy of its state. It runs the old version, the new
// version, and then the old version again. Unless this test has passed, the peer rolls back from a copy of the old state (`back: copy`,
// §8).

/** Whether a rehearsal must show that the old version can still read its files after the new version has opened them. */
export function needsRoundTripTest(upgrade: ClassUpgrade): boolean {
  // The test only decides between a lossless rollback and a rollback to the snapshot. So it is pointless for an upgrade that takes no snapshot.
  return upgrade.back === 'exact' && serviceTraitsOf(upgrade).takesSnapshot
}

/**
 * Returns the rollback mode that this peer uses for the upgrade to `version`. This is normally the descriptor's `back`. In three cases, the
 * mode is `copy` instead:
 *
 * - `back` is `exact`, but a required rollback test has not passed.
 * - A revert to the snapshot has been approved.
 * - The peer has decided to undo the version's first start, which may have left the data partly migrated.
 */
export function effectiveRollbackMode(
  state: Readonly<PeerState>,
  version: number,
  upgrade: ClassUpgrade
): ClassUpgrade['back'] {
  if (state.versions.get(version)?.firstStart === 'undone') return 'copy'
  if (version === state.running)
    for (const repair of versionsAbove(state, version))
      if (findSnapshotRevert(state, repair)?.isApproved === true) return 'copy'
  if (!needsRoundTripTest(upgrade) || state.lineage === undefined) return upgrade.back
  // Use the snapshot if this peer has skipped the preceding version. The authors have promised a lossless rollback only to that version.
  if (skipsEarlierVersion(state, version)) return 'copy'
  const passed = state.versions.get(version)?.rehearsal.passed
  const before = classAtVersion(state.log, state.lineage, rollbackTargetOf(state, version))
  return passed?.stateVersion === before.codeVersion && passed.roundTrip?.findings.length === 0 ? 'exact' : 'copy'
}
