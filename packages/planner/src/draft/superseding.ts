import {
  channelsOf,
  classesAtVersion,
  findClassLineage,
  findMigrationIntroducedByVersion,
  findStateLayoutVersion,
  haveCompatibleState,
  InstarError,
  isExtension,
  isSameJson,
  listBaselineMigrationSteps,
  listMissingMigrations,
  listProcessBundles,
  listUpgradePathToVersion,
  listVersionsWithAncestors,
  migrationStepsAtVersion,
  previousVersionInChannel,
  sourceVersionOf,
  stableChannel,
  stepNameForLegacyMigration,
  upgradeSharesState,
  versionEntryOf,
  type ClassLineage,
  type ClassUpgrade,
  type Program,
  type VersionLog
} from '@instar/formats'
import type { ClassChange } from './class-change.js'
import { listDefaultSourceVersions, type ReleaseAncestry } from './release-position.js'
import { type BuiltClass, createBadInputError } from './inputs.js'

// A release that supersedes bad versions must let peers upgrade from several versions. These are called its source versions (§4). The
// author writes each module for the state of one source version. The module is reused for another source version only if both versions
// store their state in the same layout. Having the same contract is not enough.

/** A built module with its source version. `from` is the version that the author has named for the module with `--from`. */
export interface ModuleWithSourceVersion extends BuiltClass {
  readonly from?: number | undefined
  /**
   * True if Instar has inferred `from`, from `--reads` or from another channel, and the author has not named it with `--from`. This entry
   * is then a copy of the main module that upgrades from one more version.
   */
  readonly isImplied?: boolean
  /** The versions from which this module must not upgrade, even if it could use their state. */
  readonly notFrom?: readonly number[]
}

/** The upgrade of one class from one source version. */
export interface BuiltClassUpgrade {
  readonly sourceVersion: number
  readonly module: ModuleWithSourceVersion
  readonly change: ClassChange
}

/**
 * Decides from which versions each module upgrades. For a module without `--from`, it takes the first version in
 * `listDefaultSourceVersions` that no other module upgrades from.
 * @returns the upgrades, the newest source version first
 * @throws InstarError BadInput if a module has no source version
 */
export async function assignSourceVersions(
  modules: readonly ModuleWithSourceVersion[],
  log: VersionLog,
  place: ReleaseAncestry,
  changeAt: (module: ModuleWithSourceVersion, sourceVersion: number) => Promise<ClassChange>
): Promise<readonly BuiltClassUpgrade[]> {
  const sourceVersions = [
    ...new Set([place.mainBase, ...place.supersedes, ...modules.flatMap(each => (place.channels && each.from) ?? [])])
  ]
  const own: BuiltClassUpgrade[] = []
  const findCoveringUpgrade = (newClass: string, sourceVersion: number): BuiltClassUpgrade | undefined => {
    const found = own.filter(
      each => each.change.fields.newClass === newClass && fitsSourceVersion(log, each, sourceVersion)
    )
    return found.find(each => each.sourceVersion === sourceVersion) ?? found.at(-1)
  }
  for (const module of modules.toSorted((a, b) => rankModule(b) - rankModule(a))) {
    const { newClass } = module.facts
    const free = sourceVersions.filter(
      at => !own.some(each => each.sourceVersion === at && each.change.fields.newClass === newClass)
    )
    const open = listDefaultSourceVersions(place).filter(each => free.includes(each))
    const sourceVersion = module.from ?? open.find(each => findCoveringUpgrade(newClass, each) === undefined) ?? open[0]
    if (
      module.isImplied === true &&
      hasExplicitSourceVersion(findCoveringUpgrade(newClass, sourceVersion ?? 0)?.module)
    )
      continue
    if (sourceVersion !== undefined && free.includes(sourceVersion))
      own.push({ sourceVersion, module, change: await changeAt(module, sourceVersion) })
    else if (module.isImplied !== true && !own.some(each => each.module.source === module.source))
      throw createBadInputError(
        `No peer would use ${module.source}, because another module upgrades to ${newClass} from the same version: leave one of them out.`
      )
  }
  // A class without upgrade code can also upgrade from a superseded version that only added to the contract, because such a version left
  // the state unchanged. The class must contain everything that the superseded version added.
  for (const { module, sourceVersion: first } of own.filter(
    each => each.module.from === undefined && each.module.facts.kind === 'class'
  ))
    for (const sourceVersion of place.supersedes) {
      const { newClass } = module.facts
      if (
        findCoveringUpgrade(newClass, sourceVersion) !== undefined ||
        !haveCompatibleState(log, newClass, first, sourceVersion)
      )
        continue
      const change = await changeAt(module, sourceVersion).catch((thrown: unknown) => {
        // Ignoring the error is safe: if any peer runs `sourceVersion`, a later check asks the author for a module that upgrades from it.
        if (!(thrown instanceof InstarError)) throw thrown
      })
      if (change !== undefined) own.push({ sourceVersion, module, change })
    }
  const names = [...new Set(own.map(each => each.change.fields.newClass))]
  return sourceVersions
    .toSorted((a, b) => b - a)
    .flatMap(sourceVersion =>
      names.flatMap(name => findCoveringUpgrade(name, sourceVersion) ?? []).map(each => ({ ...each, sourceVersion }))
    )
}

/**
 * Returns the priority of a module among those that could upgrade from the same version. Modules with an explicit `--from` rank highest.
 * Modules whose `from` was inferred rank lowest.
 */
function rankModule({ from = 0, isImplied }: ModuleWithSourceVersion): number {
  return isImplied === true ? -1 : from
}

/** Whether the author has explicitly named the source version from which a module upgrades. */
export function hasExplicitSourceVersion(module: ModuleWithSourceVersion | undefined): boolean {
  return module?.from !== undefined && module.isImplied !== true
}

function fitsSourceVersion(
  log: VersionLog,
  { sourceVersion, module, change: { fields } }: BuiltClassUpgrade,
  other: number
): boolean {
  if (module.notFrom?.includes(other) === true) return false
  const name = fields.oldClass ?? fields.newClass
  return findStateLayoutVersion(log, name, other) === findStateLayoutVersion(log, name, sourceVersion)
}

/** Returns the versions in `sourceVersions` from which at least one class needs an upgrade but has none. */
export function listVersionsWithMissingClassUpgrades(
  built: readonly BuiltClassUpgrade[],
  log: VersionLog,
  mainBase: number,
  sourceVersions: readonly number[]
): number[] {
  const good = classesAtVersion(log, mainBase)
  const classesCount = new Set(built.map(each => each.change.fields.newClass)).size
  return sourceVersions.filter(sourceVersion => {
    const upgraded = built.filter(each => each.sourceVersion === sourceVersion).map(each => each.change.fields.oldClass)
    const superseded = [...classesAtVersion(log, sourceVersion)].filter(([name, upgrade]) => upgrade !== good.get(name))
    return upgraded.length < classesCount || superseded.some(([name]) => !upgraded.includes(name))
  })
}

/** Refuses to run the code of an earlier version on a state whose layout has changed since. @throws InstarError BadInput */
export function assertNoOldCodeOnNewerState(
  { facts, built, builtProgram, source }: BuiltClass,
  log: VersionLog,
  sourceVersion: number
): void {
  const { newClass } = facts
  const bundlesOf = (module: string, program?: Program): string[] =>
    program === undefined ? [module] : listProcessBundles(program).map(each => each.bundle)
  const bundles = bundlesOf(built.bundle, builtProgram?.program)
  const last = listUpgradePathToVersion(log, { since: 1, className: newClass }, sourceVersion).findLast(version => {
    const upgrade = classesAtVersion(log, version).get(newClass)
    const published = upgrade === undefined ? [] : bundlesOf(upgrade.bundle, upgrade.program)
    return bundles.every(each => published.includes(each))
  })
  if (
    last === undefined ||
    findStateLayoutVersion(log, newClass, last) === findStateLayoutVersion(log, newClass, sourceVersion)
  )
    return
  throw createBadInputError(
    `${source} is the code of version ${last}, but the state of version ${sourceVersion} may have another layout. Use instar revert, or write an upgrade with a transform. If this code does read the newer state, add --reads ${sourceVersion}.`
  )
}

/** Returns the bundle ids of a class upgrade and of its program files. If two upgrades yield the same ids, they have the same code. */
export function listClassBundleIds(upgrade: ClassUpgrade | undefined): unknown[] {
  return [upgrade?.bundle, listProcessBundles(upgrade?.program)]
}

// Later releases do not inherit an earlier release's transform. So a peer that skips a release may have data on which that transform has
// never run. The author must decide what happens to such data.

/** Returns the versions whose transform has not run on the state of `sourceVersion`, although the code of `versions` relies on that transform. */
export function listVersionsWithUnappliedTransforms(
  log: VersionLog,
  sourceVersion: number,
  versions: readonly number[]
): number[] {
  return [...classesAtVersion(log, sourceVersion).keys()]
    .flatMap(name => findClassLineage(log, name, sourceVersion) ?? [])
    .flatMap(lineage =>
      listMissingMigrations(log, lineage, sourceVersion, versions).filter(
        each => !isMigrationListedAsStep(log, lineage, each, each)
      )
    )
}

/** Whether the release `version` requires the data migration that version `migration` introduced, by listing it as a migration step. */
function isMigrationListedAsStep(log: VersionLog, lineage: ClassLineage, migration: number, version: number): boolean {
  return listBaselineMigrationSteps(migrationStepsAtVersion(log, lineage, version)).includes(
    stepNameForLegacyMigration(migration)
  )
}

/**
 * Refuses a new transform in a release that is not for the stable channel. Otherwise the transform would be lost when `instar promote`
 * later releases the same code to other channels.
 * @throws InstarError BadInput
 */
export function assertNoTransformOutsideStableChannel(log: VersionLog): void {
  const { descriptor } = versionEntryOf(log, log.length)
  const hasTransform = (version: number): boolean =>
    listVersionsWithUnappliedTransforms(log, previousVersionInChannel(descriptor), [version]).includes(version)
  if (channelsOf(descriptor).includes(stableChannel)) return
  if (!hasTransform(log.length) || descriptor.supersedes.some(hasTransform)) return
  throw createBadInputError(
    `Only a release that is also for the channel ${stableChannel} can bring a transform: add ${stableChannel} to --channel${descriptor.classes.some(each => each.program) ? ', or write it as a step in `migrations`' : ''}.`
  )
}

/**
 * Finds the versions from which an upgrade to the new release would skip a transform, or could run a transform twice.
 * @param log all versions, with the new release as the last
 * @param builtOn the versions on whose code the release is built
 * @param decided the source versions for which the author has named a module, or has said that the code reads their data
 */
export function findSkippedOrRepeatedTransforms(
  log: VersionLog,
  builtOn: readonly number[],
  decided: readonly number[]
): Array<{ sourceVersion: number; cause: string }> {
  const { version, classes, supersedes } = versionEntryOf(log, log.length).descriptor
  const parents = builtOn.filter(each => !supersedes.includes(each))
  const kept = listVersionsWithAncestors(log, parents)
  return classes.flatMap(upgrade => {
    const { oldClass = '', compatible, contract, transform } = upgrade
    const sourceVersion = sourceVersionOf(upgrade, version)
    const lineage = findClassLineage(log, oldClass, sourceVersion)
    if (lineage === undefined || decided.includes(sourceVersion) || supersedes.includes(sourceVersion)) return []
    const isOldCode = isSameJson(
      listClassBundleIds(upgrade),
      listClassBundleIds(classesAtVersion(log, sourceVersion).get(oldClass))
    )
    const lacked = listMissingMigrations(log, lineage, sourceVersion, builtOn).find(each => {
      const earlier = findMigrationIntroducedByVersion(log, lineage, each)
      if (isMigrationListedAsStep(log, lineage, each, version)) return false
      // An earlier transform does not count as missing if the new module changes the contract, because the module then brings its own
      // transform for that change.
      if (kept.includes(each))
        return (
          !isMigrationListedAsStep(log, lineage, each, each) &&
          (compatible || isExtension(upgrade) || earlier?.compatible)
        )
      return upgradeSharesState(upgrade) && (isExtension(upgrade) || earlier?.contract === contract) && !isOldCode
    })
    if (lacked !== undefined)
      return {
        sourceVersion,
        cause: `Version ${lacked} converts the data, but this release would leave that out at peers with version ${sourceVersion}.`
      }
    if (!compatible || transform === 'none') return []
    const { reverts, classes: before } = versionEntryOf(log, sourceVersion).descriptor
    const reverted = before.map(each => sourceVersionOf(each, sourceVersion))
    const [had] =
      reverts === undefined
        ? parents.flatMap(each => listVersionsWithUnappliedTransforms(log, each, [sourceVersion]))
        : listVersionsWithUnappliedTransforms(log, sourceVersion, reverted)
    if (had === undefined) return []
    const cause = `Peers with version ${sourceVersion} may already have run the transform of version ${had}, which this release could repeat.`
    return { sourceVersion, cause }
  })
}
