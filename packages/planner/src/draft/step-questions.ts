// A peer knows a step only by its name. These questions keep one change from running under two names, or from reaching code that lacks it.

import {
  entryOf,
  findLineage,
  isStepFile,
  leastRecord,
  missingSteps,
  parentsOf,
  readableSteps,
  recordedName,
  sortSteps,
  stepOfVersion,
  stepsAt,
  stepWords,
  type Steps,
  type VersionLog
} from '@instar/core'
import { otherSteps, type RepairOptions } from './inputs.js'
import { builtOn } from './place-on-path.js'
import type { Question } from './questions.js'

/**
 * Returns the open questions on the steps of the last version of the log.
 *
 * @param shipped the steps whose files the previous release had, although it had no `--migrations`
 */
export function stepQuestions(log: VersionLog, choices: RepairOptions, shipped: readonly string[] = []): Question[] {
  const { had = {} } = choices
  return (entryOf(log, log.length).descriptor.steps ?? []).flatMap(steps => {
    const lineage = findLineage(log, steps.className)
    if (lineage === undefined) return []
    const earlier = log.slice(0, -1).map(each => stepsAt(log, lineage, each.version))
    const open = Object.hasOwn(had, otherSteps)
      ? []
      : sortSteps(Object.keys(steps.files)).filter(each => !Object.hasOwn(had, each))
    const old = open.filter(name => shipped.includes(name) && !earlier.some(each => Object.hasOwn(each.files, name)))
    const ofShipped = {
      text: `The previous release already had the files of ${stepWords(old)}. Has all data had them? If they must run, write --had none.`,
      answer: { had: Object.fromEntries(old.map(each => [each, '1'])) }
    }
    return (
      renamingQuestion(log, steps, open, earlier) ??
      (old.length > 0 ? ofShipped : foreignQuestions(log, steps, earlier, choices))
    )
  })
}

/** Asks whether one of the `open` files does what a step has done that the release lacks. Two steps that one release reads are different. */
function renamingQuestion(
  log: VersionLog,
  steps: Steps,
  open: readonly string[],
  earlier: readonly Steps[]
): Question | undefined {
  const { descriptor } = entryOf(log, log.length)
  // After a revert, the author goes on from the reverted files.
  const previous = [...parentsOf(descriptor), ...descriptor.supersedes].flatMap(version => {
    const { reverts, supersedes } = entryOf(log, version).descriptor
    return reverts === undefined ? version : [version, ...supersedes]
  })
  const last = previous.flatMap(each => earlier[each - 1] ?? []).flatMap(ownStepsOf)
  const names = { had: Object.fromEntries([...earlier, steps].flatMap(each => Object.entries(each.had))) }
  const [present, records] = [leastRecord({ ...steps, gone: [] }), earlier.map(each => new Set(readableSteps(each)))]
  const pairs = sortSteps([...last, ...steps.gone, ...steps.accepted])
    .filter(
      old => ![stepOfVersion(1), ...present].includes(recordedName(names, old)) && !Object.hasOwn(steps.files, old)
    )
    .flatMap(old => {
      const beside = records.filter(each => each.has(recordedName(names, old)))
      return open
        .filter(name => present.includes(recordedName(steps, name)))
        .filter(name => !beside.some(each => each.has(recordedName(steps, name))))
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
  const [added, removed] = [stepWords(sortSteps(pairs.map(each => each.name))), sortSteps(pairs.map(each => each.old))]
  const versions = log.map(each => each.version).filter(each => removed.includes(stepOfVersion(each)))
  if (versions.length > 0)
    return {
      text: `Version ${versions.join(' and version ')} converted the data with --migrate, and this release brings ${added}. Has the data already had some of these files? Give --had <file>=<version> for each of them, with the version 1 if all data has had it. If a version has no file, add --had none.`,
      answer: { had: Object.fromEntries(versions.map(each => [`<file-of-${each}>`, String(each)])) }
    }
  return {
    text: `This release lacks ${stepWords(removed)}, and has ${added}. Are these different changes, so that data may get both? If you have renamed a step, write --had <new name>=<old name>.`,
    answer: { had: { [otherSteps]: 'none' } }
  }
}

/** Until a release has files, the migrations of Instar 0.3.0 stand for them. */
function ownStepsOf(steps: Steps): string[] {
  const files = Object.keys(steps.files).filter(isStepFile)
  return files.length > 0 ? files : readableSteps(steps).filter(each => !isStepFile(each))
}

/** Asks before a release for several channels gives one of them a step of the other, although its own folder lacks that step. */
function foreignQuestions(
  log: VersionLog,
  { gone }: Steps,
  earlier: readonly Steps[],
  choices: RepairOptions
): Question[] {
  const bases = Object.values(entryOf(log, log.length).descriptor.channels ?? {})
  const lackedBy = (steps: Steps): string[] =>
    bases.flatMap(each => earlier[each - 1] ?? []).flatMap(each => missingSteps(steps, leastRecord(each)))
  return [...new Set(bases)].flatMap(version => {
    const steps = earlier[version - 1]
    if (steps === undefined || [...builtOn(choices), ...(choices.reads ?? [])].includes(version)) return []
    const foreign = sortSteps(lackedBy({ ...steps, gone: [] })).filter(each => isStepFile(each) && gone.includes(each))
    const text = `Version ${version} has ${stepWords(foreign)}, but this release and another of its channels do not. Does your code read the data both with and without that change? If it needs the change, add the file, or write --from ${version}.`
    return foreign.length === 0 ? [] : { text, answer: { reads: [version] } }
  })
}
