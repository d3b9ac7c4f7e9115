// The data of a program records the steps that it has had. A release states which steps it needs and reads. These functions compare the
// two, for a peer and for the plan of a release.
//
// Instar 0.3.0 had no steps. A command of its `--migrate` counts as a step named after its version, and its releases state nothing.

import type { ClassUpgrade, Descriptor } from '../descriptor/descriptor.js'
import { parentsOf, sourceVersionOf } from '../descriptor/source-versions.js'
import {
  isStepFile,
  leastRecord,
  missingSteps,
  readableSteps,
  recordedName,
  sortSteps,
  stepOfVersion,
  stepWords,
  type Steps
} from '../descriptor/steps.js'
import {
  classesAt,
  classNameAt,
  entryOf,
  supersederOf,
  upgradeAt,
  versionBefore,
  type Lineage,
  type VersionEntry,
  type VersionLog
} from './version-log.js'

/** What an upgrade does to data with a certain record. */
export interface StepPlan {
  /** The steps to run, in order, each with the version whose files have it. */
  readonly run: ReadonlyArray<{ readonly name: string; readonly version: number }>
  /** The record after the upgrade. */
  readonly record: readonly string[]
  /** Why the upgrade must not begin, and what the authors can do, as a clause. */
  readonly obstacle?: string
}

const noSteps: Steps = { files: {}, gone: [], accepted: [], had: {} }

/** The steps of each class at a version. The history before an entry never changes, so the results stay valid. */
const stepsByEntry = new WeakMap<VersionEntry, ReadonlyMap<string, Steps>>()

/** Returns the steps that a class needs and reads at a version. A class that does not exist there has none. */
export function stepsAt(log: VersionLog, lineage: Lineage, version: number): Steps {
  if (!stepsByEntry.has(entryOf(log, version)))
    for (const entry of log) if (!stepsByEntry.has(entry)) stepsByEntry.set(entry, stepsByClass(log, entry.descriptor))
  return knownSteps(log, version).get(classNameAt(log, lineage, version) ?? '') ?? noSteps
}

/**
 * Compares a record with the release of `version`. A needed step whose file is gone comes from the last release that has it, and runs
 * before the steps which that release does not know.
 */
export function planSteps(
  log: VersionLog,
  lineage: Lineage,
  version: number,
  record: readonly string[],
  halted: { has(version: number): boolean }
): StepPlan {
  const steps = stepsAt(log, lineage, version)
  // A release that states no steps runs its own migrations, as its authors have decided.
  const isStated = entryOf(log, version).descriptor.steps?.some(each => each === steps) === true
  const after = sortSteps([...record, ...leastRecord(steps)])
  const refuse = (obstacle: string): StepPlan => ({ run: [], record: after, obstacle })
  const unread = unreadSteps(steps, isStated ? record : record.filter(isStepFile))
  if (unread.length > 0)
    return refuse(
      `it does not read ${stepWords(unread)}, which the data has had: the authors must release code that has the same steps, or accept them with --reads`
    )
  const missing = (isStated ? missingSteps(steps, record) : []).map(name => ({
    name,
    version: steps.gone.includes(name) ? lastReleaseWith(log, lineage, name, version, halted) : version
  }))
  const run = inOrderOfReleases(log, lineage, steps, missing)
  const had = [...record]
  for (const { name, version: source } of run) {
    const newer = source === version || source === 0 ? [] : unreadSteps(stepsAt(log, lineage, source), had)
    const cause =
      source === 0
        ? 'each release that has it is halted, skipped or superseded'
        : `version ${source}, which has it, does not read ${stepWords(newer)}`
    if (source === 0 || newer.length > 0)
      return refuse(
        `the data lacks ${stepWords([name])}, and ${cause}: the authors must put that step into the folder of --migrations`
      )
    had.push(recordedName(steps, name))
  }
  return { run, record: after }
}

/** Returns the last release before `version` that has the file of a step, and is neither halted nor superseded. Returns 0 if there is none. */
export function lastReleaseWith(
  log: VersionLog,
  lineage: Lineage,
  name: string,
  version: number,
  halted: { has(version: number): boolean }
): number {
  for (let each = version - 1; each >= lineage.since; each--) {
    if (!Object.hasOwn(stepsAt(log, lineage, each).files, name) || upgradeAt(log, lineage, each) === undefined) continue
    if (!halted.has(each) && supersederOf(log, each) === undefined) return each
  }
  return 0
}

function unreadSteps(steps: Steps, record: readonly string[]): string[] {
  const readable = new Set(readableSteps(steps))
  return record.filter(each => !readable.has(each))
}

/** Orders steps as if the peer installed the releases that have their files one after the other. */
function inOrderOfReleases(log: VersionLog, lineage: Lineage, steps: Steps, missing: StepPlan['run']): StepPlan['run'] {
  const sources = [...new Set(missing.map(each => each.version))].filter(each => each > 0).sort((a, b) => a - b)
  const records = sources.map(each => new Set(leastRecord(stepsAt(log, lineage, each))))
  const rankOf = (name: string): number => records.findIndex(each => each.has(recordedName(steps, name)))
  return missing.toSorted((a, b) => rankOf(a.name) - rankOf(b.name))
}

function knownSteps(log: VersionLog, version: number): ReadonlyMap<string, Steps> {
  return (version === 0 ? undefined : stepsByEntry.get(entryOf(log, version))) ?? new Map()
}

function stepsByClass(log: VersionLog, descriptor: Descriptor): ReadonlyMap<string, Steps> {
  const { version, classes, steps } = descriptor
  const found = new Map(knownSteps(log, versionBefore(log, {}, version)))
  for (const name of new Set(classes.map(each => each.newClass)))
    found.set(name, steps?.find(each => each.className === name) ?? unstatedSteps(log, descriptor, name))
  return found
}

/** A release that states nothing needs the migrations of its parents, and reads those of all versions from which it upgrades. */
function unstatedSteps(log: VersionLog, descriptor: Descriptor, className: string): Steps {
  const { version, classes } = descriptor
  const upgrades = classes.filter(each => each.newClass === className)
  const ofParents = upgrades.filter(each => parentsOf(descriptor).includes(sourceVersionOf(each, version)))
  const before = (each: ClassUpgrade): Steps =>
    knownSteps(log, sourceVersionOf(each, version)).get(each.oldClass ?? '') ?? noSteps
  // A folder keeps the module of the version before it. With a module of its own, the command is a transform.
  const isMigration = (each: ClassUpgrade): boolean =>
    each.program?.migrate !== undefined &&
    classesAt(log, sourceVersionOf(each, version)).get(className)?.bundle === each.bundle
  const gone = sortSteps(ofParents.map(before).flatMap(leastRecord)).filter(each => !isStepFile(each))
  const accepted = sortSteps(upgrades.map(before).flatMap(readableSteps)).filter(
    each => !isStepFile(each) && !gone.includes(each)
  )
  return { files: ofParents.every(isMigration) ? { [stepOfVersion(version)]: '' } : {}, gone, accepted, had: {} }
}
