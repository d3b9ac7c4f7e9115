import * as z from 'zod'
import { classNameSchema } from './fields.js'

/** The maximum length of a list of migration steps in a descriptor. */
export const migrationStepsMax = 1000

/** Matches the file name of a migration step. */
const stepFilePattern = /^[A-Za-z0-9][\w.+-]{0,119}$/

const fileName = z.string().regex(stepFilePattern)
const stepName = z.union([fileName, z.string().regex(/^version [1-9]\d{0,6}$/)])

/** The migration steps that a release declares for one program. The list does not depend on the version from which a peer upgrades. */
export const migrationStepsSchema = z.strictObject({
  className: classNameSchema,
  /** The required steps in the folder `migrations`. Maps the name of each step's file to a prefix of the file's hash. */
  files: z.record(fileName, z.string().regex(/^[0-9a-f]{8}$/)),
  /** The steps that the release still requires, although their files were deleted. */
  gone: z.array(stepName).max(migrationStepsMax),
  /** The optional steps. The release does not require them, but it can run on data to which they were applied. */
  accepted: z.array(stepName).max(migrationStepsMax),
  /**
   * The migration steps that the author has renamed with `--had`. Maps each step's current file name to its former name, which existing
   * data still records.
   */
  had: z.record(fileName, stepName)
})

/**
 * The migration steps of a release. Required steps must be applied before the release runs. Optional steps may have been applied to
 * existing data, but need not be.
 */
export type MigrationSteps = Readonly<Omit<z.infer<typeof migrationStepsSchema>, 'className'>>

/**
 * Instar 0.3.0 had migrations, but no named migration steps. This function returns the step name that stands for such a migration, such as
 * `version 3`. The step `version 1` always counts as already applied.
 */
export function stepNameForLegacyMigration(version: number): string {
  return `version ${version}`
}

/** Whether a migration step's name is a file name, as opposed to a name from {@link stepNameForLegacyMigration}. */
export function isMigrationStepFileName(name: string): boolean {
  return stepFilePattern.test(name)
}

/** Returns the name under which a migration step is recorded as applied in the program's data. For a renamed step, that is its earlier name. */
export function recordedStepName({ had }: Pick<MigrationSteps, 'had'>, name: string): string {
  return (Object.hasOwn(had, name) ? had[name] : undefined) ?? name
}

/** Returns the steps that a release needs, in their order. */
export function listRequiredMigrationSteps({ files, gone }: MigrationSteps): string[] {
  return sortMigrationStepNames([...Object.keys(files), ...gone])
}

/**
 * Returns the migration steps that a fresh installation of the release records as already applied. Every peer that runs the release has
 * recorded at least these steps.
 */
export function listBaselineMigrationSteps(steps: MigrationSteps): string[] {
  return sortMigrationStepNames(listRequiredMigrationSteps(steps).map(each => recordedStepName(steps, each))).filter(
    each => each !== stepNameForLegacyMigration(1)
  )
}

/**
 * Returns the migration steps that may have been applied to data on which this release runs: the required steps and the optional ones
 * (`accepted`).
 */
export function listCompatibleMigrationSteps(steps: MigrationSteps): string[] {
  return [...listBaselineMigrationSteps(steps), ...steps.accepted]
}

/** Returns the required steps that have not been applied yet, in their order. `record` lists the applied steps. */
export function listUnappliedMigrationSteps(steps: MigrationSteps, record: readonly string[]): string[] {
  const had = new Set([stepNameForLegacyMigration(1), ...record])
  return listRequiredMigrationSteps(steps).filter(each => !had.has(each) && !had.has(recordedStepName(steps, each)))
}

/** Sorts names and drops duplicates. Numbers are compared by value, so `9-a` comes before `10-b` in every locale. */
export function sortMigrationStepNames(names: readonly string[]): string[] {
  return [...new Set(names)]
    .map(name => ({ name, key: `${name.replace(/\d+/g, digits => digits.padStart(30, '0'))} ${name}` }))
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .map(each => each.name)
}

/** Formats step names for use in a sentence, as in `the steps 1-a, 2-b`. It leaves out the middle of a long list. */
export function formatMigrationStepNames(names: readonly string[]): string {
  const all = names.map(each => (isMigrationStepFileName(each) ? each : `"${each}"`))
  const shown = all.length > 8 ? [...all.slice(0, 4), `${all.length - 6} more`, ...all.slice(-2)] : all
  return `the ${all.length === 1 ? 'step' : 'steps'} ${shown.join(', ')}`
}
