import {
  type ClassUpgrade,
  computeBackoffMs,
  findClassUpgrade,
  formatDuration,
  formatSize,
  type HostPlan,
  listPlanModules,
  publicTextOf,
  satisfiesNodeRequirement,
  serviceTraitsOf,
  type SystemRequirements
} from '@instar/formats'
import { ensureBundle, isDownloadStalled, selectMissingBundles } from './bundles.js'
import { buildHostPlan, listPlanBundles } from '../../hosting/goal.js'
import { findUnrunnableWait } from '../../hosting/programs.js'
import { rollbackTargetOf } from '../../state/history.js'
import type { MachineMeasurement, PreflightStep, ResourceShortage } from '../../state/host-state.js'
import { findFullRehearsalSummary } from './rehearse-state.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { allocateEffectId, wakeAtMonotonicTime, type StepContext } from '../../state/step-context.js'
import type { Now } from '../../now.js'
import type { Wait } from '../../state/wait.js'
import { type Precondition, pursuePreconditions } from '../preconditions.js'

// The peer checks the machine's resources before it fetches, introduces or upgrades to a version. If resources are short, the peer waits
// and reports the shortage. It repeats the check with backoff, so it notices freed disk space without a restart.

const measurementValidMs = 5_000

/** The disk space that is needed besides the new state: for the journal, a bundle, and the temporary files of the database. */
const spareDiskBytes = 8 * 1024 * 1024

/** The memory that one more host process needs with an empty state. */
const hostMemoryBytes = 64 * 1024 * 1024

/** Returns the precondition that this machine has enough resources for a step of a version. */
export function requireResources(step: PreflightStep): Precondition {
  return {
    find: (state, progress, now) => findMachineWait(state, progress, step, now),
    work: (context, progress, wait) => handleMachineWait(context, progress, step, wait)
  }
}

/** Checks whether this machine has enough resources for a step of a version, and records what is missing. */
export function runPreflightCheck(
  context: StepContext,
  progress: VersionProgress,
  step: PreflightStep
): Wait | undefined {
  return pursuePreconditions(context, progress, [requireResources(step)])
}

/**
 * Repeats the resource check if a shortage is recorded for this step. This keeps the record up to date while the version waits for another
 * reason.
 */
export function recheckResourceShortage(context: StepContext, progress: VersionProgress, step: PreflightStep): void {
  if (progress.lack?.step === step) runPreflightCheck(context, progress, step)
}

/** Returns the wait until this machine is known to have enough resources for a step of a version. */
export function findMachineWait(
  state: PeerState,
  progress: VersionProgress,
  step: PreflightStep,
  now: Now
): Wait | undefined {
  const { version, lack } = progress
  const unrunnable = findUnrunnableWait(state, version)
  const upgrade = state.lineage && findClassUpgrade(state.log, state.lineage, version)
  if (unrunnable !== undefined || upgrade === undefined || !needsMachineCheck(upgrade, step)) return unrunnable
  const facts = findValidMeasurement(state, progress, now)
  if (facts === undefined && lack === undefined) return { code: 'measuring', reason: 'its machine is being checked' }
  const missing = selectMissingBundles(state, listBundlesForStep(state, version, step))
  const lacking = facts && [
    ...listShortages(facts, upgrade, step, state, progress),
    ...missing.map(id => `the bundle ${id.slice(0, 12)}… is missing; fetching it again`)
  ]
  if (lacking?.length === 0) return undefined
  // During a new measurement, the result of the last one still counts.
  const reason =
    lacking === undefined
      ? (lack?.words ?? '')
      : `this machine cannot run it now: ${lacking.join('; ')}; it is checked again within ${formatDuration(state.config.timing.lookEveryMs)}`
  return missing.some(id => isDownloadStalled(state, id, now))
    ? { code: 'download', reason }
    : { code: 'machine', reason, cause: reason }
}

/** Measures the machine, or records the result of a valid measurement. */
function handleMachineWait(
  context: StepContext,
  progress: VersionProgress,
  step: PreflightStep,
  wait: Wait | undefined
): void {
  const { state, now } = context
  const { version, lack } = progress
  // Clear a recorded resource shortage only if the check has passed for the same step that the shortage had blocked.
  if (wait === undefined && lack?.step === step) progress.lack = undefined
  if (wait === undefined || findUnrunnableWait(state, version) !== undefined) return
  if (findValidMeasurement(state, progress, now) === undefined) return startMeasurement(context, version, step)
  for (const bundle of listBundlesForStep(state, version, step)) ensureBundle(context, bundle)
  const { measuredMonoMs } = state.machine
  if (lack?.measuredMonoMs !== measuredMonoMs)
    progress.lack = { words: publicTextOf(wait.reason), times: (lack?.times ?? 0) + 1, step, measuredMonoMs }
  wakeAtMonotonicTime(context, measuredMonoMs + remeasureDelayMs(state, progress.lack))
}

function findValidMeasurement(state: PeerState, { lack }: VersionProgress, now: Now): MachineMeasurement | undefined {
  const { facts, measuredMonoMs } = state.machine
  return now.monoMs < measuredMonoMs + remeasureDelayMs(state, lack) ? facts : undefined
}

/**
 * Whether the machine must be checked before this step. A download needs a check only if the upgrade restricts the platform or the Node
 * release.
 */
function needsMachineCheck({ needs }: ClassUpgrade, step: PreflightStep): boolean {
  return step !== 'fetch' || needs?.platforms !== undefined || needs?.node !== undefined
}

/** Returns how long a resource measurement stays valid. The period grows with each consecutive check that finds a shortage. */
function remeasureDelayMs({ config: { timing } }: PeerState, lack: ResourceShortage | undefined): number {
  return lack === undefined ? measurementValidMs : Math.min(computeBackoffMs(timing, lack.times), timing.lookEveryMs)
}

/** Measures the machine if the last measurement is older than `ageMsMax`. Returns whether there is any measurement yet. */
export function maybeMeasureMachineResources(context: StepContext, version: number, ageMsMax: number): boolean {
  const { facts, measuredMonoMs } = context.state.machine
  if (facts === undefined || context.now.monoMs - measuredMonoMs > ageMsMax) startMeasurement(context, version, 'fetch')
  return facts !== undefined
}

function startMeasurement(context: StepContext, version: number, step: PreflightStep): void {
  const { machine } = context.state
  if (machine.measuring !== undefined) return
  machine.measuring = allocateEffectId(context)
  context.effects.push({
    effect: 'preflight',
    id: machine.measuring,
    version,
    code: step === 'upgrade' ? listPlanModules(buildPlanAfterUpgrade(context.state, version)) : []
  })
}

export function recordMachineMeasurement({ state, now }: StepContext, facts: MachineMeasurement): void {
  state.machine = { measuring: undefined, facts, measuredMonoMs: now.monoMs }
}

function listShortages(
  facts: MachineMeasurement,
  upgrade: ClassUpgrade,
  step: PreflightStep,
  state: PeerState,
  progress: VersionProgress
): string[] {
  const needs: SystemRequirements = upgrade.needs ?? {}
  const lacks: string[] = []
  if (needs.platforms !== undefined && !needs.platforms.includes(facts.platform))
    lacks.push(`it runs on ${needs.platforms.join(', ')}, and this is ${facts.platform}`)
  if (needs.node !== undefined && !satisfiesNodeRequirement(facts.node, needs.node))
    lacks.push(`it needs Node ${needs.node}, and this is ${facts.node}`)
  if (step === 'fetch') return lacks
  if (facts.isInstarReplaced === true) lacks.push('Instar was updated or moved, so restart this peer')
  const diskBytes = requiredDiskBytes(facts, upgrade, step, state, progress)
  if (facts.freeDiskBytes !== undefined && facts.freeDiskBytes < diskBytes)
    lacks.push(`its disk has ${formatSize(facts.freeDiskBytes)} free, but it needs ${formatSize(diskBytes)}`)
  const memoryBytes = requiredMemoryBytes(upgrade)
  if (facts.freeMemoryBytes !== undefined && facts.freeMemoryBytes < memoryBytes)
    lacks.push(`it has ${formatSize(facts.freeMemoryBytes)} of memory free, but it needs ${formatSize(memoryBytes)}`)
  return lacks
}

/**
 * Returns the free disk space that a step needs: the size of the new state plus a margin, or the author's requirement if that is higher.
 * The rehearsal measures the size of the new state. Without a rehearsal, the size of the current state is used. An upgrade through several
 * versions can need space for two new states.
 */
function requiredDiskBytes(
  facts: MachineMeasurement,
  upgrade: ClassUpgrade,
  step: Exclude<PreflightStep, 'fetch'>,
  state: PeerState,
  progress: VersionProgress
): number {
  if (!buildsState(upgrade, step)) return spareDiskBytes
  // Estimate 0 bytes for a snapshot. It shares files with earlier snapshots, and the code that takes it checks the free disk space itself.
  const estimatedBytes = serviceTraitsOf(upgrade).takesSnapshot
    ? 0
    : Math.ceil((facts.stateBytes ?? 0) / countStoredStates(state.host.plan))
  const built = findFullRehearsalSummary(state, progress)?.diskBytes ?? estimatedBytes
  return (
    Math.max(built, upgrade.needs?.diskBytes ?? 0) * countConcurrentNewStates(state, progress.version) + spareDiskBytes
  )
}

function countConcurrentNewStates({ walk, log, lineage }: PeerState, version: number): number {
  if (walk === undefined || lineage === undefined || version <= walk.from || version > walk.to) return 1
  let built = 0
  for (let each = walk.from + 1; each <= walk.to; each++) {
    const upgrade = findClassUpgrade(log, lineage, each)
    if (upgrade !== undefined && upgrade.transform !== 'none') built++
  }
  return Math.min(2, Math.max(1, built))
}

/**
 * Whether a step needs disk space for a new state (§8). A twin builds its state when the version is loaded. All other states are built
 * during the upgrade. An upgrade also needs the space if it keeps a copy of the old state, as it does with `back: 'copy'` and for most
 * programs.
 */
function buildsState(upgrade: ClassUpgrade, step: PreflightStep): boolean {
  const { transform, back } = upgrade
  if (transform === 'mapping') return step === 'introduce'
  return step === 'upgrade' && (transform !== 'none' || back === 'copy' || serviceTraitsOf(upgrade).takesSnapshot)
}

function countStoredStates(plan: HostPlan | undefined): number {
  const simulated = plan === undefined ? [] : [...plan.past, ...plan.future]
  return 1 + simulated.filter(each => each.model === 'twin').length
}

function requiredMemoryBytes({ needs }: ClassUpgrade): number {
  return Math.max(hostMemoryBytes, (needs?.memoryMiB ?? 0) * 1024 * 1024)
}

function listBundlesForStep(state: PeerState, version: number, step: PreflightStep): readonly string[] {
  return step === 'upgrade' ? listPlanBundles(buildPlanAfterUpgrade(state, version)) : []
}

function buildPlanAfterUpgrade(state: PeerState, version: number): HostPlan {
  const low = rollbackTargetOf(state, version)
  return buildHostPlan(state, { object: version, high: version, low, rollBack: false }, 0)
}
