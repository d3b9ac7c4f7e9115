// Writes down which steps a release needs and reads. Each peer compares that with its own record, so nothing here guesses what has run where.

import {
  entryOf,
  findLineage,
  isStepFile,
  leastRecord,
  missingSteps,
  neededSteps,
  parentsOf,
  readableSteps,
  recordedName,
  sortSteps,
  stepOfVersion,
  stepsAt,
  stepWords,
  type Lineage,
  type Steps,
  type VersionLog
} from '@instar/core'
import { isReverted } from '../roll-out/roll-out.js'
import { badInput, otherSteps, type BuiltClass, type Knowledge, type RepairOptions } from './inputs.js'
import { builtOn, parentsOfPlace, type PlaceOnPath } from './place-on-path.js'
import type { Question } from './questions.js'
import { assertStepOrder } from './step-order.js'

/** What the steps of a release follow from, besides its files. */
export interface StepSources extends Pick<Knowledge, 'log' | 'status'>, Pick<RepairOptions, 'reads' | 'had'> {
  readonly place: PlaceOnPath
  /** The versions on which the code is built. Default: the parents of `place`. */
  readonly builtOn?: readonly number[]
}

/** Returns the steps of the release that has these files. @throws InstarError BadInput */
export function draftSteps(files: Steps['files'], lineage: Lineage | undefined, sources: StepSources): Steps {
  const parents = parentsOfPlace(sources.place)
  const { log, status, place, reads = [], builtOn = parents } = sources
  const earlier = lineage === undefined ? [] : log.map(each => stepsAt(log, lineage, each.version))
  assertStepOrder(files, earlier)
  if (lineage === undefined) return { files, gone: [], accepted: [], had: {} }
  const at = (version: number): Steps => stepsAt(log, lineage, version)
  const { [otherSteps]: _, ...answers } = sources.had ?? {}
  const names = { had: recordedNamesOf(files, earlier, answers) }
  // Where channels meet, `--reads` says that the code lacks the changes of one of them.
  const onlyRead = parents.filter(each => reads.includes(each))
  const gone = builtOn
    .filter(each => !isReverted(status, each) && (!onlyRead.includes(each) || onlyRead.length === parents.length))
    .flatMap(version => {
      // The folder of a repair says which files of the bad release it keeps. It cannot say that of the files that were gone before.
      const needed = place.supersedes.includes(version)
        ? at(version).gone.filter(each => !place.supersedes.map(stepOfVersion).includes(each))
        : neededSteps(at(version))
      const replaced = Object.keys(files)
        .filter(each => !needed.includes(each) || Object.hasOwn(answers, each))
        .map(each => recordedName(names, each))
      return needed.filter(each => !Object.hasOwn(files, each) && !replaced.includes(recordedName(names, each)))
    })
  const had = Object.entries(names.had).filter(
    ([file, name]) => file !== name && (Object.hasOwn(files, file) || gone.includes(file))
  )
  const steps = { files, gone: sortSteps(gone), accepted: [], had: Object.fromEntries(had) }
  const needed = new Set(leastRecord(steps))
  const readable = [...parents, ...reads].map(at).flatMap(readableSteps)
  return { ...steps, accepted: sortSteps(readable).filter(each => !needed.has(each)) }
}

/** Returns for each known step the name under which data records it. An answer of `--had` holds for all later releases. */
function recordedNamesOf(files: Steps['files'], earlier: readonly Steps[], answers: Steps['had']): Steps['had'] {
  const known = new Map(
    earlier.flatMap(steps => Object.keys(steps.files).map(each => [each, recordedName(steps, each)]))
  )
  known.set(stepOfVersion(1), stepOfVersion(1))
  const answered = Object.entries(answers).map(([file, word]) => {
    const name = word === 'none' ? file : (known.get(word) ?? known.get(stepOfVersion(Number(word))))
    if (Object.hasOwn(files, file) && name !== undefined) return [file, name] as const
    throw badInput(
      Object.hasOwn(files, file)
        ? `${word} is neither an earlier step nor a version with --migrate: correct --had. If ${file} has already run on all data, write --had ${file}=1.`
        : `The folder of --migrations has no file ${file}: correct --had.`
    )
  })
  return Object.fromEntries([...known, ...answered])
}

/** Returns a published class with its steps, so that a promotion or a revert can release it again. */
export async function publishedCodeAt(
  { log, published }: Knowledge,
  className: string,
  version: number
): Promise<BuiltClass> {
  const { builtProgram, ...module } = await published.at(className, version)
  const lineage = findLineage(log, className, version)
  const files = Object.entries((lineage && stepsAt(log, lineage, version).files) ?? {})
  const steps = Object.fromEntries(files.filter(([name]) => isStepFile(name)))
  return { ...module, builtProgram: builtProgram && { ...builtProgram, steps } }
}

// A peer knows a step only by its name. These questions keep one change from running under two names, or from reaching code that lacks it.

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
      text: `The previous release already had the files of ${stepWords(old)}. Have they already run on all data? If they must run, write --had none.`,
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
      text: `Version ${versions.join(' and version ')} converted the data with --migrate, and this release brings ${added}. Have some of these files already run on the data? Give --had <file>=<version> for each of them, with the version 1 if the file has run on all data. If a version has no file, add --had none.`,
      answer: { had: Object.fromEntries(versions.map(each => [`<file-of-${each}>`, String(each)])) }
    }
  return {
    text: `This release lacks ${stepWords(removed)}, and has ${added}. Are these different changes, so that both may run on the same data? If you have renamed a step, write --had <new name>=<old name>.`,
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
