// Determines two lists of migration steps for a release: the steps that must have run on the data, and the steps that are harmless if they
// have run. Each peer compares these lists with its own record of completed steps. So this module need not know which steps have run at
// which peer.

import {
  findClassLineage,
  formatMigrationStepNames,
  isMigrationStepFileName,
  listBaselineMigrationSteps,
  listCompatibleMigrationSteps,
  listParentVersions,
  listRequiredMigrationSteps,
  listUnappliedMigrationSteps,
  migrationStepsAtVersion,
  recordedStepName,
  sortMigrationStepNames,
  stepNameForLegacyMigration,
  versionEntryOf,
  type ClassLineage,
  type MigrationSteps,
  type VersionLog
} from '@instar/formats'
import { isReverted } from '../roll-out/roll-out.js'
import {
  createBadInputError,
  migrationStepWildcard,
  type BuiltClass,
  type PlannerContext,
  type SourceVersionOptions
} from './inputs.js'
import { listExplicitBaseVersions, listReleaseParents, type ReleaseAncestry } from './release-position.js'
import type { QuestionForAuthor } from './questions.js'
import { assertMigrationStepOrder } from './step-order.js'

/** The inputs, other than the step files, that determine the migration steps of a release. */
export interface DraftMigrationStepsInit
  extends Pick<PlannerContext, 'log' | 'status'>, Pick<SourceVersionOptions, 'reads' | 'had'> {
  readonly place: ReleaseAncestry
  /** The versions on which the code is built. Default: the versions whose changes the release contains, as `listReleaseParents` returns them. */
  readonly builtOn?: readonly number[]
}

/**
 * Computes the `MigrationSteps` entry of a new release's descriptor from the release's migration step files.
 * @throws InstarError BadInput
 */
export function draftMigrationSteps(
  files: MigrationSteps['files'],
  lineage: ClassLineage | undefined,
  sources: DraftMigrationStepsInit
): MigrationSteps {
  const parents = listReleaseParents(sources.place)
  const { log, status, place, reads = [], builtOn = parents } = sources
  const earlier = lineage === undefined ? [] : log.map(each => migrationStepsAtVersion(log, lineage, each.version))
  assertMigrationStepOrder(files, earlier)
  if (lineage === undefined) return { files, gone: [], accepted: [], had: {} }
  const at = (version: number): MigrationSteps => migrationStepsAtVersion(log, lineage, version)
  const { [migrationStepWildcard]: _, ...answers } = sources.had ?? {}
  const names = { had: resolveRecordedStepNames(files, earlier, answers) }
  // A release that merges channels is based on several versions, its parents. If `--reads` names a parent, the new code can only read that
  // parent's data, and does not contain that parent's changes.
  const onlyRead = parents.filter(each => reads.includes(each))
  const gone = builtOn
    .filter(each => !isReverted(status, each) && (!onlyRead.includes(each) || onlyRead.length === parents.length))
    .flatMap(version => {
      // If this release supersedes `version`, the author may drop step files of `version` by leaving them out of the folder. Steps whose
      // files were already gone in `version` cannot be dropped in that way, so they stay required.
      const needed = place.supersedes.includes(version)
        ? at(version).gone.filter(each => !place.supersedes.map(stepNameForLegacyMigration).includes(each))
        : listRequiredMigrationSteps(at(version))
      const replaced = Object.keys(files)
        .filter(each => !needed.includes(each) || Object.hasOwn(answers, each))
        .map(each => recordedStepName(names, each))
      return needed.filter(each => !Object.hasOwn(files, each) && !replaced.includes(recordedStepName(names, each)))
    })
  const had = Object.entries(names.had).filter(
    ([file, name]) => file !== name && (Object.hasOwn(files, file) || gone.includes(file))
  )
  const steps = { files, gone: sortMigrationStepNames(gone), accepted: [], had: Object.fromEntries(had) }
  const needed = new Set(listBaselineMigrationSteps(steps))
  const readable = [...parents, ...reads].map(at).flatMap(listCompatibleMigrationSteps)
  return { ...steps, accepted: sortMigrationStepNames(readable).filter(each => !needed.has(each)) }
}

/**
 * Maps each known migration step to the name under which it is recorded in the peers' data. That name differs from the file name if the
 * author has used `--had`, in this release or in an earlier one.
 */
function resolveRecordedStepNames(
  files: MigrationSteps['files'],
  earlier: readonly MigrationSteps[],
  answers: MigrationSteps['had']
): MigrationSteps['had'] {
  const known = new Map(
    earlier.flatMap(steps => Object.keys(steps.files).map(each => [each, recordedStepName(steps, each)]))
  )
  known.set(stepNameForLegacyMigration(1), stepNameForLegacyMigration(1))
  const answered = Object.entries(answers).map(([file, answer]) => {
    const name = answer === 'none' ? file : (known.get(answer) ?? known.get(stepNameForLegacyMigration(Number(answer))))
    if (Object.hasOwn(files, file) && name !== undefined) return [file, name] as const
    throw createBadInputError(
      Object.hasOwn(files, file)
        ? `${answer} is neither an earlier step nor a version with --migrate: correct --had. If ${file} has already run on all data, write --had ${file}=1.`
        : `The folder of --migrations has no file ${file}: correct --had.`
    )
  })
  return Object.fromEntries([...known, ...answered])
}

/** Returns a published class with its migration steps, so that a promotion or a revert can release the class again. */
export async function loadPublishedClassWithMigrationSteps(
  { log, published }: PlannerContext,
  className: string,
  version: number
): Promise<BuiltClass> {
  const { builtProgram, ...module } = await published.at(className, version)
  const lineage = findClassLineage(log, className, version)
  const files = Object.entries((lineage && migrationStepsAtVersion(log, lineage, version).files) ?? {})
  const steps = Object.fromEntries(files.filter(([name]) => isMigrationStepFileName(name)))
  return { ...module, builtProgram: builtProgram && { ...builtProgram, steps } }
}

// A peer identifies a migration step only by its name. So the functions below ask the author questions that prevent two mistakes. One is to
// run the same change twice under two names. The other is to apply a change to data that the running code then cannot use.

/**
 * Returns the questions that the author must still answer about the migration steps of the last version in the log.
 * @param shipped the steps whose files the previous release already contained, but did not treat as steps, because it was released without
 *   `--migrations`
 */
export function listAuthorQuestionsAboutMigrationSteps(
  log: VersionLog,
  choices: SourceVersionOptions,
  shipped: readonly string[] = []
): QuestionForAuthor[] {
  const { had = {} } = choices
  return (versionEntryOf(log, log.length).descriptor.steps ?? []).flatMap(steps => {
    const lineage = findClassLineage(log, steps.className)
    if (lineage === undefined) return []
    const earlier = log.slice(0, -1).map(each => migrationStepsAtVersion(log, lineage, each.version))
    const open = Object.hasOwn(had, migrationStepWildcard)
      ? []
      : sortMigrationStepNames(Object.keys(steps.files)).filter(each => !Object.hasOwn(had, each))
    const old = open.filter(name => shipped.includes(name) && !earlier.some(each => Object.hasOwn(each.files, name)))
    const shippedQuestion = {
      text: `The previous release already had the files of ${formatMigrationStepNames(old)}. Have they already run on all data? If they must run, write --had none.`,
      answer: { had: Object.fromEntries(old.map(each => [each, '1'])) }
    }
    return (
      findRenamedStepQuestion(log, steps, open, earlier) ??
      (old.length > 0 ? shippedQuestion : listOtherChannelStepQuestions(log, steps, earlier, choices))
    )
  })
}

/**
 * Asks the author whether a migration step was renamed. A rename is suspected if the release lacks an earlier step and has a step in
 * `open`, which lists the steps that the author has not explained yet. It is ruled out if an earlier release contains both steps.
 */
function findRenamedStepQuestion(
  log: VersionLog,
  steps: MigrationSteps,
  open: readonly string[],
  earlier: readonly MigrationSteps[]
): QuestionForAuthor | undefined {
  const { descriptor } = versionEntryOf(log, log.length)
  // If an earlier version is a revert, also compare with the releases that it reverted. The author usually continues to work from their files.
  const previous = [...listParentVersions(descriptor), ...descriptor.supersedes].flatMap(version => {
    const { reverts, supersedes } = versionEntryOf(log, version).descriptor
    return reverts === undefined ? version : [version, ...supersedes]
  })
  const last = previous.flatMap(each => earlier[each - 1] ?? []).flatMap(listOwnSteps)
  const names = { had: Object.fromEntries([...earlier, steps].flatMap(each => Object.entries(each.had))) }
  const [present, records] = [
    listBaselineMigrationSteps({ ...steps, gone: [] }),
    earlier.map(each => new Set(listCompatibleMigrationSteps(each)))
  ]
  const pairs = sortMigrationStepNames([...last, ...steps.gone, ...steps.accepted])
    .filter(
      old =>
        ![stepNameForLegacyMigration(1), ...present].includes(recordedStepName(names, old)) &&
        !Object.hasOwn(steps.files, old)
    )
    .flatMap(old => {
      const beside = records.filter(each => each.has(recordedStepName(names, old)))
      return open
        .filter(name => present.includes(recordedStepName(steps, name)))
        .filter(name => !beside.some(each => each.has(recordedStepName(steps, name))))
        .map(name => ({ name, old, isSame: earlier.some(each => each.files[old] === steps.files[name]) }))
    })
    .filter(each => each.isSame || last.includes(each.old))
  if (pairs.length === 0) return undefined
  const same = pairs.find(each => each.isSame)
  if (same !== undefined)
    return {
      text: `The step ${same.name} has the code of ${same.old}, which this release lacks. Have you renamed it? If it must run again, write --had ${same.name}=none.`,
      answer: { had: { [same.name]: same.old } }
    }
  const [added, removed] = [
    formatMigrationStepNames(sortMigrationStepNames(pairs.map(each => each.name))),
    sortMigrationStepNames(pairs.map(each => each.old))
  ]
  const versions = log.map(each => each.version).filter(each => removed.includes(stepNameForLegacyMigration(each)))
  if (versions.length > 0)
    return {
      text: `Version ${versions.join(' and version ')} converted the data with --migrate, and this release brings ${added}. Have some of these files already run on the data? Give --had <file>=<version> for each of them, with the version 1 if the file has run on all data. If a version has no file, add --had none.`,
      answer: { had: Object.fromEntries(versions.map(each => [`<file-of-${each}>`, String(each)])) }
    }
  return {
    text: `This release lacks ${formatMigrationStepNames(removed)}, and has ${added}. Are these different changes, so that both may run on the same data? If you have renamed a step, write --had <new name>=<old name>.`,
    answer: { had: { [migrationStepWildcard]: 'none' } }
  }
}

/**
 * Returns the names of a release's migration step files. If there are none, returns the names of its legacy steps. A legacy step represents
 * a `--migrate` command that was published with Instar 0.3.0.
 */
function listOwnSteps(steps: MigrationSteps): string[] {
  const files = Object.keys(steps.files).filter(isMigrationStepFileName)
  return files.length > 0 ? files : listCompatibleMigrationSteps(steps).filter(each => !isMigrationStepFileName(each))
}

/**
 * Asks the author to confirm that peers should run a migration step that comes from another channel. This can happen in a release for
 * several channels. The author is asked only about steps that are missing from the release's own folder.
 */
function listOtherChannelStepQuestions(
  log: VersionLog,
  { gone }: MigrationSteps,
  earlier: readonly MigrationSteps[],
  choices: SourceVersionOptions
): QuestionForAuthor[] {
  const bases = Object.values(versionEntryOf(log, log.length).descriptor.channels ?? {})
  const lackedBy = (steps: MigrationSteps): string[] =>
    bases
      .flatMap(each => earlier[each - 1] ?? [])
      .flatMap(each => listUnappliedMigrationSteps(steps, listBaselineMigrationSteps(each)))
  return [...new Set(bases)].flatMap(version => {
    const steps = earlier[version - 1]
    if (steps === undefined || [...listExplicitBaseVersions(choices), ...(choices.reads ?? [])].includes(version))
      return []
    const foreign = sortMigrationStepNames(lackedBy({ ...steps, gone: [] })).filter(
      each => isMigrationStepFileName(each) && gone.includes(each)
    )
    const text = `Version ${version} has ${formatMigrationStepNames(foreign)}, but this release and another of its channels do not. Does your code read the data both with and without that change? If it needs the change, add the file, or write --from ${version}.`
    return foreign.length === 0 ? [] : { text, answer: { reads: [version] } }
  })
}
