// The peer records which migration steps have run on a program's data. A release declares which steps must have run. It also declares
// optional steps, whose resulting data it can read too. These functions compare the record with the declaration, both at a peer and when a
// release is planned.
//
// Instar 0.3.0 had no migration steps, so releases made with it declare none. The `--migrate` command of such a release is treated as a
// step that is named after the release's version.

import type { ClassUpgrade, Descriptor } from '../descriptor/descriptor.js'
import { listParentVersions, sourceVersionOf } from '../descriptor/source-versions.js'
import {
  formatMigrationStepNames,
  isMigrationStepFileName,
  listBaselineMigrationSteps,
  listCompatibleMigrationSteps,
  listUnappliedMigrationSteps,
  recordedStepName,
  sortMigrationStepNames,
  stepNameForLegacyMigration,
  type MigrationSteps
} from '../descriptor/migration-steps.js'
import {
  classesAtVersion,
  classNameAtVersion,
  findClassUpgrade,
  findSupersedingVersion,
  previousVersionOnUpgradePath,
  versionEntryOf,
  type ClassLineage,
  type VersionEntry,
  type VersionLog
} from './version-log.js'

/** The migration steps that an upgrade must run, given the steps that have already run on the data. */
export interface MigrationStepPlan {
  /** The steps to run, in order, each with the version whose files contain it. */
  readonly run: ReadonlyArray<{ readonly name: string; readonly version: number }>
  /** The names of all migration steps that will be recorded as applied to the data after the upgrade. */
  readonly record: readonly string[]
  /** Set if the upgrade must not begin. The value is a sentence fragment that gives the reason, and says what the authors can do. */
  readonly obstacle?: string
}

const noSteps: MigrationSteps = { files: {}, gone: [], accepted: [], had: {} }

/** Caches the migration steps of each class at a version. The history before a log entry never changes, so the results stay valid. */
const stepsByEntry = new WeakMap<VersionEntry, ReadonlyMap<string, MigrationSteps>>()

/**
 * Returns the migration steps of a class at a version: the steps that must have run on its data, and the optional steps that may have run.
 * A class that does not exist at that version has no steps.
 */
export function migrationStepsAtVersion(log: VersionLog, lineage: ClassLineage, version: number): MigrationSteps {
  if (!stepsByEntry.has(versionEntryOf(log, version)))
    for (const entry of log)
      if (!stepsByEntry.has(entry)) stepsByEntry.set(entry, collectStepsByClass(log, entry.descriptor))
  return cachedStepsAtVersion(log, version).get(classNameAtVersion(log, lineage, version) ?? '') ?? noSteps
}

/**
 * Plans the migration steps that must run before the release of `version` can use the data. `record` lists the steps that have already been
 * applied.
 *
 * The release may no longer contain the file of a needed step. The file is then taken from the last earlier release that contains it. Such
 * a step runs before any step that was added after that earlier release.
 */
export function planMigrationSteps(
  log: VersionLog,
  lineage: ClassLineage,
  version: number,
  record: readonly string[],
  halted: { has(version: number): boolean }
): MigrationStepPlan {
  const steps = migrationStepsAtVersion(log, lineage, version)
  // Plan missing steps only for a release that declares its steps. Any other release simply runs the migration commands that its authors
  // have configured.
  const isStated = versionEntryOf(log, version).descriptor.steps?.some(each => each === steps) === true
  const after = sortMigrationStepNames([...record, ...listBaselineMigrationSteps(steps)])
  const refuse = (obstacle: string): MigrationStepPlan => ({ run: [], record: after, obstacle })
  const unread = listUnsupportedSteps(steps, isStated ? record : record.filter(isMigrationStepFileName))
  if (unread.length > 0)
    return refuse(
      `it does not read ${formatMigrationStepNames(unread)}, which the data has had: the authors must release code that has the same steps, or accept them with --reads`
    )
  const missing = (isStated ? listUnappliedMigrationSteps(steps, record) : []).map(name => ({
    name,
    version: steps.gone.includes(name) ? findLastReleaseWithMigrationStep(log, lineage, name, version, halted) : version
  }))
  const run = sortStepsByRelease(log, lineage, steps, missing)
  const had = [...record]
  for (const { name, version: source } of run) {
    const newer =
      source === version || source === 0 ? [] : listUnsupportedSteps(migrationStepsAtVersion(log, lineage, source), had)
    const cause =
      source === 0
        ? 'each release that has it is halted, skipped or superseded'
        : `version ${source}, which has it, does not read ${formatMigrationStepNames(newer)}`
    if (source === 0 || newer.length > 0)
      return refuse(
        `the data lacks ${formatMigrationStepNames([name])}, and ${cause}: the authors must put that step into the folder of --migrations`
      )
    had.push(recordedStepName(steps, name))
  }
  return { run, record: after }
}

/**
 * Returns the last release before `version` that contains the file of the named migration step, and is neither halted nor superseded.
 * Returns 0 if there is none.
 */
export function findLastReleaseWithMigrationStep(
  log: VersionLog,
  lineage: ClassLineage,
  name: string,
  version: number,
  halted: { has(version: number): boolean }
): number {
  for (let each = version - 1; each >= lineage.since; each--) {
    if (
      !Object.hasOwn(migrationStepsAtVersion(log, lineage, each).files, name) ||
      findClassUpgrade(log, lineage, each) === undefined
    )
      continue
    if (!halted.has(each) && findSupersedingVersion(log, each) === undefined) return each
  }
  return 0
}

function listUnsupportedSteps(steps: MigrationSteps, record: readonly string[]): string[] {
  const readable = new Set(listCompatibleMigrationSteps(steps))
  return record.filter(each => !readable.has(each))
}

/**
 * Sorts migration steps that come from different releases. The steps end up in the order in which they would have run if the peer had
 * installed those releases one by one.
 */
function sortStepsByRelease(
  log: VersionLog,
  lineage: ClassLineage,
  steps: MigrationSteps,
  missing: MigrationStepPlan['run']
): MigrationStepPlan['run'] {
  const sources = [...new Set(missing.map(each => each.version))].filter(each => each > 0).sort((a, b) => a - b)
  const records = sources.map(each => new Set(listBaselineMigrationSteps(migrationStepsAtVersion(log, lineage, each))))
  const rankOf = (name: string): number => records.findIndex(each => each.has(recordedStepName(steps, name)))
  return missing.toSorted((a, b) => rankOf(a.name) - rankOf(b.name))
}

function cachedStepsAtVersion(log: VersionLog, version: number): ReadonlyMap<string, MigrationSteps> {
  return (version === 0 ? undefined : stepsByEntry.get(versionEntryOf(log, version))) ?? new Map()
}

function collectStepsByClass(log: VersionLog, descriptor: Descriptor): ReadonlyMap<string, MigrationSteps> {
  const { version, classes, steps } = descriptor
  const found = new Map(cachedStepsAtVersion(log, previousVersionOnUpgradePath(log, {}, version)))
  for (const name of new Set(classes.map(each => each.newClass)))
    found.set(name, steps?.find(each => each.className === name) ?? inferUndeclaredSteps(log, descriptor, name))
  return found
}

/**
 * Infers the migration steps of a release that declares none. The required steps are the migrations of its parents. The optional steps are
 * the migrations of the other versions from which the release can be installed.
 */
function inferUndeclaredSteps(log: VersionLog, descriptor: Descriptor, className: string): MigrationSteps {
  const { version, classes } = descriptor
  const upgrades = classes.filter(each => each.newClass === className)
  const ofParents = upgrades.filter(each => listParentVersions(descriptor).includes(sourceVersionOf(each, version)))
  const before = (each: ClassUpgrade): MigrationSteps =>
    cachedStepsAtVersion(log, sourceVersionOf(each, version)).get(each.oldClass ?? '') ?? noSteps
  // Whether the release's `migrate` command is a migration step. It is one if the release reuses the previous version's module, as a
  // release built from a folder does. If the release has its own module, the command is the state transform instead.
  const isMigration = (each: ClassUpgrade): boolean =>
    each.program?.migrate !== undefined &&
    classesAtVersion(log, sourceVersionOf(each, version)).get(className)?.bundle === each.bundle
  const gone = sortMigrationStepNames(ofParents.map(before).flatMap(listBaselineMigrationSteps)).filter(
    each => !isMigrationStepFileName(each)
  )
  const accepted = sortMigrationStepNames(upgrades.map(before).flatMap(listCompatibleMigrationSteps)).filter(
    each => !isMigrationStepFileName(each) && !gone.includes(each)
  )
  return {
    files: ofParents.every(isMigration) ? { [stepNameForLegacyMigration(version)]: '' } : {},
    gone,
    accepted,
    had: {}
  }
}
