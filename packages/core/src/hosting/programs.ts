import {
  bundleForPlatform,
  classAtVersion,
  type ClassLineage,
  type ClassUpgrade,
  defaultReadyTimeoutMs,
  defaultStopTimeoutMs,
  findClassUpgrade,
  findMigrationIntroducedByVersion,
  hasContainers,
  type HostPlan,
  isExtension,
  isRepairUnreachable,
  isStoppedPhase,
  listIncludedMigrations,
  listProgramBundles,
  listSupportedPlatforms,
  listUpgradePathToVersion,
  needsNewerInstar,
  type ObjectPlan,
  omitUndefined,
  type PeerConfig,
  type Program,
  type ProgramPlan,
  readyCheckTimeoutMs,
  type Timing,
  type UpgradeStep,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import { findRemovedFeatureNeededByVersion } from '../state/history.js'
import type { PeerState } from '../state/state.js'
import { findExtensionBaseCode } from './extensions.js'
import { planMigrationStepsForPeer } from '../state/applied-migration-steps.js'
import type { Wait } from '../state/wait.js'
import { committedInstarRelease } from './instar-releases.js'

/** Returns the code of a class upgrade for a host plan. Omits the external program if this peer may not or cannot run it. */
export function resolveUpgradeCode(
  { programs, timing }: PeerConfig,
  { bundle, entry, program }: ClassUpgrade
): Pick<ObjectPlan, 'bundle' | 'entry' | 'program'> {
  const plan = program && programs && buildProgramPlan(program, programs.platform, timing)
  return { bundle, entry, ...omitUndefined({ program: plan }) }
}

/** Resolves a program for one platform. Returns undefined if a process has no files for the platform. */
function buildProgramPlan(
  { files, processes, ...commands }: Program,
  platform: string,
  timing: Timing
): ProgramPlan | undefined {
  const bundle = bundleForPlatform({ files }, platform)
  if (bundle === undefined) return undefined
  const further: Record<string, NonNullable<ProgramPlan['processes']>[string]> = {}
  for (const [name, { files: ownFiles, ...process }] of Object.entries(processes ?? {})) {
    const own = ownFiles && bundleForPlatform({ files: ownFiles }, platform)
    if (ownFiles !== undefined && own === undefined) return undefined
    further[name] = { ...process, ...scaleTimeLimits(process, timing), ...omitUndefined({ bundle: own }) }
  }
  const checkMs = timing.limitFactor === 1 ? undefined : readyCheckTimeoutMs * timing.limitFactor
  return {
    ...commands,
    ...scaleTimeLimits(commands, timing),
    ...omitUndefined({ checkMs, processes: processes && further }),
    bundle
  }
}

/** Returns the time limits of a process, multiplied by the operator's `limitFactor`. The result is empty if the factor is 1. */
function scaleTimeLimits(
  { readyMs = defaultReadyTimeoutMs, stopMs = defaultStopTimeoutMs }: Pick<Program, 'readyMs' | 'stopMs'>,
  { limitFactor }: Timing
) {
  return limitFactor === 1 ? {} : { readyMs: readyMs * limitFactor, stopMs: stopMs * limitFactor }
}

/**
 * Returns the code for an upgrade between two versions, like {@link resolveUpgradeCode}. The result also names the older version's files if
 * a command uses `{previous}`. Migration steps get those files too, unless no peer has them any more.
 */
export function resolveUpgradeStepCode(
  state: Readonly<PeerState>,
  newer: ClassUpgrade,
  older: ClassUpgrade
): ReturnType<typeof resolveUpgradeCode> {
  const code = resolveUpgradeCode(state.config, newer)
  const previous = resolveUpgradeCode(state.config, older).program?.bundle
  if (code.program === undefined || previous === undefined) return code
  const { migrate = [], reverse = [], onUpgrade = [], migrations } = code.program
  const isNamed =
    (migrations !== undefined && !isBundleGone(state, previous)) ||
    [...migrate, ...reverse, ...onUpgrade].some(word => word.includes('{previous}'))
  const setsOwners = hasContainers(newer.program) && !hasContainers(older.program)
  return { ...code, program: { ...code.program, ...(isNamed && { previous }), ...(setsOwners && { setsOwners }) } }
}

/**
 * Returns the host plan's fields for the migration steps that the upgrade to `version` must run. `older` is the class upgrade that runs
 * before this upgrade.
 */
export function planPendingMigrationSteps(
  state: Readonly<PeerState>,
  version: number,
  older: ClassUpgrade
): Pick<UpgradeStep, 'missing' | 'record'> {
  const { log, lineage } = state
  const plan = planMigrationStepsForPeer(state, version)
  if (plan === undefined || lineage === undefined) return {}
  const missing = plan.run.map(each =>
    each.version === version
      ? each
      : {
          ...each,
          program: resolveUpgradeStepCode(state, upgradeWithMigrationAt(log, lineage, each.version), older).program
        }
  )
  return { missing, record: plan.record }
}

/**
 * Returns the class upgrade of a version. A repair can have several class upgrades. If one of them has a migration in the format of Instar
 * 0.3.0, that one is returned.
 */
function upgradeWithMigrationAt(log: VersionLog, lineage: ClassLineage, version: number): ClassUpgrade {
  return findMigrationIntroducedByVersion(log, lineage, version) ?? classAtVersion(log, lineage, version).upgrade
}

/** Returns the class upgrades of earlier releases whose migrations this peer must run as part of `upgrade`. */
function listEarlierMigrationUpgrades(state: Readonly<PeerState>, upgrade: ClassUpgrade): ClassUpgrade[] {
  const { log, lineage } = state
  const version = log.findLast(each => each.descriptor.classes.includes(upgrade))?.version
  if (lineage === undefined || version === undefined) return []
  const earlier = [
    ...listIncludedMigrations(log, lineage, upgrade),
    ...(planMigrationStepsForPeer(state, version)?.run ?? [])
  ]
  return [...new Set(earlier.map(each => each.version))]
    .filter(each => each < version)
    .map(each => upgradeWithMigrationAt(log, lineage, each))
}

/**
 * Returns the bundle that contains the old contract, which the host needs for an extension. The list is empty if `upgrade` is no extension,
 * or is already installed.
 */
function findExtendedBundle(state: Readonly<PeerState>, upgrade: ClassUpgrade): string[] {
  const { log, lineage, running } = state
  if (lineage === undefined || !isExtension(upgrade)) return []
  const version = log.slice(running).find(each => each.descriptor.classes.includes(upgrade))?.version
  return version === undefined ? [] : [findExtensionBaseCode(state, lineage, version).bundle]
}

/** Returns the bundles that this peer needs for a class upgrade and its migrations: modules, and files for this platform. */
export function listRequiredBundles(state: Readonly<PeerState>, upgrade: ClassUpgrade): readonly string[] {
  const bundles = [upgrade, ...listEarlierMigrationUpgrades(state, upgrade)].flatMap(each => {
    const { program } = resolveUpgradeCode(state.config, each)
    return program === undefined ? [each.bundle] : [each.bundle, ...listProgramBundles(program)]
  })
  return [...bundles, ...findExtendedBundle(state, upgrade)]
}

/** The number of failed downloads in a row after which the peer assumes that no other peer has a bundle. Each download tries all neighbours. */
const downloadsBeforeGone = 3

/** Whether a bundle is missing here, and no other peer seems to have it. The peer still keeps trying to fetch it. */
export function isBundleGone({ bundles }: Readonly<PeerState>, bundle: string): boolean {
  return (bundles.get(bundle)?.misses ?? 0) >= downloadsBeforeGone
}

/** Returns a bundle that a class upgrade needs, and that this peer has tried and failed to fetch. Returns undefined if there is none. */
export function findUnavailableBundle(state: Readonly<PeerState>, upgrade: ClassUpgrade): string | undefined {
  return listRequiredBundles(state, upgrade).find(id => (state.bundles.get(id)?.attempt ?? 0) > 0)
}

/**
 * Returns why a version is incompatible with the migration steps that have already run on this peer's data. Returns undefined if the peer
 * must roll back before it installs the version, because the rollback changes which steps count as applied.
 */
function findStepBlocker(state: Readonly<PeerState>, lineage: ClassLineage, version: number): string | undefined {
  const { log, running } = state
  const blocker = planMigrationStepsForPeer(state, version)?.obstacle
  return blocker &&
    listUpgradePathToVersion(log, lineage, version).some(each => isRepairUnreachable(log, lineage, running, each))
    ? undefined
    : blocker
}

/**
 * Returns why this peer cannot run a version, or undefined if it can. For example, the version may need a feature that Instar has removed.
 * Or the version's program may be incompatible with this machine, or with this peer's data.
 */
export function findRunBlocker(state: Readonly<PeerState>, version: number): string | undefined {
  const { config, log, lineage, running } = state
  const removed = findRemovedFeatureNeededByVersion(state, version)
  if (removed !== undefined)
    return `it needs ${removed.what}, which only Instar 0.2.0 supports: ${version > running ? 'ask the authors to supersede the version' : 'run this peer with that release'}`
  const [programs, upgrade] = [config.programs, lineage && classAtVersion(log, lineage, version).upgrade]
  if (lineage === undefined || upgrade?.program === undefined) return undefined
  if (programs === undefined)
    return 'it is a program, and this peer does not allow programs: restart the peer with --allow-programs'
  const included = version > running ? listEarlierMigrationUpgrades(state, upgrade) : []
  const all = [upgrade, ...included].map(({ program }) =>
    program === undefined ? ['any'] : listSupportedPlatforms(program)
  )
  const platforms = all.find(each => !each.includes('any') && !each.includes(programs.platform))
  if (platforms === undefined) return findStepBlocker(state, lineage, version)
  return `${platforms === all[0] ? 'its program' : 'a migration that it includes'} has files for ${platforms.join(', ')}, but this machine is ${programs.platform}: ask the authors to supersede the version with one for this platform`
}

/** Returns the wait for a version that this peer cannot run, whatever resources it has. */
export function findUnrunnableWait(state: PeerState, version: number): Wait | undefined {
  // The operator must update Instar and restart the peer (§16). Ignore a release of Instar that is still on trial, because the peer may
  // roll it back.
  const [entry, release] = [versionEntryOf(state.log, version), committedInstarRelease(state)]
  if (needsNewerInstar(entry, release)) {
    const reason = `it needs Instar ${entry.descriptor.runtime}, and this peer runs ${release}: update Instar here`
    return { code: state.update.launch.trial === undefined ? 'machine' : 'trial', reason }
  }
  const reason = state.lineage && findClassUpgrade(state.log, state.lineage, version) && findRunBlocker(state, version)
  if (reason === undefined) return undefined
  const cause = planMigrationStepsForPeer(state, version)?.obstacle
  return { code: cause === undefined ? 'machine' : 'steps', reason, cause }
}

/** Whether a host plan needs a version that this peer refuses to run. */
export function needsUnrunnableVersion(state: Readonly<PeerState>, plan: HostPlan): boolean {
  const { object, steps, reverse = [], rollBack } = plan
  if (rollBack !== undefined && findRemovedFeatureNeededByVersion(state, state.running) !== undefined) return true
  const versions = [object.version, ...steps.map(step => step.to), ...reverse.map(step => step.from)]
  return versions.some(version => findRunBlocker(state, version) !== undefined)
}

/** Among the running version and all newer ones, finds the first that this peer cannot run. `words` is the explanation for the operator. */
export function findUnrunnableVersion(
  state: Readonly<PeerState>
): { readonly version: number; readonly words: string } | undefined {
  for (const { version } of currentAndPendingUpgrades(state)) {
    const blocker = findRunBlocker(state, version)
    if (blocker !== undefined) return { version, words: `Version ${version} cannot run here, because ${blocker}.` }
  }
  return undefined
}

/** Yields the class upgrade that this peer runs, and those of later versions that are not halted, forked or superseded. */
export function* currentAndPendingUpgrades({
  log,
  lineage,
  running,
  versions
}: Readonly<PeerState>): Generator<{ readonly version: number; readonly upgrade: ClassUpgrade }> {
  if (lineage === undefined || running > log.length) return
  yield { version: running, upgrade: classAtVersion(log, lineage, running).upgrade }
  for (let version = running + 1; version <= log.length; version++) {
    const phase = versions.get(version)?.phase
    if (phase === undefined || isStoppedPhase(phase)) continue
    const upgrade = findClassUpgrade(log, lineage, version)
    if (upgrade !== undefined) yield { version, upgrade }
  }
}
