import { traitsOf } from '../traits.js'
import { isSameJson } from '../codec/json.js'
import { invariant } from '../errors.js'
import {
  isExtension,
  isOnSameState,
  isSkippable,
  type ClassUpgrade,
  hasOwnMigration
} from '../descriptor/descriptor.js'
import {
  codeOfPlan,
  programsOfPlan,
  type HostPlan,
  type ObjectPlan,
  type ReverseStep,
  type SimulationPlan,
  type UpgradeStep,
  type Rollback
} from '../host-plan/host-plan.js'
import { futureChain, lowestServable, pastChain, pastCodeOf } from '../host-plan/servable.js'
import { contractIdAt, contractIdOf } from '../version-log/same-contract.js'
import {
  chainIdPrefix,
  classAt,
  entryOf,
  upgradeAt,
  versionBefore,
  upgradePathTo,
  type ClassAt,
  type Lineage
} from '../version-log/version-log.js'
import { rollbackTargetOf } from '../state/history.js'
import { snapshotRevertOf } from '../state/stop.js'
import { findExtendedCode, planExactRollback } from './extensions.js'
import { isLeftOut } from './probation.js'
import { isSwitching, occupiesLimit, type Phase } from '../phase.js'
import type { Goal } from '../state/host-state.js'
import { codeOf, codeOfStep, missingStepsOf } from './programs.js'
import { leastRecord } from '../descriptor/steps.js'
import { stepsAt } from '../version-log/steps.js'
import { isInFirstStart, type PeerState } from '../state/state.js'
import { defined } from '../primitives/defined.js'
import { bundlesOfProgram } from '../descriptor/program.js'
import { includedMigrations } from '../version-log/channels.js'
import { followsSkip } from '../state/skips.js'
import { isSkippedHere, repairedBy } from '../state/upgrade-path.js'

/**
 * Decides which versions the host process must serve, based on the phases of all versions. This is the only place that makes this decision.
 * New versions are added one at a time, so that a host failure shows which version is at fault.
 */
export function desiredGoal(state: PeerState): Goal | undefined {
  const lineage = state.lineage
  if (lineage === undefined) return undefined
  const object = objectVersion(state)
  let high = Math.max(object, state.running)
  for (const version of versionsAbove(state, high)) {
    const { phase, missedProbation } = state.versions.get(version) ?? {}
    if (phase === 'superseded') continue
    if (phase === undefined || !inPlan(phase)) break
    // This version has missed its probation, so the switch to an earlier version must not load its code. The peer first restarts its introduction.
    if (missedProbation && !isSwitching(phase)) break
    if (isLeftOutAt(state, version)) break
    if (phase === 'introducing' && state.foreign.has(version)) break
    if (!isServableBefore(state, lineage, version, object)) break
    high = version
    if (phase === 'introducing' && (state.host.goal === undefined || state.host.goal.high < version)) break
  }
  const { low } = goalAt(state, object)
  const rollBack = object < state.running
  return { object, high, low: rollBack ? Math.max(low, lowestAfterRollback(state, lineage)) : low, rollBack }
}

/**
 * Returns the lowest version that the peer can serve after a rollback from the running version. A simulation object that was not served
 * during the trial has missed its commands. That does no harm if the rollback restores a copy, or if the simulation object is `direct`.
 */
export function lowestAfterRollback(state: PeerState, lineage: Lineage): number {
  const { log, running } = state
  const upgrade = upgradeAt(log, lineage, running)
  if (upgrade === undefined || effectiveBack(state, running, upgrade) === 'copy') return lineage.since
  const lowestIntact = Math.min(rollbackTargetOf(state, running), lowestServable(log, lineage, running))
  const { revision } = classAt(log, lineage, lowestIntact)
  return upgradeAt(log, lineage, revision)?.past === 'direct' ? lineage.since : revision
}

/** Returns the versions that a host serves while its object runs this version: this one, and as many older ones as possible. */
export function goalAt(state: PeerState, object: number): Goal {
  const low =
    state.lineage === undefined ? object : Math.max(state.lowest, lowestServable(state.log, state.lineage, object))
  return { object, high: object, low, rollBack: false }
}

function objectVersion(state: PeerState): number {
  const switching = [...state.versions.values()].filter(({ phase }) => isSwitching(phase))
  // An upgrade to a later version takes priority over a rollback, so a fix can still be installed when the rollback fails (§4).
  const next = switching.find(({ version }) => version > state.running)
  if (next !== undefined) return next.version
  const left = switching.find(({ phase }) => phase === 'rollingBack')
  // If a failed rollback left the host process down, first restart it with the current version, and only then retry the rollback (P2).
  if (left === undefined || (left.attempt > 0 && state.host.status === 'down')) return state.running
  return isRollbackRefused(state) ? state.running : rollbackTargetOf(state, left.version)
}

const programRollbacksMax = 3

/** Whether the peer has given up rolling a program back. Each attempt restarts the program, and the old release may never accept the files. */
export function isRollbackRefused({ versions, running, log, lineage }: Readonly<PeerState>): boolean {
  const { phase, attempt = 0 } = versions.get(running) ?? {}
  if (phase !== 'rollingBack' || attempt < programRollbacksMax || lineage === undefined) return false
  return traitsOf(classAt(log, lineage, running).upgrade).restartsService
}

function isLeftOutAt({ versions }: PeerState, version: number): boolean {
  const progress = versions.get(version)
  return progress !== undefined && isLeftOut(progress)
}

function inPlan(phase: Phase): boolean {
  return (
    phase === 'introducing' ||
    phase === 'probation' ||
    phase === 'introduced' ||
    phase === 'waiting' ||
    isSwitching(phase)
  )
}

function* versionsAbove(state: PeerState, version: number): Generator<number> {
  for (let v = version + 1; v <= state.log.length; v++) yield v
}

/** Returns the next version to upgrade to. Superseded versions are skipped (R4). */
export function nextVersion(state: PeerState): number | undefined {
  for (const version of versionsAbove(state, state.running)) {
    if (state.versions.get(version)?.phase !== 'superseded') return version
  }
  return undefined
}

/** Whether the peer can serve this version while its object still runs an older one (§7). */
export function isServableBefore(
  state: PeerState,
  lineage: Lineage,
  version: number,
  object: number = state.running
): boolean {
  return futureChainUpTo(state, lineage, object, version).endsAt === undefined
}

/** Returns the host plan that serves the given versions. The `plan` parameter is only a sequence number. */
export function planOf(state: PeerState, goal: Goal, plan: number): HostPlan {
  const lineage = state.lineage
  invariant(lineage !== undefined, 'a peer that has not joined has no plan')
  const object = classAt(state.log, lineage, goal.object)
  const rollback = rollbackModeOf(state, lineage, object)
  // During a first start, configuration changes and restarts are postponed. Rollbacks and repairs are not (R25).
  const keepsValues = goal.object === state.running && isInFirstStart(state)
  const configChanges = keepsValues ? state.host.plan?.configChanges : state.host.configChanges
  return {
    format: 1,
    plan,
    className: object.className,
    object: objectPlan(state, lineage, object),
    past: pastPlans(state, lineage, goal),
    future: futurePlans(state, lineage, goal),
    steps: upgradeSteps(state, lineage, goal.object),
    ...(goal.rollBack ? rollbackFrom(state, lineage, object) : { rollBack: undefined }),
    ...(followsSkip(state, Math.max(goal.object, state.running)) && { skips: true }),
    ...defined({ rollback, configChanges }),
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
export function upgradePlanOf(state: PeerState, version: number): HostPlan {
  const { lineage } = state
  invariant(lineage !== undefined, 'a peer that has not joined has no plan')
  const plan = planOf(state, goalAt(state, version), 0)
  const rollback = rollbackTo(state, lineage, classAt(state.log, lineage, version))
  return rollback === undefined ? plan : { ...plan, rollback }
}

function objectPlan(state: PeerState, lineage: Lineage, { codeVersion, revision, upgrade }: ClassAt): ObjectPlan {
  const chainId = chainIdPrefix(state.log, codeVersion) ?? ''
  const contracts = contractsOf(state, lineage, revision, { version: codeVersion, calls: upgrade.calls })
  const record =
    entryOf(state.log, codeVersion).descriptor.steps && leastRecord(stepsAt(state.log, lineage, codeVersion))
  return {
    version: codeVersion,
    chainId,
    revision,
    ...contracts,
    ...codeOf(state.config, upgrade),
    ...defined({ record })
  }
}

/** Returns the contract that the code of `version` serves, and the contracts that it calls. */
function contractsOf(
  { log }: PeerState,
  lineage: Lineage,
  revision: number,
  { version, calls }: { readonly version: number } & Pick<ClassUpgrade, 'calls'>
): Pick<ObjectPlan, 'contractId' | 'isExtension' | 'calls'> {
  const { className } = classAt(log, lineage, revision)
  // A repair has one class upgrade for each source version. Check all of them, so that its code behaves the same whichever one a peer has used.
  const upgrades = entryOf(log, revision).descriptor.classes.filter(each => each.newClass === className)
  return defined({
    contractId: contractIdAt(log, lineage, revision),
    isExtension: upgrades.some(isExtension) || undefined,
    calls: calls?.map(called => {
      const contractId = contractIdOf(log, called)
      const own = upgradePathTo(log, lineage, version).findLast(each => contractIdAt(log, lineage, each) === contractId)
      return defined({ contractId, revision: own && classAt(log, lineage, own).revision })
    })
  })
}

function rollbackFrom(
  state: PeerState,
  lineage: Lineage,
  to: ClassAt
): Pick<HostPlan, 'rollBack' | 'reverse' | 'undoneExtensions'> {
  const from = classAt(state.log, lineage, state.running)
  const back = effectiveBack(state, from.codeVersion, from.upgrade)
  if (back === 'none') return { rollBack: undefined }
  if (back === 'exact') return planExactRollback(state, from.codeVersion, to.codeVersion)
  return back === 'transform' ? { rollBack: back, reverse: [reverseStep(state, from, to)] } : { rollBack: back }
}

/** Returns the host plan for a rollback that runs the version's reverse transform. */
export function planBack(state: PeerState, version: number, before: number): HostPlan {
  const { lineage, log } = state
  invariant(lineage !== undefined, 'a peer that has not joined has no plan')
  const low = Math.min(before, goalAt(state, before).low)
  const old = planOf(state, { object: before, high: before, low, rollBack: false }, 0)
  const reverse = [reverseStep(state, classAt(log, lineage, version), classAt(log, lineage, before))]
  return { ...old, future: [], steps: [], rollBack: 'transform', reverse }
}

/** Returns the step that converts the state of version `from` back to version `to`. */
function reverseStep({ log, config, lineage }: Readonly<PeerState>, from: ClassAt, to: ClassAt): ReverseStep {
  return {
    from: from.codeVersion,
    to: to.codeVersion,
    chainId: chainIdPrefix(log, to.codeVersion) ?? '',
    contractId: lineage && contractIdAt(log, lineage, from.revision),
    fromRevision: from.revision,
    toRevision: to.revision,
    ...codeOfStep(config, from.upgrade, to.upgrade)
  }
}

/** Returns how the object can roll back. Undefined unless it is on trial or the host is switching versions. */
function rollbackModeOf(state: PeerState, lineage: Lineage, object: ClassAt): Rollback | undefined {
  const phase = state.versions.get(object.codeVersion)?.phase
  if (phase === undefined || !occupiesLimit(phase)) return undefined
  return rollbackTo(state, lineage, object)
}

function rollbackTo(state: PeerState, lineage: Lineage, { codeVersion, upgrade }: ClassAt): Rollback | undefined {
  if (upgrade.back === 'none') return undefined
  if (upgrade.back === 'transform') return { by: 'transform' }
  const before = classAt(state.log, lineage, rollbackTargetOf(state, codeVersion))
  if (effectiveBack(state, codeVersion, upgrade) === 'copy') return { by: 'copy', to: before.codeVersion }
  const isRepaired = isPatchOfBadCode(state, codeVersion) || undefined
  const isExtended = planExactRollback(state, codeVersion, before.codeVersion).undoneExtensions && true
  return { by: 'exact', object: objectPlan(state, lineage, before), ...defined({ isRepaired, isExtended }) }
}

/** Whether the version is a patch or an extension at this peer, and repairs the code that it replaces. */
export function isPatchOfBadCode(state: PeerState, version: number): boolean {
  const { log, lineage } = state
  const upgrade = lineage && upgradeAt(log, lineage, version)
  if (lineage === undefined || upgrade === undefined || !isOnSameState(upgrade)) return false
  const { codeVersion } = classAt(log, lineage, rollbackTargetOf(state, version))
  return repairedBy(state, version).includes(codeVersion)
}

function pastPlans(state: PeerState, lineage: Lineage, goal: Goal): SimulationPlan[] {
  return pastChain(state.log, lineage, goal.object, goal.low).found.map(({ version, upgrade }) => {
    const { revision } = classAt(state.log, lineage, versionBefore(state.log, lineage, version))
    const code = pastCodeOf(state.log, lineage, goal.object, { version, upgrade })
    const isDerived = isExtension(upgrade) && code.version === version
    const { bundle, entry } = isDerived ? findExtendedCode(state, lineage, version) : code
    return {
      revision,
      model: upgrade.past,
      bundle,
      entry,
      ...(isDerived && { isDerived }),
      ...contractsOf(state, lineage, revision, code),
      ...defined({ index: code.index, className: traitsOf(upgrade).hasOwnRelease ? upgrade.oldClass : undefined })
    }
  })
}

function futurePlans(state: PeerState, lineage: Lineage, goal: Goal): SimulationPlan[] {
  return futureChainUpTo(state, lineage, goal.object, goal.high).found.map(({ version, upgrade }) => ({
    revision: version,
    model: upgrade.future,
    bundle: upgrade.bundle,
    entry: upgrade.entry,
    ...(isExtension(upgrade) && { isDerived: true }),
    ...contractsOf(state, lineage, version, { version, calls: upgrade.simulationCalls })
  }))
}

/** Returns the future simulation objects for the versions up to `high`. */
function futureChainUpTo({ log, versions, lowest }: PeerState, lineage: Lineage, object: number, high: number) {
  const above = Array.from({ length: high - object }, (_, i) => object + 1 + i)
  const served = above.filter(version => versions.get(version)?.phase !== 'superseded')
  return futureChain(log, lineage, served, pastChain(log, lineage, object, lowest))
}

/** Returns the upgrade steps from this peer's initial version to the given version. The host skips steps that are already applied. */
function upgradeSteps(state: PeerState, lineage: Lineage, object: number): UpgradeStep[] {
  const steps: UpgradeStep[] = []
  const last = classAt(state.log, lineage, object).codeVersion
  let before = classAt(state.log, lineage, state.joinedAt)
  for (const v of upgradePathTo(state.log, lineage, object)) {
    if (v <= state.joinedAt || isSkippedHere(state, v)) continue
    const upgrade = upgradeAt(state.log, lineage, v)
    if (upgrade === undefined) continue
    const after = classAt(state.log, lineage, v)
    const included = includedMigrations(state.log, lineage, upgrade).map(each => ({
      version: each.version,
      ...codeOfStep(state.config, each.upgrade, before.upgrade)
    }))
    steps.push({
      from: before.codeVersion,
      to: v,
      chainId: chainIdPrefix(state.log, v) ?? '',
      fromRevision: before.revision,
      toRevision: after.revision,
      transform: upgrade.transform,
      ...(v < last && isSkippable(upgrade) && { isSkipped: true }),
      ...(included.length > 0 && { included, ...(!hasOwnMigration(upgrade, v) && { isOnlyIncluded: true }) }),
      // If this peer has skipped the reverted version, the revert's code is newer than the data. It then counts as a normal upgrade.
      ...(entryOf(state.log, v).descriptor.reverts &&
        traitsOf(upgrade).hasOwnRelease &&
        !followsSkip(state, v) && { isRevert: true }),
      ...missingStepsOf(state, v, before.upgrade),
      ...codeOfStep(state.config, upgrade, before.upgrade)
    })
    before = after
  }
  // Steps to committed versions are left out, because they can never run again.
  const current = classAt(state.log, lineage, state.running).codeVersion
  return steps.filter(
    step => step.to > current || (state.host.stateVersion !== undefined && step.to > state.host.stateVersion)
  )
}

/** Whether two host plans have the same content, ignoring their sequence numbers. */
export function isSameHost(a: HostPlan, b: HostPlan): boolean {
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

/** Returns the ids of the bundles that a host with this plan needs. */
export function bundlesOf(plan: HostPlan): string[] {
  return [...new Set([...codeOfPlan(plan).map(each => each.bundle), ...programsOfPlan(plan).flatMap(bundlesOfProgram)])]
}

// Instar does not know the file format of a program. New code may convert the files when it opens them,
// and after a rollback the old code may misread them.
//
// So each peer tests a lossless rollback (`back: exact`) with a *round trip* on a copy of its state. It runs the old version, the new
// version, and then the old version again. Unless this test has passed, the peer rolls back from a copy of the old state (`back: copy`,
// §8).

/** Whether a rehearsal must show that the old version can still read its files after the new version has opened them. */
export function needsRoundTrip(upgrade: ClassUpgrade): boolean {
  // A failed test makes the peer roll back to the snapshot, so code without a snapshot skips the test.
  return upgrade.back === 'exact' && traitsOf(upgrade).takesSnapshot
}

/**
 * Returns the rollback mode that this peer uses for the upgrade to `version`. This is the descriptor's `back`, except that `exact` becomes
 * `copy` if a required rollback test has not passed. An approved revert to the snapshot also makes it `copy`, and so does a first start
 * (with its migration) that the peer has undone.
 */
export function effectiveBack(
  state: Readonly<PeerState>,
  version: number,
  upgrade: ClassUpgrade
): ClassUpgrade['back'] {
  if (state.versions.get(version)?.firstStart === 'undone') return 'copy'
  if (version === state.running)
    for (const repair of versionsAbove(state, version))
      if (snapshotRevertOf(state, repair)?.isApproved === true) return 'copy'
  if (!needsRoundTrip(upgrade) || state.lineage === undefined) return upgrade.back
  // The authors have promised an exact rollback only to the preceding version, which this peer has skipped.
  if (followsSkip(state, version)) return 'copy'
  const passed = state.versions.get(version)?.rehearsal.passed
  const before = classAt(state.log, state.lineage, rollbackTargetOf(state, version))
  return passed?.stateVersion === before.codeVersion && passed.roundTrip?.failures.length === 0 ? 'exact' : 'copy'
}
